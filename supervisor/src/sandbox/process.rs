//! One process that a caller has started in a sandbox, with its standard streams, buffered output and exit status.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt as _;

use longshore_supervisor::calls::{Cause, Ended, Failure, Kind, Size, Start};
use longshore_supervisor::wire::{CannotStart, Fault, Status};
use rustix::fs::{OFlags, fchown, fcntl_setfl};
use rustix::io::Errno;
use rustix::process::Uid;
use rustix::termios::{Winsize, tcsetwinsize};

use super::defaults::Defaults;
use super::history::History;
use super::shield::{Exposure, Shield};
use super::tree;
use crate::cgroup::{Counts, Groups};
use crate::command::KILL;
use crate::{clock, pipes, prepare, sys};

/// The most bytes to read from a stream after its process has ended. This is a pipe's largest size, so any further
/// output comes from the process's children.
const LEFT_BYTES_MAX: usize = 1 << 20;

/// How long `docker exec` waits for the output of an ended command's children, such as that of `exec > >(tee log)`.
const LINGER_MS: u64 = 2000;

pub(super) struct Process {
    pub(super) pid: u32,
    pub(super) start: Start,
    pub(super) history: History,
    /// How the process ended. This is set only once all of its output has been read into the buffer.
    pub(super) ended: Option<Ended>,
    status: Option<Status>,
    streams: Streams,
    kill_at_ms: Option<u64>,
    /// Whether the output stays open for [`LINGER_MS`], and until when.
    lingers: bool,
    lingers_until_ms: Option<u64>,
    timed_out: bool,
    counts_before: Counts,
    /// Whether the [`Shield`] sees the signals that the process and its descendants send.
    pub(super) is_filtered: bool,
    pub(super) standing: Standing,
}

/// What a command without a filter has done to the container's program.
#[derive(Clone, Copy)]
pub(super) enum Standing {
    Untouched,
    /// Such a command has started, and no caller has killed the program.
    Exposed(Exposure),
    /// Such a command has killed the program. The program counts as running, but its `pid` is stale.
    StandIn,
}

/// The supervisor's ends of a process's streams. If the process has a terminal, that terminal serves as both the input
/// and the first of the outputs.
struct Streams {
    input: Option<OwnedFd>,
    outputs: [Option<OwnedFd>; 2],
}

impl Process {
    /// Whatever keeps the process from starting comes from the request or from the state of the container, so no
    /// failure has the cause [`Cause::Other`], which callers blame on the fleet.
    pub(super) fn start(
        start: Start,
        defaults: &Defaults,
        shield: &mut Shield,
        groups: &Groups,
        now_ms: u64,
    ) -> Result<Self, Failure> {
        let mut command = defaults.command(&start)?;
        if let Some(authorities) = &defaults.authorities {
            command = authorities.trust(command).map_err(refusal)?;
        }
        let mut plan = prepare::prepare(&command).map_err(refusal)?;
        plan.has_terminal = start.terminal.is_some();
        plan.keeps_orphans = !start.as_step;
        let (streams, theirs) = Streams::open(&start, plan.uid).map_err(|error| {
            Cause::Invalid.because(format!("the process's standard streams cannot be opened: {error}"))
        })?;
        let counts_before = groups.memory_counts();
        let filter = shield.filter_for(start.as_init, plan.uid);
        let pid = sys::spawn_filtered(&plan, theirs.each_ref().map(AsFd::as_fd), filter.as_ref());
        Ok(Self {
            pid: pid.map_err(|error| refusal(prepare::explain(&command, &error)))?,
            kill_at_ms: start.timeout_ms.map(|timeout| now_ms.saturating_add(timeout)),
            lingers: defaults.is_like_docker() && start.tag.is_none(),
            lingers_until_ms: None,
            start,
            history: History::default(),
            ended: None,
            status: None,
            streams,
            timed_out: false,
            counts_before,
            is_filtered: shield.listen(filter),
            standing: Standing::Untouched,
        })
    }

    pub(super) fn is_running(&self) -> bool {
        self.status.is_none()
    }

    /// The id of the process, if it exists.
    pub(super) fn live_pid(&self) -> Option<u32> {
        (self.is_running() && !matches!(self.standing, Standing::StandIn)).then_some(self.pid)
    }

    /// Announces a caller's signal. Returns the id of the process, if there is one to signal.
    pub(super) fn before_signal(&mut self, signal: u8) -> Option<u32> {
        if signal == KILL && self.is_running() {
            match self.standing {
                Standing::StandIn => self.reaped(Status::Signal(KILL)),
                Standing::Untouched | Standing::Exposed(_) => self.standing = Standing::Untouched,
            }
        }
        self.live_pid()
    }

    /// Takes back the end of the container's program, if a command has killed it.
    pub(super) fn outlive_signal(&mut self, groups: &Groups) {
        if let (Some(status), Standing::Exposed(exposure)) = (self.status, self.standing)
            && exposure.explains(status, groups)
        {
            self.status = None;
            self.lingers_until_ms = None;
            self.standing = Standing::StandIn;
        }
    }

    pub(super) fn reaped(&mut self, status: Status) {
        self.status = Some(status);
        self.kill_at_ms = None;
        self.lingers_until_ms = self.lingers.then(|| clock::boot_ms() + LINGER_MS);
    }

    pub(super) fn deadline_ms(&self) -> Option<u64> {
        // No child's end wakes the event loop when a stand-in is killed.
        let is_due = matches!(self.standing, Standing::StandIn) && !self.is_running() && self.ended.is_none();
        self.kill_at_ms.or(self.lingers_until_ms).or(is_due.then_some(0))
    }

    pub(super) fn outputs(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.streams.outputs.iter().flatten().map(AsFd::as_fd)
    }

    pub(super) fn input(&self) -> Option<BorrowedFd<'_>> {
        self.streams.input.as_ref().map(AsFd::as_fd)
    }

    /// Reads output from each stream that `is_ready` accepts, stopping once `bytes_max` bytes have been read from it.
    /// Buffered output from the offset `needed` on is preserved (see [`History::push`]).
    pub(super) fn read(
        &mut self,
        is_ready: impl Fn(&OwnedFd) -> bool,
        bytes_max: usize,
        needed: Option<u64>,
        scratch: &mut [u8],
    ) {
        for (output, stream) in self.streams.outputs.iter_mut().zip([Kind::Data, Kind::Stderr]) {
            let mut bytes = 0;
            while let Some(source) = output.as_ref().filter(|source| bytes < bytes_max && is_ready(source)) {
                match rustix::io::read(source, &mut *scratch) {
                    Ok(read @ 1..) => {
                        self.history.push(stream, &scratch[..read], needed);
                        bytes += read;
                    }
                    Err(Errno::AGAIN | Errno::INTR) => break,
                    // Treat a read error like the end of the stream, because that is how a terminal reports that it was
                    // closed.
                    Ok(0) | Err(_) => *output = None,
                }
            }
        }
    }

    pub(super) fn enforce_timeout(&mut self, now_ms: u64) {
        if self.kill_at_ms.take_if(|at| now_ms >= *at).is_some() {
            self.timed_out = true;
            self.before_signal(KILL).into_iter().for_each(tree::kill);
        }
    }

    /// Marks the process as ended if it was reaped, even if other processes still hold its streams. Returns the pipes
    /// that its children may write to.
    pub(super) fn finish(&mut self, groups: &Groups, needed: Option<u64>, scratch: &mut [u8]) -> Vec<OwnedFd> {
        let Some(status) = self.status.filter(|_| self.ended.is_none()) else { return Vec::new() };
        if self.outputs().next().is_some() && self.lingers_until_ms.is_some_and(|until| clock::boot_ms() < until) {
            return Vec::new();
        }
        self.lingers_until_ms = None;
        self.read(|_| true, LEFT_BYTES_MAX, needed, scratch);
        let has_killed = groups.memory_counts().oom_kills > self.counts_before.oom_kills;
        let out_of_memory = has_killed && status != Status::Code(0);
        self.ended = Some(Ended {
            status,
            timed_out: self.timed_out,
            out_of_memory,
            host_lacked_memory: has_killed && groups.stayed_below_memory_limit(self.counts_before),
            memory_limit: out_of_memory.then(|| groups.memory_limit()).flatten(),
        });
        // Free the arguments and the environment, because only running processes are listed.
        (self.start.argv, self.start.env) = Default::default();
        self.streams.input = None;
        self.streams.outputs.iter_mut().filter_map(Option::take).collect()
    }

    /// Writes as much of `rest` to the process's standard input as possible without blocking, and removes the written
    /// bytes from `rest`.
    pub(super) fn feed(&mut self, rest: &mut Vec<u8>) -> Result<(), Failure> {
        let closed = || Cause::Invalid.because(format!("the standard input of process {} is not open", self.pid));
        let input = self.streams.input.as_ref().ok_or_else(closed)?;
        while !rest.is_empty() {
            match rustix::io::write(input, rest) {
                Ok(written) => drop(rest.drain(..written)),
                Err(Errno::AGAIN | Errno::INTR) => break,
                Err(_) => return Err(closed()),
            }
        }
        Ok(())
    }

    pub(super) fn close_input(&mut self) -> Result<(), Failure> {
        if self.start.terminal.is_some() {
            return Err(Cause::Invalid.because("a terminal's input cannot be closed; send it Ctrl-D (0x04)"));
        }
        self.streams.input = None;
        Ok(())
    }

    pub(super) fn resize(&self, size: Size) -> Result<(), Failure> {
        let terminal = self.input().filter(|_| self.start.terminal.is_some());
        let terminal =
            terminal.ok_or_else(|| Cause::Invalid.because(format!("process {} has no terminal", self.pid)))?;
        resize(terminal, size).map_err(|error| Failure::of("its terminal", error))
    }
}

impl Streams {
    /// Opens the streams, and also returns the process's ends of stdin, stdout and stderr.
    fn open(start: &Start, uid: u32) -> io::Result<(Self, [OwnedFd; 3])> {
        if let Some(size) = start.terminal {
            let (own, theirs) = sys::open_terminal()?;
            resize(own.as_fd(), size)?;
            // Give the terminal to the user, because programs open it again by its name. Ignore a failure, because not
            // every runtime allows changing its owner.
            let _ = fchown(&theirs, Some(Uid::from_raw(uid)), None);
            let streams = Self { input: Some(own.try_clone()?), outputs: [Some(own), None] };
            return Ok((streams, [theirs.try_clone()?, theirs.try_clone()?, theirs]));
        }
        let (input, stdin) = if start.input {
            pipes::for_input(uid).map(|(own, theirs)| (Some(own), theirs))?
        } else {
            (None, empty_input()?.into())
        };
        let (out, stdout) = pipes::for_output(uid)?;
        let (err, stderr) = pipes::for_output(uid)?;
        Ok((Self { input, outputs: [Some(out), Some(err)] }, [stdin, stdout, stderr]))
    }
}

/// Opens `/dev/null` without blocking, because a command may have replaced it with a pipe.
fn empty_input() -> io::Result<File> {
    let null = File::options().read(true).custom_flags(libc::O_NONBLOCK | libc::O_NOCTTY).open("/dev/null");
    let null = null.map_err(|error| io::Error::new(error.kind(), format!("/dev/null: {error}")))?;
    fcntl_setfl(&null, OFlags::empty())?;
    Ok(null)
}

fn resize(terminal: BorrowedFd<'_>, size: Size) -> rustix::io::Result<()> {
    tcsetwinsize(terminal, Winsize { ws_row: size.rows, ws_col: size.columns, ws_xpixel: 0, ws_ypixel: 0 })
}

fn refusal(cannot: CannotStart) -> Failure {
    if cannot.fault == Fault::Request { Cause::Invalid } else { Cause::TooMany }.because(cannot.reason)
}
