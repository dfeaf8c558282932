//! The keys that say what runs: command, environment, user and sources.

use indexmap::IndexMap;
use longshore_protocol::PoolName;
use longshore_protocol::features::Features;
use longshore_protocol::job::{Command, StepSpec};

use super::misplaced::Misplaced;
use super::resolver::Resolver;
use crate::deferred::Template;
use crate::diagnostic::Diagnostic;
use crate::features::shape::{self, Limits};
use crate::features::{network, split};
use crate::file::keys::RawStep;
use crate::limits;
use crate::matrix::Values;
use crate::model::SourceDir;
use crate::reader::Reader as _;
use crate::row_limits::Limit;
use crate::syntax::scalars::Scalar;
use crate::syntax::tree::Node;

/// The default timeout of a step. An hour is long enough for most builds, and short enough to notice a hung step on the
/// same day.
const TIMEOUT_DEFAULT_MS: u64 = 3600 * 1000;

/// The time that a command gets to exit before it is killed. It is the same as for `docker stop`.
const GRACE_MS: u64 = 10 * 1000;

impl Resolver<'_> {
    /// Everything that a worker needs to run the step, except its sources, which are not packed yet.
    pub(super) fn spec(&mut self, step: &RawStep, node: &Node, values: &Values) -> Option<StepSpec> {
        let raw = self.raw;
        let defaults = &raw.defaults;
        let root = self.root;
        let place = |key: &str| node.get(key).or_else(|| root.get("defaults")?.get(key));
        let command = self.command(step, node, values);
        let env = self.env(node, values);
        let workdir = step.workdir.as_ref().or(defaults.workdir.as_ref());
        let workdir = self.optional(workdir, place("workdir"), values, |path| limits::absolute("`workdir`", path));
        let user = step.user.as_ref().or(defaults.user.as_ref()).map(|Scalar(user)| user);
        let user = self.optional(user, place("user"), values, limits::user);
        let timeout = step.timeout.as_ref().or(defaults.timeout.as_ref());
        let mut own_limits = Limits::new(Some(TIMEOUT_DEFAULT_MS));
        let timeout =
            timeout.map_or(Some(()), |it| own_limits.read(self, Limit::Timeout, &it.text, place("timeout"), values));
        let pool = match step.pool.as_ref().or(defaults.pool.as_ref()) {
            Some(pool) => self.render(pool, place("pool"), values).and_then(|pool| {
                self.check(pool.parse::<PoolName>().map_err(|error| error.to_string()), place("pool"))
            }),
            None => Some(PoolName::default()),
        };
        let output_max = step.output_max.as_ref().or(defaults.output_max.as_ref());
        let output_max = self.size(output_max, place("output_max"), values, limits::output_max);
        let of_defaults = root.get("defaults").and_then(|defaults| defaults.get("resources"));
        let layers = [(&defaults.resources, of_defaults), (&step.resources, node.get("resources"))];
        let shape = shape::read(self, &layers, &mut own_limits, values);
        let features = self.features(step, node, shape.clone().unwrap_or_default(), values);
        self.deferred.limits = own_limits.by_row.unwrap_or_default();
        let (network, egress) =
            network::read(self, step.network.as_ref().or(defaults.network.as_ref()), place("network"), values)?;
        timeout.and(shape)?;
        let command = command?;
        let split = match &step.split {
            Some(raw) => Some(Box::new(split::read(self, raw, node, &command, values)?)),
            None => None,
        };
        let spec = StepSpec {
            command,
            env: env?,
            workdir: workdir?,
            user: user?,
            sources: Vec::new(),
            timeout_ms: own_limits.known.timeout_ms,
            grace_ms: GRACE_MS,
            output_max: output_max?,
            exclusive: step.exclusive.unwrap_or_default(),
            resources: own_limits.known.resources,
            network,
            pool: pool?,
            features: Features { egress, split, ..features? },
        };
        if let Some(push) = &step.push { self.pushing(spec, push, node, values) } else { Some(spec) }
    }

    fn command(&mut self, step: &RawStep, node: &Node, values: &Values) -> Option<Command> {
        if let Some(push) = node.get("push") {
            return self.names_to_push(push.get("to")?, values);
        }
        let (command, templates, place) = match (&step.run, &step.command) {
            (Some(script), _) => {
                let default = || vec!["/bin/sh".to_owned(), "-e".to_owned()];
                let shell = step.shell.clone().or_else(|| self.raw.defaults.shell.clone()).unwrap_or_else(default);
                let place = node.get("run");
                let script = self.template(script, place, values)?;
                let script = self.without_row(script, place, Misplaced::InScript)?;
                (Command::Script { script: script.to_string(), shell }, vec![script], place)
            }
            (None, Some(words)) => {
                let place = node.get("command");
                let places = place.map_or_default(Node::items);
                let words = words.iter().zip(places).map(|(word, place)| self.template(&word.0, Some(place), values));
                let words: Vec<_> = words.collect::<Option<_>>()?;
                (Command::Argv(words.iter().map(ToString::to_string).collect()), words, place)
            }
            // An empty command means that the image's own command runs.
            (None, None) if step.entrypoint == Some(true) => return Some(Command::Argv(Vec::new())),
            (None, None) => {
                let message = format!("step `{}` has no `run` and no `command`", step.name);
                self.diagnostics.add(Diagnostic::new(message).at(node.head(), "nothing to run").may_follow());
                return None;
            }
        };
        self.check(limits::command(&command), place)?;
        if !templates.iter().all(Template::is_plain) {
            self.deferred.command = templates;
        }
        Some(command)
    }

    /// The pipeline's environment, overridden by that of `defaults`, overridden by the step's own.
    fn env(&mut self, node: &Node, values: &Values) -> Option<IndexMap<String, String>> {
        let defaults = self.root.get("defaults").and_then(|defaults| defaults.get("env"));
        let layers = [self.root.get("env"), defaults, node.get("env")];
        let mut env = IndexMap::new();
        let mut valid = true;
        for entry in layers.into_iter().flatten().flat_map(Node::entries) {
            let Some(template) = self.template(entry.node.text(), Some(&entry.node), values) else {
                valid = false;
                continue;
            };
            let value = template.to_string();
            if template.is_plain() {
                self.deferred.env.shift_remove(&entry.key);
            } else {
                self.deferred.env.insert(entry.key.clone(), template);
            }
            valid &= self.check(limits::env_value(&entry.key, &value), Some(&entry.node)).is_some();
            if let Err(message) = limits::env_name(&entry.key) {
                valid = false;
                self.diagnostics.add(Diagnostic::new(message).at(entry.key_span.clone(), "invalid name"));
            }
            env.insert(entry.key.clone(), value);
        }
        valid.then_some(env)
    }

    /// Resolves a step's sources. The sources in `defaults` apply only to steps that start from an image, because other
    /// steps inherit those files.
    pub(super) fn sources(&mut self, step: &RawStep, node: &Node, values: &Values) -> Option<Vec<SourceDir>> {
        let (written, place) = match (&step.sources, &step.from) {
            (None, None) if step.push.is_none() => (&self.raw.defaults.sources, self.own_or_default(node, "sources")),
            (own, _) => (own, node.get("sources")),
        };
        let written = written.as_deref().unwrap_or_default();
        self.check(limits::sources(written.len()), place)?;
        let places = place.map_or_default(Node::items);
        let mut sources = Vec::with_capacity(written.len());
        for (source, place) in written.iter().zip(places) {
            let path = self.checked(&source.path, place.get("path"), values, limits::source_path);
            let check = |target: &str| limits::absolute("the target", target);
            let target = self.checked(&source.target, place.get("target"), values, check);
            let files = source.files.unwrap_or_default();
            sources.push(path.zip(target).map(|(path, target)| SourceDir {
                path,
                target,
                files,
                ..SourceDir::default()
            }));
        }
        sources.into_iter().collect()
    }
}
