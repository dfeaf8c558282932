//! Starts, finds and follows the processes of a sandbox.

use std::io;
use std::sync::Arc;

use longshore_engine::{CommandSpec, ContainerName, ExitStatus};
use longshore_protocol::output::Stream;
use longshore_supervisor::calls::{Cause, Ended, Failure, Kind, Listed, Reply, Start, Which};
use longshore_supervisor::wire::Status;
use tokio::io::DuplexStream;

use super::Sandbox;
use super::serve::{send, send_bytes};
use crate::engine::FakeEngine;
use crate::machine::run_to_end;
use crate::process::{KILL, Process};
use crate::run::{EndOnDrop, Run};

/// A process with its id, or why there is none.
type Found = Result<(u32, Arc<Run>), Failure>;

impl FakeEngine {
    pub(super) fn start_once(&self, name: &ContainerName, sandbox: &Sandbox, start: Start) -> Found {
        let key = Which::Key(start.key);
        if sandbox.find(&key).is_err() {
            let settings = sandbox.settings.lock().clone();
            let mut state = self.lock();
            let flags = state.flags.subscribe();
            let argv = state.faults.script.rewritten(&start.argv);
            let run = Run::new(String::new(), false, None, &[]);
            let process = state.container(name).and_then(|container| {
                let mut command = CommandSpec { argv, ..container.spec.command.clone() };
                command.env.extend(settings.env.into_iter().chain(start.env.clone()));
                command.workdir = start.workdir.clone().or(settings.workdir).or(command.workdir);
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
    pub(super) fn find(&self, which: &Which) -> Found {
        let processes = self.processes.lock();
        let is_meant = |(pid, (start, _)): &(u32, &(Start, Arc<Run>))| match which {
            Which::Key(key) => start.key == *key,
            Which::Pid(wanted) => pid == wanted,
            Which::Tag(tag) => start.tag.as_ref() == Some(tag),
        };
        let found = (0..).zip(processes.iter()).filter(is_meant).last();
        found.map(|(pid, (_, run))| (pid, Arc::clone(run))).ok_or_else(|| Cause::NotFound.because("no such process"))
    }

    pub(super) fn running_processes(&self) -> Vec<Listed> {
        let processes = self.processes.lock();
        let running = (0..).zip(processes.iter()).filter(|(_, (_, run))| !run.is_over());
        running.map(|(pid, (start, _))| Listed { pid, start: start.clone() }).collect()
    }

    /// Every signal but KILL acts as TERM.
    pub(super) fn signal(&self, which: &Which, signal: u8) -> Result<(), Failure> {
        let (_, run) = self.find(which)?;
        if signal == KILL {
            run.kill.cancel();
        } else {
            run.term.send_replace(true);
        }
        Ok(())
    }
}

/// Sends a process's output from the offset `at` on, and then how it has ended.
pub(super) async fn follow(caller: &mut DuplexStream, process: Found, mut at: u64) -> io::Result<()> {
    let (pid, run) = match process {
        Ok(process) => process,
        Err(failure) => return send(caller, &Reply::Failed(failure)).await,
    };
    send(caller, &Reply::Started { pid, has_terminal: false }).await?;
    while let Some((stream, bytes)) = run.output_from(at).await {
        send_bytes(caller, if stream == Stream::Stdout { Kind::Data } else { Kind::Stderr }, &bytes).await?;
        at += bytes.len() as u64;
    }
    let status = match run.exit().map(|exit| exit.status) {
        Some(ExitStatus::Code(code)) => Status::Code(code),
        Some(ExitStatus::Signal(signal)) => Status::Signal(signal),
        None => Status::Signal(KILL),
    };
    let out_of_memory = run.exit().is_some_and(|exit| exit.oom_killed);
    let ended = Ended { status, timed_out: false, out_of_memory, host_lacked_memory: false, memory_limit: None };
    send(caller, &Reply::Ended(ended)).await
}
