//! Prepares a container for the next command. That command sees the *files* of its parent step and nothing else, as it
//! would in a new container created from a snapshot.

mod dev;
mod etc;
mod ipc;
mod scratch;
mod sockets;
mod undo;

use std::path::Path;

use longshore_supervisor::wire::{Clean, Contents};

use crate::clock;
use crate::mounts;
use crate::sys::{self, Reaped, Signals};

/// How long killed processes may take to end. It takes longer only inside a system call that cannot be interrupted.
const KILL_MS_MAX: u64 = 10_000;

/// The margin for comparing a file's ctime with the container's start. The kernel's clock for files lags by up to one
/// tick of 10 ms. With a much larger margin, the files of a snapshot that was unpacked just before would count as new.
const CTIME_BEHIND_MS: u64 = 20;

/// How often to look for processes that are not our children (an `exec` through the Engine): nothing signals their end.
const LOOK_MS: i64 = 10;

/// The container as it was before the first command.
pub(crate) struct Baseline {
    dev: dev::DevNodes,
    etc: etc::Files,
    /// The directories that no snapshot keeps, such as volumes. They are recorded when the first command arrives,
    /// because that command names the volumes.
    scratch: Option<scratch::ScratchDirs>,
    /// When the container began, in milliseconds since the Unix epoch: the image's files are older.
    began: u64,
    /// Whether nothing has run and nothing was unpacked since the last cleanup. This saves work, because resetting a
    /// container takes three cleanups in a row.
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
    /// possible is removed. `contents` is set if all files were searched for sockets. `originals` is the file that
    /// [`Clean::undo`] reads from.
    pub(crate) fn restore(
        &mut self,
        clean: &Clean,
        originals: &Path,
        contents: &mut Option<Contents>,
        signals: &Signals,
    ) -> Result<(), String> {
        // Kill all processes again, because an `exec` through the Engine can start one at any time. If there was one,
        // the container must be restored again.
        self.is_restored &= !sys::signal_all(libc::SIGKILL);
        kill_all(signals)?;
        let beside_files = if self.is_restored { Ok(()) } else { self.restore_beside_files(&clean.volumes) };
        self.is_restored = beside_files.is_ok();
        beside_files.and(sockets::remove(clean, self.began, contents)).and(undo::apply(&clean.undo, originals))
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
    while sys::signal_all(libc::SIGKILL) {
        while matches!(sys::reap(), Reaped::Child { .. }) {}
        if !sys::signal_all(libc::SIGKILL) {
            break;
        }
        if clock::boot_ms() > give_up_at {
            return Err("a process cannot be killed".to_owned());
        }
        let mut fds = [rustix::event::PollFd::new(signals, rustix::event::PollFlags::IN)];
        let timeout = rustix::event::Timespec { tv_sec: 0, tv_nsec: LOOK_MS * 1_000_000 };
        let _ = rustix::event::poll(&mut fds, Some(&timeout));
        signals.drain();
    }
    Ok(())
}
