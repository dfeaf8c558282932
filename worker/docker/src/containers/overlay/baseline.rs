//! A container's upper directory while it has exactly its parent's files.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use longshore_supervisor::wire::FileTime;

use super::entry::Entry;
use super::mount::Overlay;
use crate::containers::walk;

/// Each reset looks at all entries again, some microseconds each. Beyond this, a container from the snapshot soon pays
/// off: its upper directory starts empty.
const ENTRIES_MAX: usize = 2_000;

/// The kernel's clock for files advances every 10 ms or sooner. Two changes within one tick get the same time.
const TICK_MAX: Duration = Duration::from_millis(20);

/// The magic numbers of ext4, XFS and Btrfs. They also move a file's change time for a write through `mmap`; tmpfs may not.
const EXACT_FILE_SYSTEMS: [i128; 3] = [0xef53, 0x5846_5342, 0x9123_683e];

/// What a reset returns to.
#[derive(Debug)]
pub(crate) struct Baseline {
    pub(super) overlay: Arc<Overlay>,
    /// By their paths in the upper directory, whose own path is empty.
    pub(super) entries: HashMap<PathBuf, Entry>,
}

impl Baseline {
    /// Notes the upper directory. Blocks.
    pub(crate) fn take(overlay: Arc<Overlay>) -> io::Result<Self> {
        overlay.check_rights()?;
        let mut entries = HashMap::from([(PathBuf::new(), Entry::read(&overlay.upper, overlay.prefix)?)]);
        walk(&overlay.upper, |path, entry, _| {
            if entries.len() > ENTRIES_MAX {
                return Err(io::Error::other(format!("earlier steps wrote more than {ENTRIES_MAX} files in it")));
            }
            entries.insert(path.to_owned(), Entry::read(&entry.path(), overlay.prefix)?);
            Ok(())
        })?;
        let baseline = Self { overlay, entries };
        baseline.ensure_changes_show()?;
        Ok(baseline)
    }

    /// Makes sure that a file that is changed from now on gets another change time.
    fn ensure_changes_show(&self) -> io::Result<()> {
        let times = self.entries.values().filter_map(|entry| match entry {
            Entry::File { changed, .. } => Some(*changed),
            Entry::Directory(_) | Entry::Whiteout => None,
        });
        let Some(newest) = times.max() else { return Ok(()) };
        let system = i128::from(rustix::fs::statfs(&self.overlay.upper)?.f_type);
        if newest.nanos == 0 || !EXACT_FILE_SYSTEMS.contains(&system) {
            return Err(io::Error::other("the times of the Engine's file system may not show every change"));
        }
        let newest =
            Duration::from_secs(newest.secs.unsigned_abs()) + Duration::from_nanos(newest.nanos.unsigned_abs());
        let age = SystemTime::now().duration_since(UNIX_EPOCH + newest).map_err(io::Error::other)?;
        // Usually zero: the container was committed meanwhile.
        std::thread::sleep(TICK_MAX.saturating_sub(age));
        Ok(())
    }

    /// Checks that the upper directory is the root that the supervisor sees. The Engine may have another mount namespace,
    /// in which the same path is another directory.
    pub(crate) fn check_root(&self, changed: Option<FileTime>) -> io::Result<()> {
        let changed = changed.ok_or_else(|| io::Error::other("its supervisor is of an earlier release"))?;
        if changed == FileTime::changed(&fs::metadata(&self.overlay.upper)?) {
            Ok(())
        } else {
            Err(io::Error::other("the worker does not see its upper directory"))
        }
    }
}
