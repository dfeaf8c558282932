//! Resolves a step that pushes an image. It has no container, so most keys and defaults do not apply to it.

use longshore_protocol::features::{Egress, Features, ImagePush};
use longshore_protocol::job::{Command, Network, Resources, StepSpec};

use super::resolver::Resolver;
use crate::deferred::Template;
use crate::diagnostic::Diagnostic;
use crate::features::push::{self, RawPush};
use crate::matrix::Values;
use crate::reader::{Reader as _, all};
use crate::syntax::tree::Node;

/// The keys that a step with `push` can have.
const KEYS: [&str; 20] = [
    "name",
    "extends",
    "image",
    "from",
    "needs",
    "push",
    "approval",
    "allow_failure",
    "when",
    "paths",
    "matrix",
    "timeout",
    "queue_timeout",
    "priority",
    "concurrency",
    "retry",
    "network",
    "pool",
    "keep_going",
    "pull",
];

impl Resolver<'_> {
    /// The image's names take the place of the command's words, so they can use the values of other steps.
    pub(super) fn names_to_push(&mut self, to: &Node, values: &Values) -> Option<Command> {
        let places = if to.text().is_empty() { self.list("to", Some(to))? } else { std::slice::from_ref(to) };
        self.check(places.first().ok_or_else(|| "`to` is empty".to_owned()), Some(to))?;
        let templates = all(places.iter().map(|name| self.template(name.text(), Some(name), values)))?;
        let names: Vec<_> = templates.iter().map(ToString::to_string).collect();
        if templates.iter().all(Template::is_plain) {
            self.check(ImagePush::destination(&names), Some(to))?;
        } else {
            self.deferred.command = templates;
        }
        Some(Command::Argv(names))
    }

    pub(super) fn pushing(&mut self, spec: StepSpec, raw: &RawPush, node: &Node, values: &Values) -> Option<StepSpec> {
        for entry in node.entries().iter().filter(|entry| !KEYS.contains(&&*entry.key)) {
            let error = Diagnostic::new(format!("a step with `push` cannot have `{}`", entry.key));
            let hint = match &*entry.key {
                "secrets" => "name the registry's secret under `push`: `login: {user: NAME, secret: SECRET}`",
                "command" | "env" | "user" | "workdir" => "to set it in the pushed image, put it under `push`",
                _ => "it only pushes what it starts from: prepare the files in another step, and name that in `from`",
            };
            self.report(error.at(entry.key_span.clone(), "nothing runs here").hint(hint));
        }
        let egress = spec.features.egress.or(node.get("network").is_none().then_some(Egress::Internet));
        let message = "a push needs the network `internet`, which is its default, or `allow`";
        let egress = Some(self.check(egress.ok_or_else(|| message.to_owned()), node.get("network"))?);
        let (push, secrets) = push::read(self, raw, node.get("push")?, values)?;
        let features =
            Features { push: Some(Box::new(push)), secrets, egress, pull: spec.features.pull, ..Features::default() };
        Some(StepSpec { features, network: Network::None, resources: Resources::default(), ..spec })
    }
}
