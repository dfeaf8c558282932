//! Implements [`Sandboxes`], with a fake supervisor.
//!
//! The supervisor keeps a sandbox's time here, and [serves](serve) calls about [`processes`] and [`files`]. A test can
//! [`script`] any other answer. A paused sandbox refuses calls, but its processes keep running. Containers cannot reach
//! each other, and shared volumes stay empty.

mod files;
mod processes;
pub(crate) mod script;
mod serve;

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use longshore_engine::{Calls, Committed, ContainerName, EngineError, Exit, ExitStatus, Hit, Sandboxes};
use longshore_protocol::SnapshotId;
use longshore_protocol::process::watch;
use longshore_supervisor::calls::{Program, Settings, Start, UNCLAIMED_MS};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::engine::FakeEngine;
use crate::process::KILL;
use crate::run::{EndOnDrop, Run};

/// The buffer size of a simulated socket.
const BUFFER_BYTES: usize = 64 * 1024;

#[derive(Debug)]
pub(crate) struct Sandbox {
    /// The container's command.
    own: Arc<Run>,
    /// When the sandbox times out, and whether it then pauses instead of ending. `None` while it is paused.
    life: watch::Sender<Option<(Instant, bool)>>,
    /// The defaults for the sandbox's commands.
    settings: Mutex<Settings>,
    /// The exit code that a call has asked for.
    exit: watch::Sender<Option<u8>>,
    /// A process's id is its index.
    processes: Mutex<Vec<(Start, Arc<Run>)>>,
}

impl Sandboxes for FakeEngine {
    async fn calls(&self, container: &ContainerName) -> Result<Calls, EngineError> {
        self.enter("calls").await?.supervised(container, "calls")?;
        let connect = async |(engine, name): (Self, ContainerName)| {
            let found = engine.lock().containers.get(&name).and_then(|container| container.sandbox.clone());
            let Some(sandbox) = found.filter(|it| !it.own.is_over()) else { return std::future::pending().await };
            let (near, far) = tokio::io::duplex(BUFFER_BYTES);
            let serving = engine.clone();
            let container = name.clone();
            engine.machine().spawn(async move {
                tokio::select! {
                    biased;
                    () = sandbox.own.over() => {}
                    _ = serving.serve(&container, &sandbox, far) => {}
                }
            });
            Some((Ok(Box::new(near) as _), (engine, name)))
        };
        Ok(stream::unfold((self.clone(), container.clone()), connect).boxed())
    }

    async fn program(&self, container: &ContainerName) -> Result<Program, EngineError> {
        let mut state = self.enter("program").await?;
        let played = state.played.clone();
        let container = state.supervised(container, "program")?;
        if let Some(played) = played {
            return Ok(played.describe(&container.spec.image));
        }
        let of_image = container.base.entrypoint();
        let if_set = |words: Vec<String>| Some(words).filter(|words| !words.is_empty());
        let entrypoint = if_set(of_image.program);
        Ok(Program { entrypoint, command: if_set(of_image.default_arguments), ..Program::default() })
    }

    async fn attach(&self, _: &ContainerName, _: &ContainerName, _: std::net::Ipv4Addr) -> Result<(), EngineError> {
        self.enter("attach").await.map(drop)
    }

    async fn fill_volume(
        &self,
        _: &ContainerName,
        _: usize,
        mut tar: impl tokio::io::AsyncRead + Send + Unpin,
    ) -> Result<(), EngineError> {
        drop(self.enter("fill_volume").await?);
        let read = tokio::io::copy(&mut tar, &mut tokio::io::sink()).await;
        read.map(drop).map_err(|error| EngineError::Input { reason: error.to_string() })
    }

    async fn seed_volume(&self, sandbox: &ContainerName, volume: usize, _: &str, _: &str) -> Result<(), EngineError> {
        self.fill_volume(sandbox, volume, tokio::io::empty()).await
    }

    async fn commit_held(&self, container: &ContainerName, snapshot: &SnapshotId) -> Result<Committed, EngineError> {
        self.enter("commit").await?.commit(container, snapshot)
    }
}

impl FakeEngine {
    /// Runs a sandbox's timer on the Engine's runtime, so that it keeps running if the worker dies.
    pub(crate) fn run_sandbox(&self, own: &Arc<Run>) -> Arc<Sandbox> {
        let life = watch::Sender::new(Some((Instant::now() + Duration::from_millis(UNCLAIMED_MS), false)));
        let sandbox = Arc::new(Sandbox {
            own: Arc::clone(own),
            life,
            settings: Mutex::default(),
            exit: watch::Sender::new(None),
            processes: Mutex::default(),
        });
        let ends = EndOnDrop(Arc::clone(own));
        let kept = Arc::clone(&sandbox);
        self.machine().spawn(async move {
            let own = &ends.0;
            let mut term = ends.0.term.subscribe();
            let mut exit = kept.exit.subscribe();
            let status = tokio::select! {
                biased;
                () = own.kill.cancelled() => ExitStatus::Signal(KILL),
                () = async { drop(term.wait_for(|term| *term).await) } => ExitStatus::Signal(KILL),
                Some(code) = async { *exit.wait_for(Option::is_some).await.ok()? } => ExitStatus::Code(code),
                () = kept.time_is_over() => ExitStatus::Code(0),
            };
            kept.processes.lock().iter().for_each(|(_, run)| run.kill.cancel());
            let ran = Some(own.ran());
            let hit = Hit::default();
            own.end(Ok(Exit {
                status,
                oom_killed: false,
                ran,
                usage: None,
                out_of_lease: false,
                wrote_summary: false,
                hit,
            }));
        });
        sandbox
    }
}

impl Sandbox {
    async fn time_is_over(&self) {
        let mut changes = self.life.subscribe();
        loop {
            let life = *changes.borrow_and_update();
            match life {
                Some((until, _)) if timeout_at(until, changes.changed()).await.is_ok() => {}
                Some((_, true)) => drop(self.life.send_replace(None)),
                Some((_, false)) => return,
                None => drop(changes.changed().await),
            }
        }
    }
}
