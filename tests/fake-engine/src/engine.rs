//! Implements [`Host`], [`Containers`], [`Commands`] and [`Reuse`], on an [`EngineState`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use longshore_engine::layers::DiskUsage;
use longshore_engine::{
    Adopted, BootTime, Cleaned, CommandSpec, Commands, ContainerName, ContainerSpec, Containers, Created, EngineError,
    EngineInfo, ExecMode, Extract, Extracted, Host, HostCache, Reset, Reuse, Running, SnapshotForm, StepFile,
    WorkerSetup,
};
use longshore_protocol::job::Resources;
use longshore_protocol::output::Offsets;
use longshore_protocol::reuse::ContainerUse;
use longshore_protocol::{EngineId, WorkerId};
use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::runtime::Handle;

use crate::container::{Container, Phase};
use crate::files::lock;
use crate::process::Process;
use crate::run::Run;
use crate::state::{Disk, EngineState, OnDuty, conflict, gone};

/// The fake host's CPU count. No test step asks for this many, unless it tests that limit.
const CPUS: u32 = 64;
const MEMORY_BYTES: u64 = 256 << 30;

/// See the [crate](crate). Clones are the same Engine, used by the same process.
#[derive(Clone, Debug)]
pub struct FakeEngine {
    state: Arc<Mutex<EngineState>>,
    /// The runtime that runs commands. `None` if the Engine was created outside a runtime. Each command then runs on
    /// the runtime that starts it.
    pub(crate) machine: Option<Handle>,
    /// Whether the process that uses this handle was killed.
    pub(crate) cut: Arc<AtomicBool>,
    /// The images that this handle's process has pulled but not yet recorded.
    pub(crate) pulled: Arc<Mutex<Vec<HostCache>>>,
}

impl Default for FakeEngine {
    fn default() -> Self {
        Self::new("fake")
    }
}

impl FakeEngine {
    /// An empty Engine with this id.
    pub fn new(id: impl Into<String>) -> Self {
        let state = EngineState { id: id.into(), ..EngineState::default() };
        Self {
            state: Arc::new(Mutex::new(state)),
            machine: Handle::try_current().ok(),
            cut: Arc::default(),
            pulled: Arc::default(),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, EngineState> {
        self.state.lock()
    }

    /// Counts a call, and applies the faults that a test has asked for.
    pub(crate) async fn enter(&self, operation: &'static str) -> Result<MutexGuard<'_, EngineState>, EngineError> {
        #[cfg(feature = "simulated")]
        if let Some(process) = longshore_protocol::process::simulated::current() {
            process.point().await;
        }
        if self.cut.load(Ordering::SeqCst) {
            std::future::pending::<()>().await;
        }
        let (gate, duration) = {
            let faults = &mut self.lock().faults;
            *faults.calls.entry(operation).or_default() += 1;
            (faults.holds.get(operation).cloned(), faults.durations.get(operation).copied())
        };
        if let Some(gate) = gate {
            gate.pass().await;
        }
        if let Some(duration) = duration {
            tokio::time::sleep(duration).await;
        }
        let mut state = self.lock();
        match state.faults.next_error(operation) {
            Some(fault) => Err(fault),
            None => Ok(state),
        }
    }

    /// A container's command, if it runs.
    pub(crate) fn running(&self, name: &ContainerName) -> Option<Arc<Run>> {
        self.lock().containers.get(name)?.running().cloned()
    }
}

impl longshore_engine::Engine for FakeEngine {}

impl Host for FakeEngine {
    fn proxies(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    async fn info(&self) -> Result<EngineInfo, EngineError> {
        let state = self.enter("info").await?;
        Ok(EngineInfo {
            id: EngineId::from(state.id.clone()),
            version: "fake".to_owned(),
            api_version: "1.41".to_owned(),
            storage_driver: "memory".to_owned(),
            data_root: "/".to_owned(),
            cpus: Some(CPUS),
            memory_bytes: Some(MEMORY_BYTES),
            gvisor_by_default: None,
            unenforced: Vec::new(),
        })
    }

    async fn begin(&self, duty: WorkerSetup) -> Result<(), EngineError> {
        let mut state = self.enter("begin").await?;
        state.made += 1;
        let worker = duty.worker.clone();
        let incarnation = state.made;
        self.watch_worker(&duty, incarnation);
        let way = match (&state.no_supervisors, duty.direct) {
            (Some(because), _) => ExecMode::Direct { because: because.clone() },
            (None, true) => ExecMode::Direct { because: "it was asked for".to_owned() },
            (None, false) => ExecMode::Supervised,
        };
        state.way.send_replace(Some(way));
        state.duties.insert(worker, OnDuty { duty, incarnation });
        Ok(())
    }

    async fn exec_mode(&self) -> Result<ExecMode, EngineError> {
        let mut way = self.enter("way").await?.way.subscribe();
        let way = way.wait_for(Option::is_some).await.ok().and_then(|way| way.clone());
        way.ok_or_else(|| EngineError::Unreachable { address: "fake".into(), reason: "it was dropped".into() })
    }

    async fn end(&self) {
        // The fake has nothing to release, and this method cannot return an error.
        drop(self.enter("end").await);
    }

    async fn mark(&self, worker: &WorkerId) -> Result<(), EngineError> {
        self.enter("mark").await?.marks.insert(worker.clone());
        Ok(())
    }

    async fn holds(&self, worker: &WorkerId) -> Result<bool, EngineError> {
        let state = self.enter("holds").await?;
        let snapshots = format!("longshore/{}:", worker.as_str().to_ascii_lowercase());
        Ok(state.marks.contains(worker)
            || state.containers.keys().any(|name| name.owner() == *worker)
            || state.tags.keys().any(|tag| tag.starts_with(&snapshots)))
    }

    async fn disk_usage(&self) -> Result<Option<DiskUsage>, EngineError> {
        let state = self.enter("disk_usage").await?;
        let Disk { total, used, per_snapshot } = state.disk;
        let used = total.min(used + per_snapshot * state.used.len() as u64);
        Ok(Some(DiskUsage { used, available: total - used, ..DiskUsage::default() }))
    }
}

impl Containers for FakeEngine {
    async fn create(&self, spec: &ContainerSpec) -> Result<Created, EngineError> {
        let mut state = self.enter("create").await?;
        if spec.command.argv.is_empty() {
            return Err(EngineError::CannotStart { reason: "an empty command".to_owned(), exit: None });
        }
        let no_image = || EngineError::NoImage { reference: spec.image.clone(), reason: "it is not here".to_owned() };
        let base = state.image(&spec.image).or_else(|| state.images.get(state.id_of(&spec.image)?));
        let base = base.ok_or_else(no_image)?.clone();
        if state.containers.contains_key(&spec.name) {
            return Err(EngineError::Exists { name: spec.name.to_string() });
        }
        let owner = spec.name.owner();
        let direct = state.no_supervisors.is_some() || state.duties.get(&owner).is_some_and(|on| on.duty.direct);
        let volumes = base.volumes.iter().map(|path| format!("/{path}")).collect();
        let container = Container::new(spec.clone(), base, direct, state.incarnation(&owner));
        for cache in &spec.shape.caches {
            state.caches.entry(HostCache::volume(&spec.tenant, &cache.key)).or_default();
        }
        let resettable = container.is_resettable.then_some(()).ok_or(ContainerUse::NoLayers);
        state.containers.insert(spec.name.clone(), container);
        Ok(Created { has_root: resettable.is_ok(), resettable, volumes })
    }

    async fn adopt(&self, name: &ContainerName, have: Offsets) -> Result<Adopted, EngineError> {
        let mut state = self.enter("adopt").await?;
        let fault = state.faults.next_error("exit");
        let incarnation = state.incarnation(&name.owner());
        let container = state.supervised(name, "adopt")?;
        let adopted = match &container.phase {
            Phase::Idle => Adopted::Idle,
            Phase::Command(run) if run.reaches_back_to(have) => {
                let attempt = run.attempt.clone();
                let ran = run.ran();
                Adopted::Command { attempt, ran, running: run.link(have, fault) }
            }
            Phase::Command(_) => {
                return Err(conflict("adopt", format!("the output of {name} is not here from {have:?} on")));
            }
            Phase::Unfit => return Err(conflict("adopt", format!("{name} is not fit for another command"))),
            Phase::Dead => return Err(gone(name)),
        };
        container.incarnation = incarnation;
        container.is_resettable = false;
        Ok(adopted)
    }

    async fn destroy(&self, container: &ContainerName) -> Result<(), EngineError> {
        drop(self.enter("destroy").await?);
        if let Some(run) = self.running(container) {
            run.kill.cancel();
            run.over().await;
        }
        let mut state = self.lock();
        state.containers.remove(container);
        let of_members = container.service("");
        for (name, mut member) in state.containers.extract_if(.., |name, _| name.as_str().starts_with(&of_members)) {
            member.die(gone(&name));
        }
        Ok(())
    }

    async fn containers(&self) -> Result<Vec<ContainerName>, EngineError> {
        let state = self.enter("containers").await?;
        // The names of a sandbox's services do not parse. They are removed with their main container.
        Ok(state.containers.keys().filter_map(|name| ContainerName::parse(name.as_str())).collect())
    }
}

impl Commands for FakeEngine {
    async fn connections(&self, _: &ContainerName) -> Result<longshore_engine::Connections, EngineError> {
        drop(self.enter("connections").await?);
        let listening = crate::network::listen().await;
        listening.map_err(|error| EngineError::CannotStart { reason: error.to_string(), exit: None })
    }

    async fn inject(
        &self,
        container: &ContainerName,
        _user: Option<&str>, // files have no owners here
        target: &str,
        mut tar: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<(), EngineError> {
        let files = {
            let mut state = self.enter("inject").await?;
            let found = state.container(container)?;
            if found.running().is_some() {
                return Err(conflict("inject", format!("a command runs in {container}")));
            }
            Arc::clone(&found.files)
        };
        let mut bytes = Vec::new();
        let read = tar.read_to_end(&mut bytes).await;
        read.map_err(|error| EngineError::Input { reason: error.to_string() })?;
        Ok(lock(&files).inject(target, &bytes)?)
    }

    async fn start(&self, name: &ContainerName, command: &CommandSpec) -> Result<Running, EngineError> {
        let mut state = self.enter("start").await?;
        let fault = state.faults.next_error("exit");
        let flags = state.flags.subscribe();
        let command = &CommandSpec { argv: state.faults.script.rewritten(&command.argv), ..command.clone() };
        let container = state.container(name)?;
        match container.phase {
            Phase::Idle => {}
            Phase::Dead => return Err(gone(name)),
            Phase::Command(_) | Phase::Unfit => {
                return Err(conflict("start", format!("{name} was started before, and not cleaned")));
            }
        }
        if command.lease.is_some_and(|lease| container.direct || lease.term_at() <= BootTime::now()) {
            return Err(conflict("start", format!("nobody could keep the lease of a command in {name}")));
        }
        let provided = &command.provided;
        if container.direct {
            provided.check_direct()?;
        }
        let command = if container.direct { container.spec.command.clone() } else { command.clone() };
        let run = Run::new(command.attempt.clone(), container.direct, command.lease, &provided.secrets);
        if provided.sandbox {
            container.sandbox = Some(self.run_sandbox(&run));
            container.phase = Phase::Command(Arc::clone(&run));
            return Ok(run.link(Offsets::default(), fault));
        }
        let process = Process::new(&command, container.direct, Arc::clone(&container.files), Arc::clone(&run), flags)?;
        state.provide(name, provided)?;
        state.container(name)?.phase = Phase::Command(Arc::clone(&run));
        drop(state);
        let running = run.link(Offsets::default(), fault);
        self.run_command(name, &command, &run, process);
        Ok(running)
    }

    async fn extend(&self, name: &ContainerName, dead_by: BootTime) -> Result<(), EngineError> {
        let mut state = self.enter("extend").await?;
        if let Phase::Command(run) = &state.supervised(name, "extend")?.phase {
            run.extend(dead_by);
        }
        Ok(())
    }

    async fn stop(&self, container: &ContainerName, grace: Duration) -> Result<(), EngineError> {
        drop(self.enter("stop").await?);
        let Some(run) = self.running(container) else { return Ok(()) };
        if !grace.is_zero() {
            run.term.send_replace(true);
            if tokio::time::timeout(grace, run.over()).await.is_ok() {
                return Ok(());
            }
        }
        run.kill.cancel();
        run.over().await;
        Ok(())
    }

    async fn extract(
        &self,
        name: &ContainerName,
        request: &Extract,
        tar: &mut (impl AsyncWrite + Send + Unpin),
    ) -> Result<Extracted, EngineError> {
        let (extracted, bytes) = self.enter("extract").await?.container(name)?.extract(request)?;
        tar.write_all(&bytes).await.and(tar.flush().await).map_err(|error| EngineError::output(&error))?;
        Ok(extracted)
    }

    async fn read_file(
        &self,
        name: &ContainerName,
        file: StepFile,
        bytes_max: usize,
    ) -> Result<Option<Vec<u8>>, EngineError> {
        let bytes = self.enter("read_file").await?.container(name)?.read(file);
        Ok((bytes.len() <= bytes_max).then_some(bytes))
    }
}

impl Reuse for FakeEngine {
    fn may_give_roots(&self) -> bool {
        true
    }

    async fn clean(&self, name: &ContainerName) -> Result<Cleaned, EngineError> {
        let mut state = self.enter("clean").await?;
        let fault = state.faults.unfit.pop_front();
        let container = state.supervised(name, "clean")?;
        if container.running().is_some() {
            return Err(conflict("clean", format!("a command runs in {name}")));
        }
        container.clean();
        let filled = container.filled_volume().map(|path| format!("its image has files in the VOLUME /{path}"));
        let sealed = container.sealed.as_ref().map(|_| "a snapshot has taken its files".to_owned());
        if let Some(because) = fault.or(filled).or(sealed) {
            container.phase = Phase::Unfit;
            return Ok(Cleaned::Unfit { because });
        }
        container.phase = Phase::Idle;
        Ok(Cleaned::Ready)
    }

    async fn reset(&self, name: &ContainerName) -> Result<Reset, EngineError> {
        let mut state = self.enter("reset").await?;
        let container = state.supervised(name, "reset")?;
        if container.running().is_some() {
            return Err(conflict("reset", format!("a command runs in {name}")));
        }
        Ok(container.reset())
    }

    async fn switch(
        &self,
        name: &ContainerName,
        image: &str,
        _: SnapshotForm,
        _: Option<&str>,
    ) -> Result<bool, EngineError> {
        let mut state = self.enter("switch").await?;
        let image = state.image(image).cloned();
        let container = state.supervised(name, "switch")?;
        let Some(image) = image.filter(|it| it.layers.first() == container.base.layers.first()) else {
            return Ok(false);
        };
        *container = Container::new(container.spec.clone(), image, false, container.incarnation);
        Ok(true)
    }

    async fn base_for_switch(&self, image: &str) -> Result<Option<String>, EngineError> {
        let state = self.enter("base_for_switch").await?;
        let lowest = state.image(image).and_then(|image| image.layers.get(..1));
        Ok(state.images.iter().find(|(_, other)| Some(&other.layers[..]) == lowest).map(|(id, _)| id.clone()))
    }

    async fn ping(&self, name: &ContainerName) -> Result<(), EngineError> {
        self.enter("ping").await?.supervised(name, "ping").map(drop)
    }

    async fn set_limits(&self, name: &ContainerName, resources: &Resources) -> Result<(), EngineError> {
        let mut state = self.enter("fit").await?;
        let container = state.supervised(name, "fit")?;
        container.spec.resources = *resources;
        container.show_limits();
        Ok(())
    }

    /// A fake container has its own copy of all files.
    async fn lost_layer(&self, _: &ContainerName) -> Option<String> {
        None
    }
}
