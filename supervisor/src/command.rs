//! Manages the container's current or most recent command: its pipes, its output, and its termination.

use std::ops::RangeInclusive;
use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;

use longshore_supervisor::mask::Masker;
use longshore_supervisor::wire::{
    CannotStart, CommandState, Ended, EndedBy, Exit, Fault, Lease, Offsets, PROXY_PORT, PROXY_SOCKET, Progress,
    StartCommand, Status, Stop, Stream, Usage,
};
use rustix::io::Errno;

use crate::authorities::Authorities;
use crate::cgroup::Groups;
use crate::clock;
use crate::directory::Owner;
use crate::link::Link;
use crate::pipes;
use crate::prepare;
use crate::provide::{self, Provided, SECRET_FAILED};
use crate::proxy::Proxy;
use crate::ring::Ring;
use crate::sandbox::{Sandbox, tree};
use crate::sys;
use crate::watch::Watch;

/// KILL is repeated at this interval until no process is left. A process can outlast the first KILL while it is inside
/// a system call, and `docker exec` may have started a new process in the meantime.
const KILL_AGAIN_MS: u64 = 100;

/// The number of SIGKILL.
pub(crate) const KILL: u8 = 9;

/// The bounds of the interval at which memory use is sampled. Within them, the interval is a tenth of the command's run
/// time so far.
const SAMPLE_MS: RangeInclusive<u64> = 10..=100;

/// One output stream.
#[derive(Default)]
pub(crate) struct Source {
    /// `None` once the stream has ended.
    pub(crate) pipe: Option<OwnedFd>,
    pub(crate) ring: Ring,
    /// Masks secrets, if the command has any. Output is masked before it enters the ring buffer, so offsets refer to
    /// the masked output.
    masker: Option<Masker>,
}

impl Source {
    /// How many bytes may be read from the pipe now. Once the command's processes have exited, the buffer limit no
    /// longer applies. Little data is left in the pipe by then, and waiting for buffer space could deadlock with a
    /// worker that is waiting for the exit status.
    pub(crate) fn room(&self, processes_gone: bool) -> usize {
        if processes_gone { usize::MAX } else { self.ring.room() }
    }

    fn push(&mut self, bytes: &[u8]) {
        match self.masker.as_mut().map(|masker| masker.push(bytes)) {
            Some(masked) if masked.is_empty() => {}
            masked => self.ring.push(masked.as_deref().unwrap_or(bytes), clock::wall_ms()),
        }
    }

    fn end(&mut self) {
        self.pipe = None;
        if let Some(rest) = self.masker.take().map(|mut masker| masker.finish()).filter(|rest| !rest.is_empty()) {
            self.ring.push(&rest, clock::wall_ms());
        }
    }
}

/// One command, from its start until the container is cleaned.
pub(crate) struct Command {
    pub(crate) id: String,
    pid: u32,
    started_ms: u64,
    /// P17: when the supervisor kills the command, whatever the worker does.
    limit_at_ms: u64,
    /// P18: the renewable deadline of an exclusive step's command. It is set to `None` once the deadline is so close
    /// that TERM has been sent.
    lease: Option<Lease>,
    /// When the command was stopped because its time limit or its lease expired.
    timed_out_ms: Option<u64>,
    /// When to send the next KILL, which is repeated until all processes have exited.
    kill_at_ms: Option<u64>,
    killed: bool,
    by: EndedBy,
    /// Standard output, standard error.
    pub(crate) sources: [Source; 2],
    /// How the command's first process ended. Once this is set, all remaining processes are killed.
    main_status: Option<Status>,
    /// How long the first process ran.
    ran_ms: u64,
    /// No process but the supervisor is left.
    processes_gone: bool,
    usage: Usage,
    /// When the memory in use is read next. `None` where the host does not report memory use.
    sample_at_ms: Option<u64>,
    watch: Watch,
    /// The command's proxy, kept until the command's processes are gone.
    pub(crate) proxy: Option<Proxy>,
    /// The sandbox's state, if this command is a sandbox rather than a program. It is kept until the sandbox expires or
    /// is killed.
    pub(crate) sandbox: Option<Box<Sandbox>>,
    /// The command's secret files and cache locks, kept until its processes are gone.
    provided: Option<Provided>,
    /// The operator's CA certificates, kept until the command's processes are gone.
    authorities: Option<Rc<Authorities>>,
    /// A secret's file temporarily replaces any existing file at its path. This is the error if that original file
    /// could not be restored.
    damage: Option<String>,
    /// Set when both streams have ended and nothing runs any more.
    pub(crate) exit: Option<Exit>,
    /// Whether the worker was sent the exit on this connection.
    pub(crate) exit_sent: bool,
}

pub(crate) const STREAMS: [Stream; 2] = [Stream::Stdout, Stream::Stderr];

impl Command {
    pub(crate) fn start(start: &StartCommand, groups: &Groups, link: &Link) -> Result<Self, CannotStart> {
        let authorities = Authorities::beside(link.path()).map(Rc::new);
        // Add the CA certificate variables, unless this is a sandbox. A sandbox adds them separately for each process
        // that it starts.
        let of_step = authorities.as_ref().filter(|_| !start.guards.sandbox);
        let trusting = of_step.map(|authorities| authorities.trust(start.clone())).transpose()?;
        let start = trusting.as_ref().unwrap_or(start);
        let plan = prepare::prepare(start)?;
        let provided = Some(Provided::new(start, Owner { uid: plan.uid, gid: plan.gid })?);
        let io = |error: std::io::Error| CannotStart {
            id: start.id.clone(),
            exit: None,
            reason: format!("no pipe could be made: {error}"),
            fault: Fault::Container,
        };
        let null = std::fs::File::open("/dev/null").map_err(io)?; // the command's standard input
        let (out, out_end) = pipes::for_output(plan.uid).map_err(io)?;
        let (err, err_end) = pipes::for_output(plan.uid).map_err(io)?;
        let proxy = start.guards.proxy.then(|| Proxy::open(link.path().with_file_name(PROXY_SOCKET))).transpose();
        let proxy = proxy.map_err(|error| CannotStart {
            id: start.id.clone(),
            exit: None,
            reason: format!("its proxy cannot listen at port {PROXY_PORT}: {error}"),
            fault: Fault::Container,
        })?;
        let stdio = [null.as_fd(), out_end.as_fd(), err_end.as_fd()];
        // Read the clock before starting the command, so that the reported duration is never too short.
        let now = clock::boot_ms();
        let watch = Watch::begin(start, groups, now);
        let sandbox =
            start.guards.sandbox.then(|| Box::new(Sandbox::new(start, link, authorities.clone(), groups, now)));
        let pid = match sandbox {
            Some(_) => std::process::id(),
            None => sys::spawn(&plan, stdio).map_err(|error| prepare::explain(start, &error))?,
        };
        let secrets = start.secrets.iter().map(|secret| secret.value.as_str());
        let masker = (!start.secrets.is_empty()).then(|| Masker::new(secrets));
        let source =
            |pipe| Source { pipe: sandbox.is_none().then_some(pipe), ring: Ring::default(), masker: masker.clone() };
        Ok(Self {
            id: start.id.clone(),
            pid,
            started_ms: now,
            limit_at_ms: now.saturating_add(start.limit_ms),
            lease: start.lease,
            timed_out_ms: None,
            kill_at_ms: None,
            killed: false,
            by: EndedBy::Itself,
            sources: [source(out), source(err)],
            main_status: None,
            ran_ms: 0,
            processes_gone: false,
            usage: Usage::default(),
            sample_at_ms: groups.knows_memory().then(|| now + SAMPLE_MS.start()),
            watch,
            proxy,
            sandbox,
            provided,
            authorities,
            damage: None,
            exit: None,
            exit_sent: false,
        })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.pid
    }

    /// The command's state, as reported in a hello message.
    pub(crate) fn state(&self) -> CommandState {
        let of = |f: fn(&Ring) -> u64| Offsets { stdout: f(&self.sources[0].ring), stderr: f(&self.sources[1].ring) };
        let progress = Progress {
            id: self.id.clone(),
            pid: self.pid,
            ran_ms: clock::boot_ms().saturating_sub(self.started_ms),
            from: of(Ring::from),
            have: of(Ring::have),
        };
        match self.exit {
            None => CommandState::Running(progress),
            Some(exit) => CommandState::Ended(Ended { progress, exit }),
        }
    }

    /// Reads once from one pipe.
    pub(crate) fn read(&mut self, which: usize, scratch: &mut [u8]) {
        let source = &mut self.sources[which];
        let Some(pipe) = &source.pipe else { return };
        let room = source.room(self.processes_gone).min(scratch.len());
        if room == 0 {
            return;
        }
        match rustix::io::read(pipe, &mut scratch[..room]) {
            Ok(0) => source.end(),
            Ok(read) => source.push(&scratch[..read]),
            // Treat an empty pipe as the end of the stream. All processes have exited, so nothing can write to the
            // pipe. The end of file may still never come, if a process passed the pipe's write end over a Unix socket
            // where it is still queued.
            Err(Errno::AGAIN) if self.processes_gone => source.end(),
            Err(Errno::AGAIN | Errno::INTR) => {}
            Err(_) => source.end(),
        }
    }

    /// Sends TERM to all processes now, and KILL after the grace.
    pub(crate) fn stop(&mut self, stop: &Stop) {
        self.terminate(EndedBy::Stopped, clock::boot_ms().saturating_add(stop.grace_ms), stop.grace_ms);
    }

    /// P18: extends the lease. A lease is never shortened.
    pub(crate) fn extend(&mut self, dead_by_ms: u64) {
        if let Some(lease) = &mut self.lease {
            lease.dead_by_ms = lease.dead_by_ms.max(dead_by_ms);
        }
    }

    fn terminate(&mut self, by: EndedBy, kill_at_ms: u64, grace_ms: u64) {
        if self.main_status.is_some() || self.killed {
            return;
        }
        if self.by == EndedBy::Itself {
            self.by = by;
        }
        // A sandbox's processes get no grace period, because nothing would read what they produce during it.
        let (kill_at_ms, grace_ms) = if self.sandbox.is_some() { (0, 0) } else { (kill_at_ms, grace_ms) };
        if self.kill_at_ms.is_none() && grace_ms > 0 {
            tree::terminate_own();
        }
        self.kill_at_ms = Some(self.kill_at_ms.map_or(kill_at_ms, |known| known.min(kill_at_ms)));
    }

    /// Records that a child of the supervisor has ended. The child is the command's first process or an adopted orphan.
    pub(crate) fn reaped(&mut self, pid: u32, status: Status, usage: Usage) {
        if self.exit.is_some() {
            return;
        }
        self.usage.user_ms += usage.user_ms;
        self.usage.system_ms += usage.system_ms;
        self.usage.max_rss_bytes = self.usage.max_rss_bytes.max(usage.max_rss_bytes);
        if let Some(sandbox) = &mut self.sandbox {
            sandbox.reaped(pid, status);
        } else if pid == self.pid {
            self.main_status = Some(status);
            self.ran_ms = clock::boot_ms().saturating_sub(self.started_ms);
        }
    }

    /// Whether the first process has ended and others are still being killed.
    pub(crate) fn is_killing_rest(&self) -> bool {
        self.main_status.is_some() && !self.processes_gone
    }

    /// Whether the command's processes have all exited, but its pipes have not been read to the end yet.
    pub(crate) fn is_draining(&self) -> bool {
        self.processes_gone && self.exit.is_none()
    }

    /// When the next deadline is.
    pub(crate) fn deadline_ms(&self) -> Option<u64> {
        if self.main_status.is_some() {
            return None;
        }
        let look_at_ms = self.watch.deadline_ms();
        let look_at_ms = self.sandbox.as_ref().map_or(look_at_ms, |sandbox| sandbox.deadline_ms(look_at_ms));
        let own = [Some(self.limit_at_ms), self.lease.map(|lease| lease.term_at_ms()), Some(look_at_ms)];
        let own = own.into_iter().flatten().filter(|_| !self.killed);
        // A sandbox's memory is read only when the loop wakes up anyway.
        own.chain(self.kill_at_ms).chain(self.sample_at_ms.filter(|_| self.sandbox.is_none())).min()
    }

    fn sample_memory(&mut self, now_ms: u64, groups: &Groups) {
        let is_idle = self.sandbox.as_deref().is_some_and(Sandbox::is_idle);
        if self.sample_at_ms.is_some_and(|at| now_ms >= at) && !is_idle {
            self.usage.peak_memory_bytes = self.usage.peak_memory_bytes.max(groups.used_bytes());
            let pause = (now_ms - self.started_ms) / 10;
            self.sample_at_ms = Some(now_ms + pause.clamp(*SAMPLE_MS.start(), *SAMPLE_MS.end()));
        }
    }

    /// Sends the signals that are due.
    fn enforce_deadlines(&mut self, now_ms: u64) {
        if let Some(lease) = self.lease.filter(|lease| now_ms >= lease.term_at_ms()) {
            // P18: drop the lease, so that it cannot be extended once the command is being stopped.
            self.lease = None;
            self.timed_out_ms.get_or_insert(now_ms);
            self.terminate(EndedBy::Lease, lease.dead_by_ms, lease.grace_ms);
        }
        let limited = !self.killed && now_ms >= self.limit_at_ms;
        if limited || self.kill_at_ms.is_some_and(|at| now_ms >= at) {
            // P17: the supervisor ends the command at its time limit. A healthy worker would have stopped the command
            // earlier.
            if self.by == EndedBy::Itself {
                self.by = EndedBy::Limit;
                self.timed_out_ms.get_or_insert(now_ms);
            }
            sys::signal_all(libc::SIGKILL);
            self.killed = true;
            self.kill_at_ms = Some(now_ms + KILL_AGAIN_MS);
        }
    }

    /// Enforces the deadlines, and updates the command's state after processes have exited. The caller must first reap
    /// all exited children.
    pub(crate) fn advance(&mut self, now_ms: u64, groups: &Groups) {
        if self.main_status.is_none() {
            self.sample_memory(now_ms, groups);
            if !self.killed && self.watch.must_kill(now_ms) {
                self.terminate(EndedBy::Stopped, now_ms, 0);
            }
            self.enforce_deadlines(now_ms);
            let is_killed = self.killed;
            if let Some(sandbox) = &mut self.sandbox {
                let by_ms = if is_killed || sandbox.is_over(now_ms) { u64::MAX } else { now_ms };
                for (line, at_ms) in sandbox.take_log(by_ms) {
                    self.sources[0].ring.push(line.as_bytes(), at_ms);
                }
            }
            let Some(sandbox) = self.sandbox.take_if(|sandbox| is_killed || sandbox.is_over(now_ms)) else { return };
            self.main_status = Some(if is_killed { Status::Signal(KILL) } else { Status::Code(sandbox.exit_code) });
            self.ran_ms = now_ms.saturating_sub(self.started_ms);
        }
        if !self.processes_gone {
            self.processes_gone = !sys::signal_all(libc::SIGKILL);
            self.proxy.take_if(|_| self.processes_gone);
            self.authorities.take_if(|_| self.processes_gone);
            self.damage = self.provided.take_if(|_| self.processes_gone).and_then(|mut it| it.withdraw().err());
        }
        let Some(mut status) = self.main_status else { return };
        if self.exit.is_none() && self.processes_gone && self.sources.iter().all(|source| source.pipe.is_none()) {
            let hit = self.watch.end(groups);
            if self.sample_at_ms.is_some() {
                // Sampling can miss a short memory spike. So report at least the peak of the largest single process,
                // which the kernel tracks continuously.
                let seen = self.usage.peak_memory_bytes.max(groups.used_bytes());
                self.usage.peak_memory_bytes = seen.max(Some(self.usage.max_rss_bytes));
            }
            if let Some(damage) = self.damage.take() {
                self.sources[1].push(format!("longshore: {damage}\n").as_bytes());
                if status == Status::Code(0) {
                    status = Status::Code(SECRET_FAILED);
                }
            }
            let [stdout, stderr] = &self.sources;
            self.exit = Some(Exit {
                status,
                oom_killed: hit.memory && status != Status::Code(0),
                ran_ms: self.ran_ms,
                usage: self.usage,
                offsets: Offsets { stdout: stdout.ring.have(), stderr: stderr.ring.have() },
                by: self.by,
                wrote_summary: provide::has_summary(),
                hit,
            });
        }
    }

    /// P17: when the supervisor exits if the worker never deals with a command that has timed out. Returns `None`
    /// unless the command was stopped by its time limit or its lease.
    pub(crate) fn abandoned_at_ms(&self, orphan_ms: u64) -> Option<u64> {
        self.timed_out_ms.map(|at| at.saturating_add(orphan_ms))
    }

    /// Prepares for a new connection, on which unacknowledged output and the exit are sent again.
    pub(crate) fn rewind(&mut self) {
        self.exit_sent = false;
        self.sources.iter_mut().for_each(|source| source.ring.rewind());
    }

    /// The index of the stream (stdout or stderr) that has the oldest unsent output.
    pub(crate) fn next_to_send(&self) -> Option<usize> {
        let at = |which: usize| self.sources[which].ring.next().map(|piece| piece.at_ms);
        match (at(0), at(1)) {
            (Some(out), Some(err)) => Some(usize::from(err < out)),
            (Some(_), None) => Some(0),
            (None, Some(_)) => Some(1),
            (None, None) => None,
        }
    }
}
