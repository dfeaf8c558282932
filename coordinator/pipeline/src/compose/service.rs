//! Reads the keys of one service.

use std::collections::BTreeMap;

use longshore_protocol::dockerfile::PlatformBase;
use longshore_protocol::features::{Build, ReadOnlyRoot, Service};
use longshore_supervisor::calls::{Health, Restart};

use super::model::{ComposeService, Condition, Project};
use super::values::{
    Read, duration_ms, each_key, flag, list, named, number, only, pairs, refuse, text, texts, words, wrong,
};
use super::variables::Variables;
use super::volumes::Volumes;
use super::{capabilities, networks, resources};
use crate::diagnostic::Diagnostics;
use crate::syntax::tree::{Entry, Node};

/// The keys that change nothing for the programs in a sandbox. Every port can be reached through the coordinator, and
/// every container has an init.
const WITHOUT_EFFECT: [&str; 14] = [
    "annotations",
    "attach",
    "cpu_shares",
    "develop",
    "expose",
    "init",
    "labels",
    "logging",
    "mem_reservation",
    "memswap_limit",
    "ports",
    "profiles",
    "stop_grace_period",
    "stop_signal",
];

const NO_NEW_PRIVILEGES: [&str; 3] = ["no-new-privileges", "no-new-privileges:true", "no-new-privileges=true"];

pub(super) struct Reader<'a> {
    pub(super) project: &'a Project<'a>,
    pub(super) root: &'a Node,
    /// The names of all services, in their order.
    pub(super) names: Vec<&'a str>,
    pub(super) variables: Variables,
    pub(super) volumes: Volumes,
}

impl Reader<'_> {
    /// Goes on after an error, so that all keys that cannot be served are named at once.
    pub(super) fn service(
        &mut self,
        Entry { key: name, node, .. }: &Entry,
        diagnostics: &mut Diagnostics,
    ) -> ComposeService {
        let mut read = ComposeService::default();
        read.service.name.clone_from(name);
        read.service.ready_timeout_ms = Service::READY_DEFAULT_MS;
        read.service.shape.sudo = true;
        read.startup.settings.like_docker = true;
        let mut errors = Vec::new();
        let mapping = each_key(node, |entry| {
            errors.extend(self.key(entry, &mut read).err());
            Ok(())
        });
        errors.extend(mapping.err());
        errors.extend(capabilities::dropped(node).map(|names| read.member.dropped_capabilities = names).err());
        if let Some(root) = &mut read.member.read_only {
            root.workdir.clone_from(&read.startup.settings.workdir);
        }
        match (&mut read.service.build, &mut read.service.image) {
            (None, image) if image.is_empty() && errors.is_empty() => {
                errors.push(wrong(node, format!("`{name}` has no `image` and no `build`")));
            }
            (Some(build), image) if image.is_empty() => *image = format!("build {}", build.path),
            (Some(build), image) => build.name = Some(image.clone()),
            (None, _) => {}
        }
        if read.service.shape.gpus > 0 && name != self.names[0] {
            errors.push(wrong(node, "only the main service can have GPUs"));
        }
        for error in errors {
            diagnostics.add(error);
        }
        read
    }

    fn key(&mut self, entry: &Entry, ComposeService { service, member, startup }: &mut ComposeService) -> Read<()> {
        let node = &entry.node;
        let settings = &mut startup.settings;
        match &*entry.key {
            "image" => service.image = text(node)?,
            "build" => service.build = Some(Box::new(self.build(node)?)),
            "platform" => {
                member.architecture = PlatformBase::new("", &text(node)?).map(|it| it.architecture.to_owned());
            }
            "entrypoint" => startup.program.entrypoint = Some(words(node)?),
            "command" => startup.program.command = Some(words(node)?),
            "healthcheck" => startup.program.health = health(node)?,
            "tty" => startup.has_terminal = flag(node)?,
            "stdin_open" => startup.has_input = flag(node)?,
            "restart" => startup.restart = restart(entry)?,
            "depends_on" | "links" => startup.depends_on.extend(self.dependencies(node)?),
            "environment" => settings.env.extend(self.environment(node)?),
            "env_file" => settings.env = self.files(node)?.into_iter().chain(settings.env.clone()).collect(),
            "user" => settings.user = Some(text(node)?).filter(|it| !it.is_empty()),
            "working_dir" => settings.workdir = Some(text(node)?).filter(|it| !it.is_empty()),
            "volumes" => {
                for mount in list(node) {
                    member.mounts.extend(self.volumes.mount(self.project, self.root, mount, &mut service.shape)?);
                }
            }
            "security_opt" => service.shape.sudo = only(entry, &NO_NEW_PRIVILEGES).map(|()| list(node).is_empty())?,
            "pull_policy" => only(entry, &["missing", "if_not_present", "build"])?,
            "read_only" => member.read_only = flag(node)?.then(ReadOnlyRoot::default),
            "privileged" | "devices" => only(entry, &["false"])?,
            key if capabilities::KEYS.contains(&key) => {}
            key if WITHOUT_EFFECT.contains(&key) || networks::KEYS.contains(&key) => {}
            _ => resources::read(entry, service)?,
        }
        Ok(())
    }

    fn build(&self, node: &Node) -> Read<Build> {
        let mut build = Build { path: ".".to_owned(), file: "Dockerfile".to_owned(), ..Build::default() };
        if node.is_map() {
            each_key(node, |entry| {
                match &*entry.key {
                    "context" => build.path = text(&entry.node)?,
                    "dockerfile" => build.file = text(&entry.node)?,
                    "target" => build.target = Some(text(&entry.node)?).filter(|it| !it.is_empty()),
                    "args" => build.args = self.environment(&entry.node)?,
                    "cache_from" | "cache_to" | "labels" => {}
                    _ => return Err(refuse(entry)),
                }
                Ok(())
            })?;
        } else {
            build.path = text(node)?;
        }
        Ok(Build { path: self.project.path(&build.path).map_err(|reason| wrong(node, reason))?, ..build })
    }

    /// A name without a value gets that of the project's variable.
    fn environment(&self, node: &Node) -> Read<BTreeMap<String, String>> {
        let complete =
            |(name, value): (String, Option<_>)| value.or_else(|| self.variables.get(&name)).map(|it| (name, it));
        Ok(pairs(node)?.into_iter().filter_map(complete).collect())
    }

    fn files(&mut self, node: &Node) -> Read<BTreeMap<String, String>> {
        let mut all = BTreeMap::new();
        for file in list(node) {
            file.entry("format").map_or(Ok(()), |format| Err(refuse(format)))?;
            let path = text(file.get("path").unwrap_or(file))?;
            let exists =
                self.variables.read_file(self.project, &path, &mut all).map_err(|reason| wrong(file, reason))?;
            if !exists && file.get("required").map_or(Ok(true), flag)? {
                return Err(wrong(file, format!("there is no file `{path}`")));
            }
        }
        Ok(all)
    }

    fn dependencies(&self, node: &Node) -> Read<Vec<(usize, Condition)>> {
        let mut all = Vec::new();
        for (link, how) in named(node)? {
            let name = link.split(':').next().unwrap_or_default();
            let condition = match how.and_then(|how| how.get("condition")).map(Node::text) {
                None | Some("service_started") => Condition::Started,
                Some("service_healthy") => Condition::Healthy,
                Some("service_completed_successfully") => Condition::Completed,
                Some(other) => return Err(wrong(node, format!("there is no condition `{other}`"))),
            };
            let position = self.names.iter().position(|known| *known == name);
            if position.is_none() && how.and_then(|how| how.get("required")).map_or(Ok(true), flag)? {
                return Err(wrong(node, format!("there is no service `{name}`")));
            }
            all.extend(position.map(|position| (position, condition)));
        }
        Ok(all)
    }
}

fn restart(entry: &Entry) -> Read<Option<Restart>> {
    Ok(Some(match entry.node.text() {
        "no" | "false" => return Ok(None),
        "always" | "unless-stopped" => Restart::Always,
        "on-failure" | "on-failure:0" => Restart::OnFailure(u32::MAX),
        other => Restart::OnFailure(other.trim_start_matches("on-failure:").parse().map_err(|_| refuse(entry))?),
    }))
}

fn health(all: &Node) -> Read<Health> {
    let mut health = Health::default();
    each_key(all, |entry @ Entry { node, .. }| {
        match &*entry.key {
            "test" if !node.text().is_empty() => health.test = vec!["CMD-SHELL".to_owned(), text(node)?],
            "test" => health.test = texts(node)?,
            "interval" => health.interval_ms = duration_ms(node)?,
            "timeout" => health.timeout_ms = duration_ms(node)?,
            "start_period" => health.start_period_ms = duration_ms(node)?,
            "start_interval" => health.start_interval_ms = duration_ms(node)?,
            "retries" => health.retries = number(node)?,
            "disable" => {}
            _ => return Err(refuse(entry)),
        }
        Ok(())
    })?;
    if all.get("disable").map_or(Ok(false), flag)? {
        health.test = vec!["NONE".to_owned()];
    }
    match health.test.first().map(String::as_str) {
        None | Some("NONE" | "CMD" | "CMD-SHELL") => Ok(health),
        Some(_) => Err(wrong(all, "the list `test` must begin with CMD, CMD-SHELL or NONE")),
    }
}
