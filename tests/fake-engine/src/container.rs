//! A container: its files, and what it is doing.

use std::collections::BTreeMap;
use std::sync::Arc;

use longshore_engine::{Committed, ContainerSpec, EngineError, Provided, Reset};
use longshore_protocol::reuse::ContainerUse;
use parking_lot::{Mutex, MutexGuard};

use crate::files::{Files, Node, lock};
use crate::image::Image;
use crate::run::Run;
use crate::sandboxes::Sandbox;
use crate::services::RunningService;

/// Paths that are private to each container. A commit leaves them out, so the image's files at these paths never
/// change.
const OWN_PATHS: [&str; 5] = ["dev", "etc/hosts", "etc/hostname", "etc/resolv.conf", "sys"];

#[derive(Debug)]
pub(crate) struct Container {
    /// The container's specification. The limits in it are kept up to date.
    pub(crate) spec: ContainerSpec,
    pub(crate) base: Image,
    pub(crate) files: Arc<Mutex<Files>>,
    /// The files before the first command. [`Container::clean`] restores the paths in `OWN_PATHS` from them.
    at_start: Files,
    /// Whether [`Container::reset`] works. It does not after an adoption.
    pub(crate) is_resettable: bool,
    /// Set from the container's snapshot until it gets other files.
    pub(crate) sealed: Option<Committed>,
    pub(crate) direct: bool,
    pub(crate) phase: Phase,
    /// The incarnation of its worker that created or adopted it.
    pub(crate) incarnation: u64,
    /// The secrets and caches that the running command was given.
    pub(crate) provided: Provided,
    /// Set if the running command is a sandbox.
    pub(crate) sandbox: Option<Arc<Sandbox>>,
    pub(crate) services: BTreeMap<String, RunningService>,
    /// The mount points of the container's caches and in-memory directories.
    mounts: Vec<String>,
}

#[derive(Debug)]
pub(crate) enum Phase {
    /// No command has started since the container was created or last cleaned.
    Idle,
    /// A command was started, and may have ended.
    Command(Arc<Run>),
    /// The container could not be cleaned. It still has its files.
    Unfit,
    /// The container's supervisor has ended.
    Dead,
}

impl Container {
    pub(crate) fn new(spec: ContainerSpec, base: Image, direct: bool, incarnation: u64) -> Self {
        let mut files = base.files.clone();
        let mounts = spec.shape.caches.iter().map(|cache| &cache.path).chain(spec.shape.tmpfs.keys());
        let mounts: Vec<_> = mounts.map(|path| Files::resolve("", path)).collect();
        for mount in &mounts {
            files.remove(mount);
        }
        let volumes = base.volumes.iter().chain(&mounts).map(String::as_str);
        for dir in ["dev/shm", "dev/mqueue", "etc"].into_iter().chain(volumes) {
            files.make_dirs(dir);
        }
        let hosts = ["localhost"].into_iter().chain(spec.hosts.iter().map(String::as_str));
        let hosts: String = hosts.flat_map(|name| ["127.0.0.1\t", name, "\n"]).collect();
        for (path, content) in [("etc/hosts", hosts.as_str()), ("etc/hostname", "fake\n"), ("etc/resolv.conf", "")] {
            files.put(path.to_owned(), Node::File(content.to_owned().into()));
        }
        let at_start = files.clone();
        let files = Arc::new(Mutex::new(files));
        let container = Self {
            is_resettable: spec.wants_root && !direct,
            spec,
            base,
            files,
            at_start,
            sealed: None,
            direct,
            phase: Phase::Idle,
            incarnation,
            provided: Provided::default(),
            sandbox: None,
            services: BTreeMap::new(),
            mounts,
        };
        container.show_limits();
        container
    }

    /// Writes the container's limits to the files in which a real kernel would show them.
    pub(crate) fn show_limits(&self) {
        let text = |limit: Option<String>| Node::File((limit.unwrap_or_else(|| "max".to_owned()) + "\n").into());
        let resources = &self.spec.resources;
        let mut files = self.files();
        files.make_dirs("sys/fs/cgroup");
        files.put("sys/fs/cgroup/memory.max".to_owned(), text(resources.memory_bytes.map(|bytes| bytes.to_string())));
        files.put("sys/fs/cgroup/pids.max".to_owned(), text(Some(resources.pids.unwrap_or(4 << 20).to_string())));
    }

    pub(crate) fn files(&self) -> MutexGuard<'_, Files> {
        lock(&self.files)
    }

    /// The files that a commit keeps.
    pub(crate) fn handed_on(&self) -> Files {
        let mut files = self.files().clone();
        for path in self.own_paths() {
            files.restore(path, &self.base.files);
        }
        files
    }

    /// Restores the container's own paths.
    pub(crate) fn clean(&self) {
        let mut files = self.files();
        for path in self.own_paths().filter(|path| *path != "sys") {
            files.restore(path, &self.at_start);
        }
    }

    /// Notes that a snapshot has taken the files. Returns whether the container can go on with others.
    pub(crate) fn seal(&mut self, committed: &Committed) -> bool {
        self.sealed = Some(committed.clone());
        let goes_on = self.is_resettable && !matches!(self.phase, Phase::Dead);
        if goes_on {
            self.phase = Phase::Unfit;
        }
        goes_on
    }

    /// Gives the container the files that it was created with.
    pub(crate) fn reset(&mut self) -> Reset {
        self.phase = Phase::Unfit;
        if !self.is_resettable || self.filled_volume().is_some() {
            let because = "it has no root of its own, or a volume had files".to_owned();
            return Reset::Unfit { why: ContainerUse::ResetFailed, because };
        }
        self.files().clone_from(&self.at_start);
        self.show_limits();
        if self.sealed.is_none() {
            self.phase = Phase::Idle;
        }
        Reset::Ready
    }

    fn own_paths(&self) -> impl Iterator<Item = &str> {
        OWN_PATHS.into_iter().chain(self.base.volumes.iter().chain(&self.mounts).map(String::as_str))
    }

    /// Returns a declared VOLUME in which the image has files, if any. A new container would get fresh copies of those
    /// files, so this container cannot be cleaned for reuse.
    pub(crate) fn filled_volume(&self) -> Option<&str> {
        let filled =
            |path: &&String| !self.mounts.contains(path) && self.base.files.below(path.as_str()).next().is_some();
        self.base.volumes.iter().find(filled).map(String::as_str)
    }

    /// The container's command, if it is running.
    pub(crate) fn running(&self) -> Option<&Arc<Run>> {
        match &self.phase {
            Phase::Command(run) if !run.is_over() => Some(run),
            _ => None,
        }
    }

    /// Ends the container for good.
    pub(crate) fn die(&mut self, because: EngineError) {
        if let Phase::Command(run) = std::mem::replace(&mut self.phase, Phase::Dead) {
            run.end(Err(because));
            run.kill.cancel();
        }
    }
}
