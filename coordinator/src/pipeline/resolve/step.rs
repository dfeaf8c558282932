//! Resolves one step to its instances.

use std::collections::HashSet;

use indexmap::IndexMap;
use longshore_protocol::StepName;

use super::matrix::{self, Values};
use super::names::{Link, Names, Target};
use super::template::Templates;
use crate::pipeline::diagnostic::{Diagnostic, Diagnostics};
use crate::pipeline::file::keys::{RawPipeline, RawStep};
use crate::pipeline::file::tree::Node;
use crate::pipeline::limits;
use crate::pipeline::model::{Parent, PlannedStep};

/// The steps that a step waits for, according to the file.
pub(super) struct Links {
    pub(super) parent: Option<Link>,
    pub(super) needs: Vec<Link>,
}

/// What all steps need to be resolved. Its methods return `None` only after an error was added.
pub(super) struct Resolver<'a> {
    pub(super) raw: &'a RawPipeline,
    pub(super) root: &'a Node,
    pub(super) text: &'a str,
    pub(super) names: Names<'a>,
    pub(super) instances: &'a [Vec<Values>],
    pub(super) templates: Templates,
    pub(super) diagnostics: &'a mut Diagnostics,
}

impl Resolver<'_> {
    /// The instances of a step. Stops at the first one with an error, because the others would have the same.
    pub(super) fn step(&mut self, at: usize, node: &Node, links: &Links) -> Vec<PlannedStep> {
        let (raw, instances) = (self.raw, self.instances);
        let step = &raw.steps[at];
        self.check_choices(step, node);
        instances[at].iter().map_while(|values| self.instance(step, node, links, values)).collect()
    }

    fn instance(&mut self, step: &RawStep, node: &Node, links: &Links, values: &Values) -> Option<PlannedStep> {
        let name = matrix::instance_name(&step.name, values);
        // The name without values was checked before.
        if !values.is_empty() && limits::name(&step.name).is_ok() {
            self.check(limits::instance_name(&name), node.get("matrix"));
        }
        // All parts are resolved before the first `?`, so that a user sees the errors of each.
        let parent = self.parent(step, node, links, values);
        let needs = self.needs(links, parent.as_ref());
        let spec = self.spec(step, node, values);
        let sources = self.sources(step, node, values);
        let retry = self.retry(step, node);
        let queue_timeout_ms = self.queue_timeout(step, node);
        let concurrency = self.concurrency(step, node, values);
        let (cache_key, cache) = self.cache(step, node, values)?;
        let (spec, sources) = (spec?, sources?);
        self.check(limits::total(&spec), node.get("name"))?;
        Some(PlannedStep {
            name: StepName::from(name),
            parent: parent?,
            needs,
            spec,
            sources,
            retry: retry?,
            cache_key,
            cache,
            snapshot: step.snapshot.unwrap_or_default(),
            keep_going: step.keep_going.or(self.raw.defaults.keep_going).unwrap_or_default(),
            priority: step.priority.or(self.raw.priority).unwrap_or_default(),
            queue_timeout_ms: queue_timeout_ms?,
            concurrency: concurrency?,
        })
    }

    /// Rejects keys that exclude each other, which the schema cannot express.
    fn check_choices(&mut self, step: &RawStep, node: &Node) {
        let name = &step.name;
        let key = |key: &str| node.entry(key).map_or(node.head(), |entry| entry.key_span.clone());
        if step.run.is_some() && step.command.is_some() {
            let error = Diagnostic::new(format!("step `{name}` has both `run` and `command`"));
            self.diagnostics.add(error.at(key("command"), "a program and its arguments").at(key("run"), "a script"));
        }
        if step.image.is_some() && step.from.is_some() {
            let error = Diagnostic::new(format!("step `{name}` has both `image` and `from`"));
            let error = error.at(key("from"), "the files of a step").at(key("image"), "the files of an image");
            self.diagnostics.add(error.hint("to wait for a step without its files, put it under `needs`"));
        }
        if step.shell.is_some() && step.run.is_none() && step.command.is_some() {
            let error = Diagnostic::new("`shell` has no effect with `command`").at(key("shell"), "only for `run`");
            self.diagnostics.add(error);
        }
    }

    fn parent(&mut self, step: &RawStep, node: &Node, links: &Links, values: &Values) -> Option<Parent> {
        if step.from.is_some() {
            // If the name was not found, there is an error already.
            return self.parent_step(links.parent.as_ref()?, step, values).map(Parent::Step);
        }
        let default = self.root.get("defaults").and_then(|defaults| defaults.get("image"));
        let (image, place) = match (&step.image, &self.raw.defaults.image) {
            (Some(image), _) => (image, node.get("image")),
            (None, Some(image)) => (image, default),
            (None, None) => {
                let message =
                    format!("step `{}` has no `image` and no `from`, and `defaults` has no `image`", step.name);
                self.diagnostics.add(Diagnostic::new(message).at(node.head(), "nothing to start from").may_follow());
                return None;
            }
        };
        let image = self.render(image, place, values)?;
        self.check(limits::image(&image), place)?;
        Some(Parent::Image(image))
    }

    fn parent_step(&mut self, link: &Link, step: &RawStep, values: &Values) -> Option<StepName> {
        let parent = &self.raw.steps[link.target.step()];
        let instance = match link.target {
            Target::Instance(_, instance) => instance,
            Target::Step(_) if parent.matrix.is_none() => 0,
            Target::Step(_) => {
                let instance = self.names.same_values(parent, values);
                if instance.is_none() {
                    self.diagnostics.add(ambiguous_parent(link, step, parent, values));
                }
                instance?
            }
        };
        // If the parent's matrix is invalid, it has no instances, and there is an error already.
        let parent_values = self.instances[link.target.step()].get(instance)?;
        Some(StepName::from(matrix::instance_name(&parent.name, parent_values)))
    }

    /// The needed instances, each once and without the parent.
    fn needs(&self, links: &Links, parent: Option<&Parent>) -> Vec<StepName> {
        let mut seen = HashSet::new();
        let mut needs = Vec::new();
        for link in &links.needs {
            let at = link.target.step();
            let instances = match link.target {
                Target::Step(_) => &self.instances[at][..],
                Target::Instance(_, instance) => &self.instances[at][instance..=instance],
            };
            for values in instances {
                let name = StepName::from(matrix::instance_name(&self.raw.steps[at].name, values));
                let is_parent = matches!(parent, Some(Parent::Step(parent)) if *parent == name);
                if !is_parent && seen.insert(name.clone()) {
                    needs.push(name);
                }
            }
        }
        needs
    }

    /// Renders and checks a value that may be missing.
    #[expect(clippy::option_option, reason = "the outer one is `None` after an error, the inner one without a value")]
    pub(super) fn optional(
        &mut self,
        text: Option<&String>,
        place: Option<&Node>,
        values: &Values,
        check: impl Fn(&str) -> Result<(), String>,
    ) -> Option<Option<String>> {
        let Some(text) = text else { return Some(None) };
        let text = self.render(text, place, values)?;
        self.check(check(&text), place)?;
        Some(Some(text))
    }

    /// Renders the templates of a text.
    pub(super) fn render(&mut self, text: &str, place: Option<&Node>, values: &Values) -> Option<String> {
        let error = match self.templates.render(text, values) {
            Ok(text) => return Some(text),
            Err(error) => error,
        };
        let mut span = place.map_or(0..0, |place| place.span.clone());
        // Points at the template. If quotes or folding changed the text, it is not found, and the whole value is shown.
        if let Some(at) = self.text.get(span.clone()).and_then(|source| source.find(&error.part)) {
            span = span.start + at..span.start + at + error.part.len();
        }
        let diagnostic = Diagnostic::new(error.message).at(span, "here");
        self.diagnostics.add(match error.hint {
            Some(hint) => diagnostic.hint(hint),
            None => diagnostic,
        });
        None
    }

    /// Adds an error for the value at a place.
    pub(super) fn check<T>(&mut self, result: Result<T, String>, place: Option<&Node>) -> Option<T> {
        let span = place.map_or_else(|| self.root.head(), Node::head);
        result.map_err(|message| self.diagnostics.add(Diagnostic::new(message).at(span, "invalid value"))).ok()
    }
}

/// The error if `from` names a matrix step, and the values do not choose an instance of it.
fn ambiguous_parent(link: &Link, step: &RawStep, parent: &RawStep, values: &Values) -> Diagnostic {
    let matrix = parent.matrix.iter().flat_map(IndexMap::keys);
    let missing: Vec<_> = matrix.clone().filter(|key| !values.contains_key(*key)).map(String::as_str).collect();
    let message = if missing.is_empty() {
        let values: Vec<_> = matrix.filter_map(|key| Some(format!("{key}={}", values.get(key)?))).collect();
        format!(
            "`{}` cannot continue from `{}`, which has no instance with {}",
            step.name,
            parent.name,
            values.join(", ")
        )
    } else {
        let missing = missing.join("`, `");
        format!(
            "`{}` has several instances, and `{}` does not choose one: it has no `{missing}`",
            parent.name, step.name
        )
    };
    let error = Diagnostic::new(message).at(link.span.clone(), "which instance?");
    let example = parent.matrix.iter().flatten().map(|(key, values)| Some(format!("{key}={}", values.first()?.0)));
    match example.collect::<Option<Vec<_>>>() {
        Some(example) => error.hint(format!(
            "give the step a matrix with the same names and values, or name one instance: `{}[{}]`",
            parent.name,
            example.join(",")
        )),
        None => error,
    }
}
