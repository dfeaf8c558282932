//! Prepares a container for the next command. That command sees the *files* of its parent step and nothing else, as it
//! would in a new container created from a snapshot.

mod dev;
mod etc;
mod ipc;
mod scratch;
mod sockets;

use longshore_supervisor::wire::{Clean, Contents};

use crate::clock;
use crate::mounts;
use crate::sandbox::tree;
use crate::sys::{self, Reaped, Signals};

/// How long to wait for killed processes to exit. A process takes longer only if it is stuck in an uninterruptible
/// system call.
const KILL_MS_MAX: u64 = 10_000;

/// The margin for deciding whether a file's ctime is later than the container's start. File timestamps lag behind the
/// real time by up to 10 ms. The margin must stay small, or the files of a snapshot that was unpacked just before the
/// start would count as new.
const CTIME_BEHIND_MS: u64 = 20;

/// How often to check whether killed processes have exited. Polling is needed because a process from `docker exec` is
/// not our child, so its exit sends us no signal.
const LOOK_MS: i64 = 10;

/// The container as it was before the first command.
pub(crate) struct Baseline {
    dev: dev::DevNodes,
    etc: etc::Files,
    /// The directories that no snapshot keeps, such as volumes. They are recorded when the first command arrives,
    /// because that command names the volumes.
    scratch: Option<scratch::ScratchDirs>,
    /// When the container started, in milliseconds since the Unix epoch. Files with an earlier ctime come from the
    /// image.
    began: u64,
    /// Whether nothing has run and nothing was unpacked since the last cleanup. If so, the next cleanup can skip part
    /// of its work. That is common, because the worker checks a spare container with another cleanup.
    is_restored: bool,
}

impl Baseline {
    /// Records the container's state. This is called when the supervisor starts.
    pub(crate) fn take() -> Self {
        let mounts = mounts::read();
        let began = clock::wall_ms().saturating_sub(CTIME_BEHIND_MS);
        Self {
            dev: dev::DevNodes::take(&mounts),
            etc: etc::Files::take(&mounts),
            scratch: None,
            began,
            is_restored: false,
        }
    }

    /// Records the state of the volumes and tmpfs mounts. This is called before each command, but only the first call
    /// has an effect.
    pub(crate) fn note_scratch(&mut self, volumes: &[String]) {
        self.scratch.get_or_insert_with(|| scratch::ScratchDirs::take(volumes, &mounts::read()));
    }

    /// Marks the container as needing a cleanup. This must be called before anything writes into the container.
    pub(crate) fn note_use(&mut self) {
        self.is_restored = false;
    }

    /// Restores `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf`, which other containers may share. In a shared
    /// network namespace, these files belong to the namespace's first container.
    pub(crate) fn restore_shared(&self) -> Result<(), String> {
        self.etc.restore()
    }

    /// Cleans the whole container. An error says why the container must not run another command. Even then, as much as
    /// possible is removed. If the cleanup scans the whole file system for sockets, it also stores what a commit needs
    /// to know about the files in `contents`.
    pub(crate) fn restore(
        &mut self,
        clean: &Clean,
        contents: &mut Option<Contents>,
        signals: &Signals,
    ) -> Result<(), String> {
        // Kill all processes again, because `docker exec` can start a process at any time. If any process existed, the
        // container no longer counts as clean. Look first, because that signal visits every process of the host.
        if tree::pids().next().is_some() {
            self.is_restored = false;
            kill_all(signals)?;
        }
        let beside_files = if self.is_restored { Ok(()) } else { self.restore_beside_files(&clean.volumes) };
        self.is_restored = beside_files.is_ok();
        beside_files.and(sockets::remove(clean, self.began, contents))
    }

    fn restore_beside_files(&mut self, volumes: &[String]) -> Result<(), String> {
        self.note_scratch(volumes);
        let scratch = self.scratch.as_ref().map_or(Ok(()), |scratch| scratch.restore(volumes));
        scratch.and(self.dev.restore()).and(ipc::remove_all()).and(self.etc.restore())
    }
}

/// Kills everything, and returns when nothing is left, zombies included.
fn kill_all(signals: &Signals) -> Result<(), String> {
    let give_up_at = clock::boot_ms() + KILL_MS_MAX;
    loop {
        while matches!(sys::reap(), Reaped::Child { .. }) {}
        if !sys::signal_all(libc::SIGKILL) {
            return Ok(());
        }
        if clock::boot_ms() > give_up_at {
            return Err("a process cannot be killed".to_owned());
        }
        let mut fds = [rustix::event::PollFd::new(signals, rustix::event::PollFlags::IN)];
        let timeout = rustix::event::Timespec { tv_sec: 0, tv_nsec: LOOK_MS * 1_000_000 };
        let _ = rustix::event::poll(&mut fds, Some(&timeout));
        signals.drain();
    }
}
