//! Checks the keys of triggers, and the `paths` of steps.

use super::keys::{RawEvents, RawOn, RawSchedule, RawStatuses};
use super::{Filter, Parameter, PathFilters, Patterns, Schedule, Triggers, unmatchable};
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::file::keys::RawPipeline;
use crate::file::nested_keys::ParameterKind;
use crate::file::texts::Texts;
use crate::syntax::scalars::Switch;
use crate::syntax::tree::Node;

/// The maximum total size of patterns. It applies once to all steps' `paths` together, and once to the filters under
/// `on`. A limit is needed because each list of patterns is compared with each changed path.
const PATTERNS_BYTES_MAX: usize = 16 * 1024;

/// The maximum number of schedules of a pipeline. A limit is needed because every schedule is evaluated each time its
/// repository is checked.
const SCHEDULES_MAX: usize = 20;

/// The events that can be named without any settings.
const WORDS: [&str; 3] = ["push", "pull_request", "manual"];

/// Reads a file's triggers. Returns `None` for a file without `on`.
pub(crate) fn triggers(raw: &RawPipeline, root: &Node, diagnostics: &mut Diagnostics) -> Option<Triggers> {
    let Some((on, node)) = raw.on.as_ref().zip(root.get("on")) else {
        for entry in ["checkout", "statuses"].into_iter().filter_map(|key| root.entry(key)) {
            let error = Diagnostic::new(format!("`{}` has no effect without `on`", entry.key));
            diagnostics.add(error.at(entry.key_span.clone(), "only for the pipelines of a repository"));
        }
        return None;
    };
    let mut reader = Reader { diagnostics, bytes_left: PATTERNS_BYTES_MAX };
    let triggers = match on {
        RawOn::One(word) => reader.words(raw, [(word, node)].into_iter()),
        RawOn::List(words) => reader.words(raw, words.iter().zip(node.items())),
        RawOn::Events(events) => reader.events(raw, events, node),
    };
    reader.check_startable(&triggers, node);
    Some(Triggers {
        history: raw.checkout.history.unwrap_or(false),
        submodules: raw.checkout.submodules.unwrap_or(true),
        step_statuses: raw.statuses == Some(RawStatuses::Steps),
        ..triggers
    })
}

/// Reads the `paths` filter of each step that has one.
pub(crate) fn path_filters(
    raw: &RawPipeline,
    root: &Node,
    texts: &Texts,
    diagnostics: &mut Diagnostics,
) -> PathFilters {
    let mut reader = Reader { diagnostics, bytes_left: PATTERNS_BYTES_MAX };
    let steps = raw.steps.iter().zip(root.get("steps").map_or_default(Node::items));
    let of_steps = steps.filter_map(|(step, node)| Some((step.name.clone(), reader.patterns(node, "paths")?)));
    PathFilters { of_steps: of_steps.collect(), definitions: texts.names().map(str::to_owned).collect() }
}

struct Reader<'a> {
    diagnostics: &'a mut Diagnostics,
    bytes_left: usize,
}

impl Reader<'_> {
    fn words<'w>(&mut self, raw: &RawPipeline, words: impl Iterator<Item = (&'w String, &'w Node)>) -> Triggers {
        let mut triggers = Triggers::default();
        for (word, node) in words {
            match word.as_str() {
                "push" => triggers.push = Some(Filter::default()),
                "pull_request" => triggers.pull_request = Some(Filter::default()),
                "manual" => triggers.manual = Some(form(raw)),
                _ => {
                    let error = Diagnostic::new(format!("`{word}` is not one of {}", WORDS.join(", ")));
                    let error = error.at(node.head(), "unknown event");
                    let hint = match word.as_str() {
                        "workflow_dispatch" => "did you mean `manual`?",
                        "merge_request" | "pull_request_target" => "did you mean `pull_request`?",
                        "schedule" | "cron" => "a schedule needs a mapping: `on: {schedule: [{cron: 0 3 * * *}]}`",
                        _ => "filters need a mapping: `on: {push: {branches: [main]}}`",
                    };
                    self.diagnostics.add(error.hint(hint).suggest(word, WORDS));
                }
            }
        }
        triggers
    }

    fn events(&mut self, raw: &RawPipeline, events: &RawEvents, on: &Node) -> Triggers {
        let places = on.get("schedule").map_or_default(Node::items);
        if let Some(beyond) = places.get(SCHEDULES_MAX) {
            self.invalid(format!("a pipeline can have at most {SCHEDULES_MAX} schedules"), beyond);
        }
        let schedules = events.schedule.iter().zip(places).take(SCHEDULES_MAX);
        Triggers {
            schedules: schedules.map(|(schedule, node)| self.schedule(schedule, node)).collect(),
            push: on.get("push").filter(|_| Switch::is_on(events.push.as_ref())).map(|node| self.filter(node)),
            pull_request: (on.get("pull_request"))
                .filter(|_| Switch::is_on(events.pull_request.as_ref()))
                .map(|node| self.filter(node)),
            manual: Switch::is_on(events.manual.as_ref()).then(|| form(raw)),
            ..Triggers::default()
        }
    }

    fn check_startable(&mut self, triggers: &Triggers, on: &Node) {
        let events = [("push", &triggers.push), ("pull_request", &triggers.pull_request)];
        let filters: Vec<_> =
            events.iter().filter(|(_, filter)| filter.is_some()).map(|(key, _)| on.get(key)).collect();
        let is_blocked = filters.iter().all(|filter| filter.is_some_and(unmatchable::blocks));
        if is_blocked && triggers.manual.is_none() && triggers.schedules.is_empty() {
            for (message, pattern) in filters.into_iter().flatten().flat_map(unmatchable::problems) {
                self.invalid(message, pattern);
            }
        }
    }

    fn filter(&mut self, node: &Node) -> Filter {
        let [branches, tags, paths] = ["branches", "tags", "paths"].map(|key| self.patterns(node, key));
        Filter { branches, tags, paths }
    }

    /// Reads the patterns under `key`. Returns `None` if the key is missing, or after an error.
    fn patterns(&mut self, mapping: &Node, key: &str) -> Option<Patterns> {
        // The schema check reports a value that is not a list.
        let list = mapping.get(key).filter(|list| list.kind() == "a list")?;
        let texts: Vec<&str> = list.items().iter().map(Node::text).collect();
        let Some(left) = self.bytes_left.checked_sub(texts.iter().map(|text| text.len().max(8)).sum()) else {
            self.invalid(format!("the patterns of the filters have more than {PATTERNS_BYTES_MAX} bytes"), list);
            return None;
        };
        self.bytes_left = left;
        if texts.is_empty() {
            self.invalid(format!("`{key}` is empty, so nothing matches"), list);
        }
        let read = if key == "paths" { Patterns::of_paths(&texts) } else { Patterns::of_names(&texts) };
        read.map_err(|(at, message)| self.invalid(message, list.items().get(at).unwrap_or(list))).ok()
    }

    fn schedule(&mut self, RawSchedule { cron, timezone }: &RawSchedule, node: &Node) -> Schedule {
        let schedule = Schedule { cron: cron.clone(), timezone: timezone.clone().unwrap_or_else(|| "UTC".to_owned()) };
        let place = |key| node.get(key).unwrap_or(node);
        match (schedule.parsed(), schedule.zone()) {
            (Err(message), _) => self.invalid(message, place("cron")),
            (_, Err(message)) => self.invalid(message, place("timezone")),
            _ if schedule.next_after(0).is_none() => self.invalid(format!("`{cron}` is never due"), place("cron")),
            _ => {}
        }
        schedule
    }

    fn invalid(&mut self, message: String, node: &Node) {
        self.diagnostics.add(Diagnostic::new(message).at(node.head(), "invalid value"));
    }
}

fn form(raw: &RawPipeline) -> Vec<Parameter> {
    let fields = raw.parameters.iter().map(|(name, parameter)| {
        let default = parameter.default.as_ref().map(|default| default.0.clone());
        let is_switch = match parameter.kind {
            Some(kind) => matches!(kind, ParameterKind::Boolean),
            None => matches!(default.as_deref(), Some("true" | "false")),
        };
        let options = match &parameter.options {
            Some(options) => options.iter().map(|option| option.0.clone()).collect(),
            None if is_switch => vec!["true".to_owned(), "false".to_owned()],
            None => Vec::new(),
        };
        Parameter { name: name.clone(), description: parameter.description.clone(), default, options }
    });
    fields.collect()
}
