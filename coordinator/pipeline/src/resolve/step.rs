//! Resolves one step to its instances.

use std::collections::HashSet;

use longshore_protocol::StepName;
use longshore_protocol::features::{Build, SUMMARY_VARIABLE, VALUES_VARIABLE};

use super::cases::NO_CASES;
use super::links::Links;
use super::names::{Link, Target};
use super::resolver::Resolver;
use crate::deferred::Deferred;
use crate::diagnostic::Diagnostic;
use crate::file::keys::RawStep;
use crate::limits;
use crate::matrix::{self, Values};
use crate::model::{Parent, PlannedStep};
use crate::reader::Reader as _;
use crate::syntax::scalars::Either;
use crate::syntax::tree::Node;

impl Resolver<'_> {
    /// The instances of a step. Stops at the first one with an error, because the others would have the same error.
    /// `has_readers` says whether another step uses this step's values.
    pub(super) fn step(&mut self, at: usize, node: &Node, links: &Links, has_readers: bool) -> Vec<PlannedStep> {
        let raw = self.raw;
        let expansion = &self.expansions[at];
        self.cases = &expansion.cases;
        self.check_choices(&raw.steps[at], node);
        let names = expansion
            .computed
            .iter()
            .flat_map(|(matrix, _)| matrix.axes.keys().chain(matrix.include.iter().flat_map(Values::keys)).cloned());
        let names: Vec<String> = names.collect();
        let instance = |values: &Values| {
            self.computed = names.iter().filter(|name| !values.contains_key(*name)).cloned().collect();
            let instance = self.instance(at, node, links, values)?;
            self.text_bytes += instance.text_bytes();
            (self.text_bytes <= limits::TEXT_BYTES_MAX).then_some(instance)
        };
        let mut instances: Vec<_> = expansion.instances.iter().map_while(instance).collect();
        self.computed.clear();
        self.cases = &NO_CASES;
        for spec in instances.iter_mut().map(|instance| &mut instance.spec) {
            let argv = spec.command.argv();
            let mentions = |variable| argv.iter().any(|word| word.contains(variable));
            spec.features.values =
                has_readers || self.has_rows || spec.features.split.is_some() || mentions(VALUES_VARIABLE);
            spec.features.summary = mentions(SUMMARY_VARIABLE);
        }
        instances
    }

    fn instance(&mut self, at: usize, node: &Node, links: &Links, values: &Values) -> Option<PlannedStep> {
        let step = &self.raw.steps[at];
        let name = matrix::instance_name(&step.name, values);
        // Check the instance's full name only if the step's base name is valid. An invalid base name has already been
        // reported.
        if !values.is_empty() && limits::name(&step.name).is_ok() {
            self.check(limits::instance_name(&name), node.get("matrix").or(node.get("from")));
        }
        // All parts are resolved before the first `?`, so that a user sees the errors of each.
        let parent = self.parent(step, node, links, values);
        self.head = if let Some((Parent::Step(parent), _)) = &parent { self.heads.get(parent).cloned() } else { None };
        let head = self.head.clone().or_else(|| step.for_each.as_ref().map(|_| name.as_str().into()));
        self.heads.extend(head.map(|head| (name.as_str().into(), head)));
        let needs = self.needs(links, parent.as_ref().map(|(parent, _)| parent), values);
        let spec = self.spec(step, node, values);
        let sources = self.sources(step, node, values);
        let inputs = self.inputs(step, node, links, values);
        let when = self.when(step, node, values);
        let retry = self.retry(step, node);
        let queue_timeout_ms = self.queue_timeout(step, node, values);
        let approval = self.approval(step, node, values);
        let allow_failure = self.allow_failure(step, node, values);
        let concurrency = self.concurrency(step, node, values);
        let cache = self.cache(step, node, values);
        let for_each = self.for_each(step, node, links, values);
        let deferred = self.take_deferred(at, links, values)?;
        let mut spec = spec?;
        let sources = sources?;
        let (cache_key, cache) = cache?;
        let (parent, build) = parent?;
        let when = when?;
        self.check(limits::total(&spec), node.get("name"))?;
        spec.features.build = build;
        let follows_failures = !when.is_passed() || !deferred.may_fail.is_empty();
        Some(PlannedStep {
            name: StepName::from(name),
            parent,
            needs,
            spec,
            sources,
            retry: retry?,
            cache_key,
            cache,
            snapshot: step.snapshot.unwrap_or_default(),
            keep_going: follows_failures || step.keep_going.or(self.raw.defaults.keep_going).unwrap_or_default(),
            allow_failure: allow_failure?,
            approval: approval?,
            priority: step.priority.or(self.raw.priority).unwrap_or_default(),
            queue_timeout_ms: queue_timeout_ms?,
            concurrency: concurrency?,
            when,
            inputs: inputs?,
            deferred: (deferred != Deferred::default()).then(|| Box::new(deferred)),
            for_each: for_each?.map(Box::new),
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

    fn parent(
        &mut self,
        step: &RawStep,
        node: &Node,
        links: &Links,
        values: &Values,
    ) -> Option<(Parent, Option<Box<Build>>)> {
        if step.from.is_some() {
            // If the name was not found, an error has already been reported.
            return Some((Parent::Step(self.parent_step(links.parent.as_ref()?, step, values)?), None));
        }
        let Some(image) = step.image.as_ref().or(self.raw.defaults.image.as_ref()) else {
            let message = format!("step `{}` has no `image` and no `from`, and `defaults` has no `image`", step.name);
            self.diagnostics.add(Diagnostic::new(message).at(node.head(), "nothing to start from").may_follow());
            return None;
        };
        let (image, build) = self.step_image(image, self.own_or_default(node, "image"), values)?;
        Some((Parent::Image(image), build))
    }

    fn parent_step(&mut self, link: &Link, step: &RawStep, values: &Values) -> Option<StepName> {
        let at = link.target.step();
        let parent = &self.raw.steps[at];
        let expansion = &self.expansions[at];
        if parent.push.is_some() {
            let error =
                Diagnostic::new(format!("`{}` cannot continue from `{}`, which only pushes", step.name, parent.name));
            self.diagnostics.add(error.at(link.span.clone(), "no files of its own").hint("put it under `needs`"));
            return None;
        }
        if step.push.is_some() && matches!(&parent.cache, Some(Either::Long(rule)) if rule.only_files == Some(true)) {
            let error = Diagnostic::new(format!("`{}` lacks some of its sources, so it cannot be pushed", parent.name));
            self.diagnostics
                .add(error.at(link.span.clone(), "has `only_files`").hint("push a step that continues from it"));
            return None;
        }
        if expansion.computed.is_some() {
            let error = Diagnostic::new(format!(
                "`{}` cannot continue from `{}`: its matrix is computed",
                step.name, parent.name
            ));
            let hint = "give it `outputs`, and take those with `inputs`";
            self.diagnostics.add(error.at(link.span.clone(), "no files of its own").hint(hint));
            return None;
        }
        // If the parent's matrix is invalid, it has no instances, and an error has already been reported.
        let first = expansion.instances.first()?;
        let instance = match link.target {
            Target::Instance(_, instance) => Some(instance),
            Target::Step(_) if first.is_empty() => Some(0),
            Target::Step(_) => self.names.same_values(at, values),
        };
        if instance.is_none() {
            self.diagnostics.add(no_such_parent(link, step, parent, first, values));
        }
        Some(StepName::from(matrix::instance_name(&parent.name, &expansion.instances[instance?])))
    }

    /// The step instances that this step waits for, without duplicates and without the parent.
    fn needs(&self, links: &Links, parent: Option<&Parent>, values: &Values) -> Vec<StepName> {
        let mut seen = HashSet::new();
        let needs = links.needs.iter().flat_map(|link| self.linked(link, None));
        let paired = links.paired().skip(links.parent.iter().len()).flat_map(|link| self.linked(link, Some(values)));
        let is_parent = |name: &StepName| matches!(parent, Some(Parent::Step(parent)) if parent == name);
        needs.chain(paired).filter(|name| !is_parent(name) && seen.insert(name.clone())).collect()
    }
}

/// The error if `from` names a matrix step, and none of its instances agrees with the step's own values.
fn no_such_parent(link: &Link, step: &RawStep, parent: &RawStep, example: &Values, values: &Values) -> Diagnostic {
    let values: Vec<_> = example.keys().filter_map(|key| Some(format!("{key}={}", values.get(key)?))).collect();
    let name = &parent.name;
    let values = values.join(", ");
    let message = format!("`{}` cannot continue from `{name}`, which has no instance with {values}", step.name);
    let example = matrix::instance_name(name, example);
    let hint = format!("give the step a matrix with the same names and values, or name one instance: `{example}`");
    Diagnostic::new(message).at(link.span.clone(), "which instance?").hint(hint)
}
