//! Implements [`Sandboxes`], with a fake supervisor that handles calls about timeouts and processes.
//!
//! A paused sandbox refuses calls, but its processes keep running. File operations succeed and do nothing. Ports and
//! process input are not implemented.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use longshore_engine::{
    Calls, CommandSpec, Committed, ContainerName, EngineError, Exit, ExitStatus, Hit, Sandboxes, read_frame,
};
use longshore_protocol::SnapshotId;
use longshore_protocol::output::Stream;
use longshore_protocol::process::watch;
use longshore_supervisor::calls::{self, Call, Cause, Ended, Failure, Kind, Reply, Start, UNCLAIMED_MS, Which};
use longshore_supervisor::wire::Status;
use parking_lot::Mutex;
use tokio::io::{AsyncWriteExt as _, DuplexStream};
use tokio::time::{Instant, timeout_at};

use crate::engine::FakeEngine;
use crate::machine::run_to_end;
use crate::process::{KILL, Process};
use crate::run::{EndOnDrop, Run};

/// The buffer size of a simulated socket.
const BUFFER_BYTES: usize = 64 * 1024;

#[derive(Debug)]
pub(crate) struct Sandbox {
    /// The container's command.
    own: Arc<Run>,
    /// When the sandbox times out, and whether it then pauses instead of ending. `None` while it is paused.
    life: watch::Sender<Option<(Instant, bool)>>,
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

    async fn program(&self, container: &ContainerName) -> Result<calls::Program, EngineError> {
        self.enter("program").await?.supervised(container, "program").map(|_| calls::Program::default())
    }

    async fn attach(&self, _: &ContainerName, _: &ContainerName, _: std::net::Ipv4Addr) -> Result<(), EngineError> {
        Err(EngineError::CannotStart { reason: "the fake Engine has no networks".to_owned(), exit: None })
    }

    async fn fill_volume(
        &self,
        _: &ContainerName,
        _: usize,
        _: impl tokio::io::AsyncRead + Send,
    ) -> Result<(), EngineError> {
        Err(EngineError::CannotStart { reason: "the fake Engine has no shared volumes".to_owned(), exit: None })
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
        let sandbox = Arc::new(Sandbox { own: Arc::clone(own), life, processes: Mutex::default() });
        let ends = EndOnDrop(Arc::clone(own));
        let kept = Arc::clone(&sandbox);
        self.machine().spawn(async move {
            let own = &ends.0;
            let mut term = ends.0.term.subscribe();
            let status = tokio::select! {
                biased;
                () = own.kill.cancelled() => ExitStatus::Signal(KILL),
                () = async { drop(term.wait_for(|term| *term).await) } => ExitStatus::Signal(KILL),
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

    async fn serve(&self, name: &ContainerName, sandbox: &Sandbox, mut caller: DuplexStream) -> std::io::Result<()> {
        let call = serde_json::from_slice(&read_frame(&mut caller).await?.1)?;
        let is_paused = sandbox.life.borrow().is_none();
        let followed = match call {
            Call::Live { for_ms, pauses, .. } => {
                sandbox.life.send_replace(Some((Instant::now() + Duration::from_millis(for_ms), pauses)));
                return send(&mut caller, &Reply::Done).await;
            }
            Call::Pause => {
                sandbox.life.send_replace(None);
                return send(&mut caller, &Reply::Done).await;
            }
            Call::Hold => {
                send(&mut caller, &Reply::Done).await?;
                return read_frame(&mut caller).await.map(drop);
            }
            _ if is_paused => Err(Cause::Paused.because("the sandbox is paused")),
            Call::Ping | Call::File(..) => return send(&mut caller, &Reply::Done).await,
            Call::Start(start) => {
                let started = self.start_once(name, sandbox, start);
                // This call lets a test inject a fault after the process has started but before the response is sent.
                drop(self.enter("started").await);
                started.map(|process| (process, 0))
            }
            Call::Attach { process, from } => sandbox.find(&process).map(|process| (process, from)),
            _ => Err(Cause::Invalid.because("the fake Engine does not serve this call")),
        };
        match followed {
            Ok(((pid, run), from)) => follow(&mut caller, pid, run, from).await,
            Err(failure) => send(&mut caller, &Reply::Failed(failure)).await,
        }
    }

    fn start_once(&self, name: &ContainerName, sandbox: &Sandbox, start: Start) -> Result<(u32, Arc<Run>), Failure> {
        let key = Which::Key(start.key);
        if sandbox.find(&key).is_err() {
            let mut state = self.lock();
            let flags = state.flags.subscribe();
            let run = Run::new(String::new(), false, None, &[]);
            let process = state.container(name).and_then(|container| {
                let command = CommandSpec { argv: start.argv.clone(), ..container.spec.command.clone() };
                Process::new(&command, false, Arc::clone(&container.files), Arc::clone(&run), flags)
            });
            let process = process.map_err(|error| Cause::Invalid.because(error.to_string()))?;
            let ends = EndOnDrop(Arc::clone(&run));
            sandbox.processes.lock().push((start, run));
            self.machine().spawn(async move {
                let ends = ends;
                run_to_end(&ends.0, process).await;
            });
        }
        sandbox.find(&key)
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

    fn find(&self, which: &Which) -> Result<(u32, Arc<Run>), Failure> {
        let processes = self.processes.lock();
        let is_meant = |(pid, (start, _)): &(u32, &(Start, Arc<Run>))| match which {
            Which::Key(key) => start.key == *key,
            Which::Pid(wanted) => pid == wanted,
            Which::Tag(tag) => start.tag.as_ref() == Some(tag),
        };
        let found = (0..).zip(processes.iter()).filter(is_meant).last();
        found.map(|(pid, (_, run))| (pid, Arc::clone(run))).ok_or_else(|| Cause::NotFound.because("no such process"))
    }
}

async fn follow(caller: &mut DuplexStream, pid: u32, run: Arc<Run>, mut at: u64) -> std::io::Result<()> {
    send(caller, &Reply::Started { pid, has_terminal: false }).await?;
    while let Some((stream, bytes)) = run.output_from(at).await {
        let mut frame = Vec::new();
        calls::frame(if stream == Stream::Stdout { Kind::Data } else { Kind::Stderr }, &bytes, &mut frame);
        caller.write_all(&frame).await?;
        at += bytes.len() as u64;
    }
    let status = match run.exit().map(|exit| exit.status) {
        Some(ExitStatus::Code(code)) => Status::Code(code),
        Some(ExitStatus::Signal(signal)) => Status::Signal(signal),
        None => Status::Signal(KILL),
    };
    send(
        caller,
        &Reply::Ended(Ended {
            status,
            timed_out: false,
            out_of_memory: false,
            host_lacked_memory: false,
            memory_limit: None,
        }),
    )
    .await
}

async fn send(caller: &mut DuplexStream, reply: &Reply) -> std::io::Result<()> {
    let mut frame = Vec::new();
    calls::message(reply, &mut frame);
    caller.write_all(&frame).await
}
