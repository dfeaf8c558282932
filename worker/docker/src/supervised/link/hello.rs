//! The start of a connection. The supervisor sends its hello first, and this module compares the reported state with
//! what the worker knows.

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::{Adopted, EngineError};
use longshore_protocol::output::Offsets;
use longshore_supervisor::wire::{self, CommandState, ToSupervisor, VERSION, WorkerHello};

use super::command::Command;
use super::handle::Opening;
use super::task::Task;

impl Task {
    pub(super) fn greet(&mut self, hello: wire::SupervisorHello) -> Result<(), EngineError> {
        if hello.version != VERSION {
            let reason = format!("its supervisor has version {} of the protocol, not {VERSION}", hello.version);
            return Err(self.broken(&reason));
        }
        if let Some(connection) = &mut self.connection {
            connection.greeted = true;
        }
        self.provides = hello.provides;
        self.guards = hello.guards;
        self.sandboxes = hello.sandboxes;
        self.opens = hello.opens;
        let orphan_ms = u64::try_from(self.identity.orphan.as_millis()).unwrap_or(u64::MAX);
        self.send(&ToSupervisor::Hello(WorkerHello { version: VERSION, orphan_ms }));
        match self.opening.take() {
            Some(Opening::New(answer)) => drop(answer.send(Ok(()))),
            Some(Opening::Adopt(have, answer)) => {
                let adopted = self.adopt(hello.state, hello.clean, have);
                let _ = answer.send(adopted);
            }
            None => self.resume(hello.state),
        }
        Ok(())
    }

    fn adopt(&mut self, state: CommandState, clean: bool, have: Offsets) -> Result<Adopted, EngineError> {
        let (progress, exit) = match state {
            CommandState::Idle | CommandState::CannotStart(_) if clean => return Ok(Adopted::Idle),
            CommandState::Idle | CommandState::CannotStart(_) => {
                return Err(self.broken("its clean-up did not finish"));
            }
            CommandState::Running(progress) => (progress, None),
            CommandState::Ended(ended) => (ended.progress, Some(ended.exit)),
        };
        if progress.from.stdout > have.stdout || progress.from.stderr > have.stderr {
            return Err(self.broken("a part of its output was acknowledged, but is not on the worker's disk"));
        }
        let (mut command, running) = Command::new(&progress.id, have);
        if let Some(exit) = exit {
            command.will_end(exit);
        }
        self.command = Some(command);
        Ok(Adopted::Command { attempt: progress.id, ran: Duration::from_millis(progress.ran_ms), running })
    }

    /// After a reconnect, resends the requests that the supervisor has missed.
    fn resume(&mut self, state: CommandState) {
        let id_of_command = self.command.as_ref().map(|command| Arc::clone(&command.id));
        let is_of_command = |id: &str| id_of_command.as_deref() == Some(id);
        match state {
            CommandState::Running(progress) if is_of_command(&progress.id) => self.started(&progress.id),
            CommandState::Ended(ended) if is_of_command(&ended.progress.id) => {
                self.started(&ended.progress.id);
                if let Some(command) = &mut self.command {
                    command.will_end(ended.exit);
                }
            }
            CommandState::CannotStart(cannot) if is_of_command(&cannot.id) => self.cannot_start(cannot),
            _ => match self.command.as_ref().map(|command| command.starting.as_ref().map(|new| new.run.clone())) {
                Some(Some(run)) => self.send(&ToSupervisor::Start(run)),
                Some(None) => self.output_lost("its supervisor does not know the command any more"),
                None => {}
            },
        }
        if let Some(command) = &mut self.command {
            command.forget_acks();
        }
        if let Some((clean, _)) = &self.cleaning {
            let clean = clean.clone();
            self.send(&ToSupervisor::Clean(clean));
        }
        self.send_extend();
        self.send_stop();
    }
}
