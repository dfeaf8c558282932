//! Handles the worker's requests to the supervisor: to start, extend and stop commands, to unpack and pack tars, and to
//! clean up.

use std::path::Path;
use std::time::Duration;

use longshore_supervisor::wire::{
    CannotStart, Clean, Cleaned, Contents, EXTRACT_SOCKET, Fault, FromSupervisor, Inject, InjectFailed, ROOTS_AT,
    StartCommand, Started, ToSupervisor, VERSION,
};

use crate::clock;
use crate::command::Command;
use crate::directory::Owner;
use crate::extract;
use crate::incoming::Incoming;
use crate::link::Lost;
use crate::mounts;
use crate::new_root;
use crate::open;
use crate::supervisor::{End, Supervisor};
use crate::unpack;
use crate::users;

/// The length to which error messages are truncated. A message can contain a very long path.
const REASON_BYTES_MAX: usize = 4096;

impl Supervisor {
    /// Reads once from the worker, and does what it asks. Returns whether anything was read.
    pub(crate) fn receive(&mut self) -> Result<bool, Lost> {
        let any = self.link.read()?;
        // Handle messages until one fails. Any messages after the failed one are dropped.
        while let (None, Some(message)) = (self.end, self.next_message()?) {
            if self.link.is_greeted() {
                self.handle(message)?;
            } else {
                self.handle_first(&message)?;
            }
        }
        Ok(any)
    }

    fn next_message(&mut self) -> Result<Option<ToSupervisor>, Lost> {
        match self.deferred.pop_front() {
            Some(message) => Ok(Some(message)),
            None => self.link.pop(),
        }
    }

    /// Handles the first message of a connection.
    fn handle_first(&mut self, message: &ToSupervisor) -> Result<(), Lost> {
        match message {
            ToSupervisor::Hello(hello) if hello.version == VERSION => {
                self.orphan_ms = hello.orphan_ms;
                self.alone_since_ms = None;
                self.link.greet();
                if let Some(command) = &mut self.command {
                    command.rewind();
                }
                Ok(())
            }
            // `End` is the only message that a worker with another protocol version may send.
            ToSupervisor::End => {
                self.end = Some(End::Requested);
                Ok(())
            }
            _ => Err(Lost::Garbage),
        }
    }

    fn handle(&mut self, message: ToSupervisor) -> Result<(), Lost> {
        self.link.key.remove_probes();
        match message {
            ToSupervisor::Hello(_) => return Err(Lost::Garbage),
            ToSupervisor::Start(start) => self.start(&start),
            ToSupervisor::Acked(acked) => {
                if let Some(command) = self.command_of(&acked.id) {
                    command.sources[0].ring.ack(acked.upto.stdout);
                    command.sources[1].ring.ack(acked.upto.stderr);
                }
            }
            ToSupervisor::Extend(extend) => {
                if let Some(command) = self.command_of(&extend.id) {
                    command.extend(extend.dead_by_ms);
                }
            }
            ToSupervisor::Stop(stop) => {
                if let Some(command) = self.command_of(&stop.id) {
                    command.stop(&stop);
                }
            }
            ToSupervisor::Inject(inject) => {
                let injected = self.inject(&inject);
                self.link.send(&answer_about_files(injected));
            }
            ToSupervisor::EnterRoot(root) => {
                let failed = |error| InjectFailed { reason: format!("its new root: {error}"), fault: Fault::Container };
                self.link.send(&answer_about_files(new_root::enter(&root).map_err(failed)));
            }
            // Ignore the remaining frames of a tar whose unpacking has failed.
            ToSupervisor::InjectData(_) | ToSupervisor::InjectEnd => {}
            // The worker notices an error, because it gets no response.
            ToSupervisor::Open(request) => {
                if let Ok(Some(relay)) = open::answer(&self.link, &request)
                    && let Some(proxy) = self.command.as_mut().and_then(|command| command.proxy.as_mut())
                {
                    proxy.add(relay);
                }
            }
            // Ignore a request to extract files while a command is running. An extraction blocks, which would keep the
            // loop from ending the command in time.
            ToSupervisor::Extract(_) if self.is_busy() => {}
            ToSupervisor::Extract(request) => {
                let socket = self.link.path().with_file_name(EXTRACT_SOCKET);
                // Ignore the error here. The worker notices it, because the extraction's connection ends early.
                let _ = extract::send(
                    &socket,
                    self.link.key.bytes(),
                    &request,
                    Duration::from_millis(self.orphan_ms.max(1)),
                );
            }
            ToSupervisor::Clean(clean) => {
                let mut contents = None;
                let mut unfit = self.clean_up(&clean, &mut contents).err();
                unfit.iter_mut().for_each(shorten);
                let blocking_table = users::blocking_table().map(str::to_owned);
                self.link.send(&FromSupervisor::Cleaned(Cleaned { unfit, contents, blocking_table }));
            }
            ToSupervisor::End => self.end = Some(End::Requested),
        }
        Ok(())
    }

    fn command_of(&mut self, id: &str) -> Option<&mut Command> {
        self.command.as_mut().filter(|command| command.id == id)
    }

    /// Whether a command has not ended yet.
    fn is_busy(&self) -> bool {
        self.command.as_ref().is_some_and(|command| command.exit.is_none())
    }

    fn start(&mut self, start: &StartCommand) {
        // Starting is idempotent. A worker that missed the response repeats its request, and gets the same response.
        if let Some(command) = self.command_of(&start.id) {
            let started = Started { id: start.id.clone(), pid: command.pid() };
            return self.link.send(&FromSupervisor::Started(started));
        }
        self.needs_filter = self.needs_filter && crate::sys::refuse_admin_calls().is_err();
        if let Some(reason) = self.reason_against(start) {
            // Send the refusal without storing it. After a reconnect, the hello message must still report the existing
            // command, not this failed start.
            let cannot =
                CannotStart { id: start.id.clone(), exit: None, reason: reason.to_owned(), fault: Fault::Container };
            return self.link.send(&FromSupervisor::CannotStart(cannot));
        }
        self.baseline.note_scratch(&start.volumes);
        self.baseline.note_use();
        match Command::start(start, &self.groups, &self.link) {
            Ok(command) => {
                let started = Started { id: start.id.clone(), pid: command.pid() };
                self.link.send(&FromSupervisor::Started(started));
                self.command = Some(command);
                self.refused = None;
                self.clean = false;
            }
            Err(mut cannot) => {
                shorten(&mut cannot.reason);
                self.link.send(&FromSupervisor::CannotStart(cannot.clone()));
                // Remember the failure, so that it can be reported after a reconnect. A locked cache is the exception,
                // because the worker retries such a start, even after the worker restarts.
                self.command = None;
                self.refused = (cannot.fault != Fault::Busy).then_some(cannot);
            }
        }
    }

    /// Why no command can start now.
    fn reason_against(&self, start: &StartCommand) -> Option<&'static str> {
        if self.is_busy() {
            Some("another command runs here")
        } else if !self.clean {
            Some("the container was not cleaned since its last command")
        } else if Path::new(ROOTS_AT).exists() && mounts::is_mount_point(&mounts::read(), Path::new(ROOTS_AT)) {
            // The command could read the files of other steps. This also holds after `docker restart`.
            Some("the container has not got its root")
        } else if start.lease.is_some_and(|lease| clock::boot_ms() >= lease.term_at_ms()) {
            // P18: check the lease here too, because the worker might have been suspended after its own check.
            Some("its lease has ended")
        } else {
            self.needs_filter.then_some("its runtime takes no seccomp filter")
        }
    }

    fn clean_up(&mut self, clean: &Clean, contents: &mut Option<Contents>) -> Result<(), String> {
        if self.is_busy() {
            return Err("a command runs here".to_owned());
        }

        self.baseline.restore(clean, contents, &self.signals)?;
        // A later command could read these counts in its cgroup, which cannot be reset, and take them for its own.
        if self.command.iter().flat_map(|command| &command.exit).any(|exit| exit.hit.memory || exit.hit.pids) {
            return Err("its cgroup has counted a lack of memory or of processes".to_owned());
        }
        self.command = None;
        self.refused = None;
        self.clean = true;
        Ok(())
    }

    /// Unpacks a tar from the worker. This blocks until the tar ends, which is safe because no command is running.
    fn inject(&mut self, inject: &Inject) -> Result<(), InjectFailed> {
        if self.is_busy() {
            return Err(InjectFailed { reason: "a command runs here".to_owned(), fault: Fault::Container });
        }
        self.baseline.note_use();
        let user = inject.user.as_deref().unwrap_or_default();
        let identity = users::find(user).map_err(|reason| InjectFailed { reason, fault: Fault::Request })?;
        let owner = Owner { uid: identity.uid, gid: identity.gid };
        let incoming = Incoming::new(&mut self.link, &mut self.deferred, self.orphan_ms);
        Ok(unpack::unpack(&inject.target, owner, incoming)?)
    }
}

fn answer_about_files(result: Result<(), InjectFailed>) -> FromSupervisor {
    let Err(mut failed) = result else { return FromSupervisor::Injected };
    shorten(&mut failed.reason);
    FromSupervisor::InjectFailed(failed)
}

fn shorten(reason: &mut String) {
    reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
}
