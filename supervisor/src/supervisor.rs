//! The supervisor's event loop, which has one thread and one `poll` call. The worker's requests are handled in
//! [`requests`](crate::requests).

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use longshore_supervisor::wire::{
    CannotStart, CommandState, Exited, FromSupervisor, OUTPUT_BYTES_MAX, Started, SupervisorHello, ToSupervisor,
    VERSION, encode_output,
};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::cgroup::Groups;
use crate::clean::Baseline;
use crate::clock;
use crate::command::{Command, STREAMS};
use crate::link::Link;
use crate::proxy::Proxy;
use crate::sys::{self, Ready, Reaped, Signals};

/// The longest timeout for `poll`. Deadlines include the time that the host is suspended, but `poll` does not, so the
/// loop checks the clock at least this often.
const LOOK_MS_MAX: u64 = 60_000;

/// How often to check whether killed processes have ended. A process from an `exec` through the Docker Engine is not
/// our child, so no signal reports its end.
const KILLING_MS: u64 = 10;

/// How often the supervisor sends a heartbeat. The worker gives up after ten times this interval.
const SPEAK_EVERY_MS: u64 = 1000;

/// Why the supervisor ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The worker told the supervisor to exit.
    Requested,
    /// P17: there is no worker any more.
    Orphaned,
}

pub(crate) struct Supervisor {
    pub(crate) link: Link,
    pub(crate) signals: Signals,
    pub(crate) groups: Groups,
    pub(crate) baseline: Baseline,
    pub(crate) command: Option<Command>,
    /// Why the last command could not start, if it failed to.
    pub(crate) refused: Option<CannotStart>,
    /// Whether another command may start.
    pub(crate) clean: bool,
    /// Whether the first command still has to be preceded by [`sys::refuse_admin_calls`].
    pub(crate) needs_filter: bool,
    /// P17: how long the container lives without a worker.
    pub(crate) orphan_ms: u64,
    /// The time since which no worker has been connected. `None` while a worker is connected.
    pub(crate) alone_since_ms: Option<u64>,
    /// Messages that arrived while a tar was being received, and that are handled afterwards.
    pub(crate) deferred: VecDeque<ToSupervisor>,
    pub(crate) end: Option<End>,
    speak_at_ms: u64,
    /// Whether the last flush has made room in a full queue. No event announces the output that was held back.
    has_made_room: bool,
    scratch: Vec<u8>,
}

/// The descriptors that `poll` has reported as ready.
struct Readable {
    link: bool,
    streams: [bool; 2],
    /// The ready descriptors of the command's proxy and sandbox.
    others: Ready,
}

impl Supervisor {
    pub(crate) fn new(socket: PathBuf, orphan_ms: u64) -> io::Result<Self> {
        let link = Link::new(socket)?;
        Ok(Self {
            needs_filter: !link.key.bytes().is_empty(),
            link,
            signals: Signals::new()?,
            groups: Groups::find(),
            baseline: Baseline::take(),
            command: None,
            refused: None,
            clean: true,
            orphan_ms,
            alone_since_ms: Some(clock::boot_ms()),
            deferred: VecDeque::new(),
            end: None,
            speak_at_ms: 0,
            has_made_room: false,
            scratch: vec![0; OUTPUT_BYTES_MAX],
        })
    }

    /// Runs until the container is to end.
    pub(crate) fn run(mut self) -> End {
        let end = loop {
            if let Some(end) = self.turn() {
                break end;
            }
        };
        // The error is ignored, because the container is ending and there is nobody to report it to.
        let _ = self.baseline.restore_shared();
        sys::signal_all(libc::SIGKILL);
        end
    }

    fn turn(&mut self) -> Option<End> {
        if self.link.connect(clock::boot_ms()) {
            let hello = self.hello();
            self.link.send(&FromSupervisor::Hello(hello));
        }
        let ready = self.wait();
        self.reap();
        for (which, is_ready) in ready.streams.iter().enumerate() {
            if let (true, Some(command)) = (is_ready, &mut self.command) {
                command.read(which, &mut self.scratch);
            }
        }
        if let Some(proxy) = self.command.as_mut().and_then(|command| command.proxy.as_mut()) {
            proxy.advance(&ready.others, &mut self.scratch);
        }
        if let Some(sandbox) = self.command.as_mut().and_then(|command| command.sandbox.as_mut()) {
            sandbox.advance(&ready.others, &self.groups, &mut self.scratch);
        }
        // Read from the worker only once per iteration, so that a flood of messages cannot starve the command's output
        // streams.
        if ready.link && self.receive().is_err() {
            self.disconnect();
        }
        let now_ms = clock::boot_ms();
        if let Some(command) = &mut self.command {
            command.advance(now_ms, &self.groups);
        }
        self.send_output();
        self.show_life(now_ms);
        let was_full = !self.link.has_room();
        if self.link.flush().is_err() {
            // Before disconnecting, read any messages that the worker sent before it closed the connection.
            while matches!(self.receive(), Ok(true)) {}
            self.disconnect();
        }
        self.has_made_room = was_full && self.link.has_room();
        let orphaned = self.orphan_at_ms().is_some_and(|at| now_ms >= at);
        self.end.or(orphaned.then_some(End::Orphaned))
    }

    /// Polls until something can be read, or a deadline is reached.
    fn wait(&self) -> Readable {
        let streams: [_; 2] = std::array::from_fn(|which| {
            // Do not poll an output pipe while its buffer is full. We could not read from it, and a closed pipe would
            // wake the loop again and again.
            let command = self.command.as_ref()?;
            let source = &command.sources[which];
            source.pipe.as_ref().filter(|_| source.room(command.is_draining()) > 0)
        });
        // Do not wait in `poll` if the command has exited and its pipes still have to be drained.
        let at_once = self.command.as_ref().is_some_and(Command::is_draining) && streams.iter().any(Option::is_some);
        let timeout_ms = if at_once || self.has_made_room { 0 } else { self.timeout_ms() };
        let timeout = Timespec::try_from(Duration::from_millis(timeout_ms)).expect("INVARIANT: at most `LOOK_MS_MAX`");

        let mut fds = Vec::with_capacity(4);
        fds.push(PollFd::new(&self.signals, PollFlags::IN));
        if let Some((socket, read, write)) = self.link.interest() {
            let mut flags = PollFlags::empty();
            flags.set(PollFlags::IN, read);
            flags.set(PollFlags::OUT, write);
            fds.push(PollFd::from_borrowed_fd(socket, flags));
        }
        let link_at = (fds.len() == 2).then_some(1);
        let streams_at = streams.map(|pipe| {
            fds.push(PollFd::new(pipe?, PollFlags::IN));
            Some(fds.len() - 1)
        });
        let others_from = fds.len();
        if let Some(Command { proxy, sandbox, .. }) = &self.command {
            let others = proxy.iter().flat_map(Proxy::interest).chain(sandbox.iter().flat_map(|it| it.interest()));
            fds.extend(others.map(|(descriptor, flags)| PollFd::from_borrowed_fd(descriptor, flags)));
        }
        // An error means an interrupting signal or a lack of memory. In both cases the loop simply runs again.
        let _ = poll(&mut fds, Some(&timeout));
        let is_ready = |at: usize| !fds[at].revents().is_empty();
        if is_ready(0) {
            self.signals.drain();
        }
        let readable = PollFlags::IN | PollFlags::HUP | PollFlags::ERR;
        Readable {
            link: link_at.is_some_and(|at| fds[at].revents().intersects(readable)),
            streams: streams_at.map(|at| at.is_some_and(|at| at_once || is_ready(at))),
            others: Ready::of(&fds[others_from..]),
        }
    }

    fn timeout_ms(&self) -> u64 {
        let now_ms = clock::boot_ms();
        let command = self.command.as_ref();
        let killing = command.filter(|command| command.is_killing_rest()).map(|_| now_ms + KILLING_MS);
        let deadlines = [self.link.retry_at_ms(), self.orphan_at_ms(), command.and_then(Command::deadline_ms), killing];
        let next_ms = deadlines.into_iter().flatten().fold(now_ms + LOOK_MS_MAX, u64::min);
        next_ms.saturating_sub(now_ms)
    }

    /// P17: the time at which the supervisor gives up on the worker and exits. This deadline applies while no worker is
    /// connected, and while the worker has not dealt with a command that timed out.
    fn orphan_at_ms(&self) -> Option<u64> {
        let alone = self.alone_since_ms.map(|since| since.saturating_add(self.orphan_ms));
        let abandoned = self.command.as_ref().and_then(|command| command.abandoned_at_ms(self.orphan_ms));
        alone.into_iter().chain(abandoned).min()
    }

    fn reap(&mut self) {
        while let Reaped::Child { pid, status, usage } = sys::reap() {
            if let Some(command) = &mut self.command {
                command.reaped(pid, status, usage);
            }
        }
    }

    fn hello(&self) -> SupervisorHello {
        let state = match (&self.command, &self.refused) {
            (_, Some(refused)) => CommandState::CannotStart(refused.clone()),
            (Some(command), None) => command.state(),
            (None, None) => CommandState::Idle,
        };
        SupervisorHello {
            version: VERSION,
            pid: std::process::id(),
            state,
            clean: self.clean,
            provides: true,
            guards: true,
            sandboxes: true,
            opens: true,
        }
    }

    fn disconnect(&mut self) {
        self.link.close();
        self.deferred.clear();
        self.alone_since_ms.get_or_insert_with(clock::boot_ms);
    }

    /// Sends a heartbeat, so that the worker notices if the supervisor is suspended. Under an alternative container
    /// runtime such as gVisor, a command can suspend the supervisor to escape its limits.
    fn show_life(&mut self, now_ms: u64) {
        if let Some(command) = self.command.as_ref().filter(|command| command.exit.is_none())
            && self.link.has_key()
            && self.link.has_room()
            && now_ms >= self.speak_at_ms
        {
            self.speak_at_ms = now_ms + SPEAK_EVERY_MS;
            self.link.send(&FromSupervisor::Started(Started { id: command.id.clone(), pid: command.pid() }));
        }
    }

    fn send_output(&mut self) {
        let Some(command) = &mut self.command else { return };
        while self.link.has_room()
            && let Some(which) = command.next_to_send()
        {
            let ring = &mut command.sources[which].ring;
            let (Some(piece), Some(out)) = (ring.next(), self.link.out()) else { return };
            let sent = piece.len();
            // Encoding cannot fail: a piece is far below the longest frame.
            let _ = encode_output(&command.id, STREAMS[which], piece.at_ms, piece.offset, piece.parts, out);
            ring.sent(sent);
        }
        if let Some(exit) = command.exit.filter(|_| !command.exit_sent)
            && self.link.has_room()
            && command.next_to_send().is_none()
        {
            command.exit_sent = true;
            self.link.send(&FromSupervisor::Exited(Exited { id: command.id.clone(), exit }));
        }
    }
}
