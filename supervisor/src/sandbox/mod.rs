//! A sandbox runs no program of its own. Instead, [callers](longshore_supervisor::calls) start processes in it and work
//! on its files. The sandbox is implemented in process 1, which nothing in the container can kill.
//!
//! A [`caller`] is one connection, and gets its [`answers`] from the table of [`processes`], a [`watcher`], or a
//! process that serves [`files`] and [`archives`]. [`keyed_calls`] keeps a repeated call from running twice, and the
//! [`shield`] keeps signals from a container's program.
//! [`defaults`] provides a call's user and directory, [`life`] tracks when the sandbox
//! expires, and [`usage`] records its resource usage. [`tree`] finds and signals processes, and [`processors`] chooses
//! where they run.

mod answers;
mod archives;
mod caller;
mod command_log;
mod defaults;
mod entry;
mod files;
mod history;
mod keyed_calls;
mod life;
mod process;
mod processes;
mod processors;
mod shield;
mod timed_socket;
pub(crate) mod tree;
mod usage;
mod watcher;

use std::collections::BTreeMap;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::path::PathBuf;
use std::rc::Rc;

use longshore_supervisor::calls::SOCKET;
use longshore_supervisor::wire::{StartCommand, Status};
use rustix::event::PollFlags;

use self::caller::{Caller, Stage};
use self::defaults::Defaults;
use self::keyed_calls::KeyedCalls;
use self::life::Life;
use self::processes::Processes;
use self::processors::Processors;
use self::usage::Usage;
use self::watcher::Watcher;
use crate::authorities::Authorities;
use crate::cgroup::Groups;
use crate::link::{self, Link};
use crate::relay::Relay;
use crate::sys::Ready;
use crate::{clock, sys};

/// How many connections are opened in advance, so that a call need not wait for a connection.
const SPARES: usize = 4;

/// The most concurrent calls. Further calls wait. The calls' sockets and the processes' pipes together must stay below
/// a container's usual limit on file descriptors.
const CALLS_MAX: usize = 1024;

/// How soon to connect again while the worker is unreachable.
const CONNECT_AGAIN_MS: u64 = 100;

/// How often the limits of a sandbox are checked while it has no processes. The interval is long because a host may
/// have hundreds of idle sandboxes.
const IDLE_LOOK_MS: u64 = 1000;

pub(crate) struct Sandbox {
    socket: PathBuf,
    /// The key that is sent at the start of each connection.
    key: Vec<u8>,
    connect_at_ms: u64,
    callers: Vec<Caller>,
    keyed_calls: KeyedCalls,
    ports: Vec<Relay>,
    defaults: Defaults,
    life: Life,
    /// Set from a [`Freeze`](longshore_supervisor::calls::Call::Freeze) until it is undone.
    frozen: Option<tree::Stopped>,
    processes: Processes,
    processors: Processors,
    /// The watchers that collect changes between calls.
    watchers: BTreeMap<u32, Watcher>,
    last_watcher: u32,
    began: std::time::SystemTime,
    /// The reference count of this `Rc` tracks the number of directory watchers. Every watcher holds a clone, including
    /// the watchers that stream their changes to a caller.
    watching: Rc<()>,
    usage: Usage,
    /// The time of the last loop iteration, if no process was running then.
    idle_at_ms: Option<u64>,
    /// The code with which the sandbox ends when it expires.
    pub(crate) exit_code: u8,
}

impl Sandbox {
    pub(crate) fn new(
        start: &StartCommand,
        link: &Link,
        authorities: Option<Rc<Authorities>>,
        groups: &Groups,
        now_ms: u64,
    ) -> Self {
        Self {
            socket: link.path().with_file_name(SOCKET),
            key: link.key.bytes().to_vec(),
            connect_at_ms: now_ms,
            callers: Vec::new(),
            keyed_calls: KeyedCalls::default(),
            ports: Vec::new(),
            defaults: Defaults::of(start, authorities.clone()),
            life: Life::new(now_ms, authorities),
            frozen: None,
            processes: Processes::default(),
            processors: Processors::default(),
            watchers: BTreeMap::new(),
            last_watcher: 0,
            began: std::time::SystemTime::now(),
            watching: Rc::default(),
            usage: Usage::new(groups, now_ms),
            idle_at_ms: None,
            exit_code: 0,
        }
    }

    /// The sandbox's descriptors, each with the events to poll for.
    pub(crate) fn interest(&self) -> impl Iterator<Item = (BorrowedFd<'_>, PollFlags)> {
        let callers = self.callers.iter().flat_map(|caller| caller.interest(&self.processes));
        let watchers = self.watchers.values().map(|watcher| (watcher.as_fd(), PollFlags::IN));
        let outputs = self.processes.interest(|key| slowest(&self.callers, key));
        let ports = self.ports.iter().flat_map(Relay::interest);
        callers.chain(watchers).chain(outputs).chain(ports).chain(self.keyed_calls.interest())
    }

    /// The time at which the event loop must wake up for the sandbox, even if no descriptor is ready. `look_at_ms` is
    /// when the resource limits are next due to be checked.
    pub(crate) fn deadline_ms(&self, look_at_ms: u64) -> u64 {
        let look_at_ms = self.idle_at_ms.filter(|_| look_at_ms > 0).map_or(look_at_ms, |idle| idle + IDLE_LOOK_MS);
        let connect_at_ms = self.lacks_spares().then_some(self.connect_at_ms);
        [connect_at_ms, self.life.deadline_ms(), self.processes.deadline_ms()]
            .into_iter()
            .flatten()
            .fold(look_at_ms, u64::min)
    }

    /// Whether the sandbox has expired.
    pub(crate) fn is_over(&self, now_ms: u64) -> bool {
        self.life.is_over(now_ms)
    }

    /// Whether no process was running in the last loop iteration.
    pub(crate) fn is_idle(&self) -> bool {
        self.idle_at_ms.is_some()
    }

    /// Takes the lines of the [`command_log`] that are due by this time, each with its time of day.
    pub(crate) fn take_log(&mut self, by_ms: u64) -> Vec<(String, u64)> {
        self.processes.log.take(by_ms)
    }

    /// Records that a child of the supervisor has ended.
    pub(crate) fn reaped(&mut self, pid: u32, status: Status) {
        self.processes.reaped(pid, status);
    }

    /// Does all of the sandbox's pending work that is possible without blocking.
    pub(crate) fn advance(&mut self, ready: &Ready, groups: &Groups, scratch: &mut [u8]) {
        let now_ms = clock::boot_ms();
        self.life.advance(now_ms);
        self.usage.advance(groups, now_ms);
        self.processes.advance(ready, |key| slowest(&self.callers, key), groups, now_ms, scratch);
        self.watchers.values_mut().filter(|watcher| ready.has(watcher)).for_each(Watcher::read);
        self.ports.retain_mut(|relay| !ready.has_any(relay.interest()) || relay.advance(scratch));

        self.keyed_calls.advance(ready);
        self.callers.retain_mut(|caller| !ready.has(&caller.socket) || caller.receive(scratch));
        self.life.hold(self.callers.iter().any(|caller| matches!(caller.stage, Stage::Holding)));
        for caller in std::mem::take(&mut self.callers) {
            let caller = self.serve(caller, groups, now_ms);
            self.callers.extend(caller);
        }
        self.connect(now_ms);
        self.idle_at_ms = (self.life.is_stopped() || !sys::signal_all(0)).then_some(now_ms);
        if self.idle_at_ms.is_none() {
            self.processors.rebalance(now_ms);
        }
    }

    fn lacks_spares(&self) -> bool {
        self.callers.len() + self.ports.len() < CALLS_MAX
            && self.callers.iter().filter(|it| it.is_spare()).count() < SPARES
    }

    fn connect(&mut self, now_ms: u64) {
        while now_ms >= self.connect_at_ms && self.lacks_spares() {
            match link::connect_to(&self.socket) {
                Ok(socket) => self.callers.push(Caller::new(socket, self.key.clone())),
                Err(_) => self.connect_at_ms = now_ms + CONNECT_AGAIN_MS,
            }
        }
    }
}

/// The output offset of the slowest caller that is following a process.
fn slowest(callers: &[Caller], process: u64) -> Option<u64> {
    let position = |caller: &Caller| match caller.stage {
        Stage::Following { key, at } if key == process => Some(at),
        _ => None,
    };
    callers.iter().filter_map(position).min()
}
