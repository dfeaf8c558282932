//! Records a baseline: the state of a container's overlay upper directory while the container has exactly the parent
//! step's files. The container can later be reset to that state.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::entry::{Entry, Stamp};
use super::mount::Overlay;
use super::unfit::{Obstacle, Unfit};
use super::walk;
use crate::wire::FileTime;

/// The most entries in a baseline. Each reset checks all of them, at a few microseconds each. With more entries, it is
/// soon cheaper to create a container from the snapshot, because its upper directory starts empty.
const ENTRIES_MAX: usize = 2_000;

/// How long to wait until the kernel's clock for file timestamps has certainly advanced. That clock ticks at least
/// every 10 ms, and two changes within one tick get the same timestamp.
const TICK_MAX: Duration = Duration::from_millis(20);

/// The magic numbers of ext4, XFS and Btrfs. These file systems update a file's ctime even for a write through `mmap`,
/// which tmpfs may not do.
const EXACT_FILE_SYSTEMS: [i128; 3] = [0xef53, 0x5846_5342, 0x9123_683e];

/// The state that a reset restores: the image, plus the upper directory as it was recorded.
#[derive(Debug)]
pub struct Baseline {
    pub(super) overlay: Overlay,
    /// The entries, keyed by their paths relative to the upper directory. Only metadata is recorded, so these files
    /// cannot be restored if a step changes them.
    pub(super) entries: HashMap<PathBuf, Entry>,
    /// Files that were copied into the upper directory after the baseline was taken. Each is identical to the image's
    /// file as long as its [`Stamp`] (inode, size and ctime) is unchanged.
    pub(super) copies: HashMap<PathBuf, Stamp>,
    /// Whether the upper directory's file system updates a file's ctime on every change.
    has_exact_times: bool,
    /// A measure of wasted work: how many unchanged entries have been checked so far, not counting the first
    /// `IDLE_FREE` of each comparison. The container is replaced when this passes `IDLE_MAX` in [`diff`](super::diff).
    pub(super) idle: usize,
    pub(super) commits_exactly: bool,
}

impl Baseline {
    /// Records the state of the upper directory. `root` is the ctime of `/` inside the container, which is used to
    /// verify that this is the right directory.
    pub fn take(overlay: Overlay, root: Option<FileTime>) -> Result<Self, Unfit> {
        overlay.check_rights()?;
        overlay.check_seen()?;
        let mut entries = HashMap::new();
        let mut note = |path: PathBuf| {
            if entries.len() > ENTRIES_MAX {
                return Err(Obstacle::Worn.because("earlier steps wrote too many files in it"));
            }
            let entry = Entry::read(&overlay.upper.join(&path), overlay.prefix())?;
            entries.extend(entry.map(|entry| (path, entry)));
            Ok(())
        };
        note(PathBuf::new())?;
        walk(&overlay.upper, |path, _, _| note(path.to_owned()))?;
        let system = i128::from(rustix::fs::statfs(&overlay.upper).map_err(io::Error::from)?.f_type);
        let has_exact_times = EXACT_FILE_SYSTEMS.contains(&system);
        let baseline =
            Self { overlay, entries, copies: HashMap::new(), has_exact_times, idle: 0, commits_exactly: true };
        baseline.check_root(root)?;
        baseline.ensure_changes_show()?;
        Ok(baseline)
    }

    /// Makes sure that any later change to a file gives it a different ctime than the recorded one. This may wait for
    /// the kernel's clock to advance.
    fn ensure_changes_show(&self) -> Result<(), Unfit> {
        let times = self.entries.values().filter_map(|entry| match entry {
            Entry::File(stamp) => Some(stamp.changed),
            Entry::Directory(_) | Entry::Whiteout => None,
        });
        let Some(newest) = times.max() else { return Ok(()) };
        if !self.times_show_changes(newest) || age(newest).is_none() {
            return Err(Obstacle::Unreadable.because("the times of the Engine's file system may not show every change"));
        }
        // Wait until the kernel's clock has advanced past the newest ctime. The wait is usually zero, because
        // committing the container has already taken that long.
        std::thread::sleep(until_tick(newest));
        Ok(())
    }

    /// Whether ctimes on this file system are precise enough to reveal every change. With small inodes, ext4 keeps only
    /// whole seconds.
    pub(super) fn times_show_changes(&self, sample: FileTime) -> bool {
        self.has_exact_times && sample.nanos != 0
    }

    /// Checks that the upper directory really belongs to the container, by comparing its ctime with `changed`, the
    /// ctime of `/` inside the container. The path alone proves nothing, because the Docker Engine may run in a
    /// different mount namespace.
    pub(super) fn check_root(&self, changed: Option<FileTime>) -> Result<(), Unfit> {
        let changed = changed.ok_or_else(|| Obstacle::Unreadable.because("its supervisor is of an earlier release"))?;
        if changed == FileTime::changed(&fs::metadata(&self.overlay.upper)?) {
            Ok(())
        } else {
            Err(Obstacle::Unreadable.because("the worker does not see its upper directory"))
        }
    }
}

/// How long to wait until a new change to a file is certain to get a later ctime than `changed`.
pub(super) fn until_tick(changed: FileTime) -> Duration {
    TICK_MAX.saturating_sub(age(changed).unwrap_or_default())
}

/// How long ago `time` was. Returns `None` for a time in the future.
fn age(time: FileTime) -> Option<Duration> {
    let time = Duration::from_secs(time.secs.unsigned_abs()) + Duration::from_nanos(time.nanos.unsigned_abs());
    SystemTime::now().duration_since(UNIX_EPOCH + time).ok()
}
