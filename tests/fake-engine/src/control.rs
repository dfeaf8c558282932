//! Controls that only the fake Engine has. Tests use them to inject faults and inspect its state.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use longshore_engine::layers::Login;
use longshore_engine::{ContainerName, EngineError};
use longshore_protocol::job::Resources;

use crate::container::{Container, Phase};
use crate::engine::FakeEngine;
use crate::faults::Gate;
use crate::files::{Files, Node};
use crate::image::Image;
use crate::state::{Disk, EngineState, gone};

/// Makes the calls of one method wait until this is dropped.
#[derive(Debug)]
pub struct Hold {
    engine: FakeEngine,
    operation: &'static str,
    gate: Gate,
}

impl Hold {
    /// Waits until a call has come.
    pub async fn reached(&self) {
        let _ = self.gate.arrived.subscribe().wait_for(|arrived| *arrived > 0).await;
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.engine.lock().faults.holds.remove(self.operation);
        self.gate.open.send_replace(true);
    }
}

impl FakeEngine {
    /// The same Engine, used by another process.
    #[must_use]
    pub fn another(&self) -> Self {
        let mut another = self.clone();
        another.cut = Arc::default();
        another.pulled = Arc::default();
        another
    }

    /// Simulates killing the process that uses this handle. Calls through this handle or its clones no longer have an
    /// effect or return. Shutting down the runtime is not enough, because tasks that are waiting for one of its threads
    /// would see a failure and still act on it.
    pub fn cut(&self) {
        self.cut.store(true, Ordering::SeqCst);
    }

    /// The next call of this method (by its name in [`Engine`](longshore_engine::Engine)) fails with this
    /// error, and changes nothing. Several errors for one method come in order. `exit` stands for the next answer of a
    /// [`Running::exit`](longshore_engine::Running::exit).
    pub fn fail_next(&self, operation: &'static str, error: EngineError) {
        self.lock().faults.errors.entry(operation).or_default().push_back(error);
    }

    /// The next [`clean`](longshore_engine::Reuse::clean) makes the container unfit for reuse.
    pub fn unfit_next(&self, because: impl Into<String>) {
        self.lock().faults.unfit.push_back(because.into());
    }

    /// From now on calls of this method wait until the returned value is dropped.
    #[must_use]
    pub fn hold(&self, operation: &'static str) -> Hold {
        let gate = Gate::default();
        self.lock().faults.holds.insert(operation, gate.clone());
        Hold { engine: self.clone(), operation, gate }
    }

    /// Cancels all faults that were asked for.
    pub fn heal(&self) {
        let faults = &mut self.lock().faults;
        faults.errors.clear();
        faults.unfit.clear();
        faults.damaged_reads = 0;
    }

    /// From now on each call of this method takes this long, in tokio's time.
    pub fn takes(&self, operation: &'static str, duration: Duration) {
        self.lock().faults.durations.insert(operation, duration);
    }

    /// How often this method was called.
    pub fn calls(&self, operation: &str) -> u64 {
        self.lock().faults.calls.get(operation).copied().unwrap_or(0)
    }

    /// Simulates a crash of a Docker daemon without `live-restore`. All commands and supervisors end, and every exit is
    /// reported as [`EngineError::Unreachable`]. The containers remain, and the Engine responds again at once.
    pub fn crash(&self) {
        let mut state = self.lock();
        let state = &mut *state;
        state.watches.clear();
        for container in state.containers.values_mut() {
            if container.running().is_some() || !container.direct {
                let died = EngineError::Unreachable { address: "fake".into(), reason: "the Engine died".into() };
                container.die(died);
            }
        }
    }

    /// Changes the Engine's id, as an upgrade of Docker does.
    pub fn rename(&self, id: impl Into<String>) {
        self.lock().id = id.into();
    }

    /// Kills a container from outside, whether it is in use or being kept for a later step.
    pub fn kill(&self, name: &ContainerName) {
        if let Some(container) = self.lock().containers.get_mut(name) {
            container.die(gone(name));
        }
    }

    /// Waits until a container's command has ended.
    pub async fn ended(&self, name: &ContainerName) {
        let run = self.running(name);
        if let Some(run) = run {
            run.over().await;
        }
    }

    /// Pretends that this much time has passed for a container's command, whether it is running or has ended.
    pub fn pass(&self, name: &ContainerName, time: Duration) {
        if let Some(Phase::Command(run)) = self.lock().containers.get(name).map(|container| &container.phase) {
            run.skip(time);
        }
    }

    /// Sets a flag. Commands that are waiting for it with `await` continue, and later ones do not block.
    pub fn raise(&self, flag: &str) {
        let flags = self.lock().flags.clone();
        flags.send_modify(|flags| {
            flags.insert(flag.to_owned());
        });
    }

    /// From now on supervisors do not work here.
    pub fn refuse_supervisors(&self, because: impl Into<String>) {
        self.lock().no_supervisors = Some(because.into());
    }

    /// The next [`read_layers`](longshore_engine::layers::Layers::read_layers) gives damaged layers.
    pub fn damage_next_read(&self) {
        self.lock().faults.damaged_reads += 1;
    }

    /// From now on the disk has `total` bytes. Of these, `used` are in use, and `per_snapshot` more for each snapshot.
    /// Only the reported usage changes: no call fails because of it.
    pub fn set_disk(&self, total: u64, used: u64, per_snapshot: u64) {
        self.lock().disk = Disk { total, used, per_snapshot };
    }

    /// Logs in to every registry, as `docker login` does for one.
    pub fn log_in(&self, login: Login) {
        self.lock().login = Some(login);
    }

    /// How many images were pulled.
    pub fn pulls(&self) -> u64 {
        self.lock().pulls
    }

    /// The devices that a container was created with.
    pub fn devices(&self, name: &ContainerName) -> Option<Vec<String>> {
        self.lock().containers.get(name).map(|container| container.spec.command.provided.devices.clone())
    }

    /// The limits of a container, if it exists.
    pub fn limits(&self, name: &ContainerName) -> Option<Resources> {
        self.lock().containers.get(name).map(|container| container.spec.resources)
    }

    /// Whether a command or a supervisor runs in a container.
    pub fn is_alive(&self, name: &ContainerName) -> bool {
        let state = self.lock();
        let alive = |container: &Container| match container.phase {
            Phase::Dead => false,
            _ => !container.direct || container.running().is_some(),
        };
        state.containers.get(name).is_some_and(alive)
    }

    /// The attempts of all running commands.
    pub fn commands(&self) -> Vec<String> {
        let state = self.lock();
        state.containers.values().filter_map(|container| Some(container.running()?.attempt.clone())).collect()
    }

    /// Adds an image with these files (path and content) and declared VOLUMEs. It need not be pulled.
    pub fn add_image(&self, reference: &str, files: &[(&str, &str)], volumes: &[&str]) {
        let mut state = self.lock();
        let mut all = EngineState::root_files();
        for (path, content) in files {
            let path = Files::resolve("", path);
            all.make_dirs(path.rsplit_once('/').map_or("", |(parent, _)| parent));
            all.put(path, Node::File(content.to_string().into()));
        }
        let volumes = volumes.iter().map(|path| Files::resolve("", path)).collect();
        state.add_image(reference.to_owned(), Image::base(reference, all, volumes));
    }
}
