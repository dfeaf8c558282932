//! What a supervisor reports: the starts, the output and the ends of commands, and the results of other requests.

use longshore_engine::{EngineError, Running};
use longshore_supervisor::wire::{self, Fault, FromSupervisor, InjectFailed};

use super::command::{Command, Starting};
use super::task::Task;
use crate::api::errors;

impl Task {
    pub(super) fn receive(&mut self, message: FromSupervisor) -> Result<(), EngineError> {
        let is_greeted = self.is_greeted();
        match message {
            FromSupervisor::Hello(hello) if !is_greeted => return self.greet(hello),
            _ if !is_greeted => return Err(self.broken("its supervisor does not begin with a hello")),
            FromSupervisor::Hello(_) => return Err(self.broken("its supervisor sends a second hello")),
            FromSupervisor::Started(started) => self.started(&started.id),
            FromSupervisor::CannotStart(cannot) => self.cannot_start(cannot),
            FromSupervisor::Output(output) => {
                if let Some(command) = self.command_of(&output.id)
                    && let Err(missing) = command.take(output)
                {
                    self.output_lost(&missing.to_string());
                }
            }
            FromSupervisor::Exited(exited) => self.exited(&exited.id, exited.exit),
            FromSupervisor::Injected => self.end_injection(Ok(())),
            FromSupervisor::InjectFailed(failed) => self.end_injection(Err(inject_error(failed))),
            FromSupervisor::Cleaned(cleaned) => {
                if let Some((_, answer)) = self.cleaning.take() {
                    let _ = answer.send(Ok(cleaned));
                }
            }
        }
        Ok(())
    }

    pub(super) fn end_injection(&mut self, result: Result<(), EngineError>) {
        if let Some(answer) = self.injecting.take() {
            let _ = answer.send(result);
        }
    }

    pub(super) fn command_of(&mut self, id: &str) -> Option<&mut Command> {
        self.command.as_mut().filter(|command| *command.id == *id)
    }

    pub(super) fn started(&mut self, id: &str) {
        if let Some(Starting { running, answer, .. }) = self.command_of(id).and_then(|command| command.starting.take())
        {
            // If the caller is gone, the command goes on without it.
            let _: Result<(), Result<Running, EngineError>> = answer.send(Ok(running));
        }
    }

    pub(super) fn cannot_start(&mut self, cannot: wire::CannotStart) {
        if self.command_of(&cannot.id).is_none() {
            return;
        }
        let Some(Starting { answer, .. }) = self.command.take().and_then(|command| command.starting) else { return };
        let wire::CannotStart { exit, reason, fault, .. } = cannot;
        let _ = answer.send(Err(match fault {
            Fault::Container => errors::refused("start", 500, reason),
            Fault::Busy => EngineError::Busy { path: reason },
            Fault::Input | Fault::Request => EngineError::CannotStart { reason, exit },
        }));
    }

    fn exited(&mut self, id: &str, exit: wire::Exit) {
        // Mark the command as started first, because a very short command may have ended before its start was reported.
        self.started(id);
        if let Some(command) = self.command_of(id)
            && let Err(missing) = command.end(exit)
        {
            self.output_lost(&missing.to_string());
        }
    }

    /// Fails the command, because its exit is not valid without all of its output.
    pub(super) fn output_lost(&mut self, why: &str) {
        let error = self.broken(why);
        if let Some(command) = self.command.take() {
            command.finish(Some(error));
        }
    }
}

/// Converts the supervisor's report of a failed injection into an [`EngineError`].
fn inject_error(failed: InjectFailed) -> EngineError {
    let InjectFailed { reason, fault } = failed;
    match fault {
        Fault::Input => EngineError::Input { reason },
        Fault::Request => EngineError::Refused { operation: "inject", status: 400, reason },
        Fault::Container | Fault::Busy => errors::refused("inject", 500, reason),
    }
}
