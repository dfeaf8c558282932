//! Checks the state directory and the free space on its disk.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use super::check::{Check, CheckState};
use crate::render::format::bytes;
use crate::state_dir::StateDir;

/// Less free disk space than this causes a warning. It is enough for the images of the smallest realistic build.
const FREE_BYTES_MIN: u64 = 1_000_000_000;

pub(super) fn check() -> Vec<Check> {
    let name = "state directory";
    let dir = match StateDir::path() {
        Ok(dir) => dir,
        Err(failure) => return vec![Check::problem(name, failure)],
    };
    let existing = nearest_existing(&dir);
    let written = tempfile::tempfile_in(&existing).and_then(|mut file| file.write_all(b"longshore"));
    let check = match written {
        Ok(()) => Check::new(name, CheckState::Ok, dir.display().to_string()),
        Err(error) => {
            Check::new(name, CheckState::Problem, format!("{} cannot be written: {error}", existing.display()))
                .hint("fix its permissions, or name another one in LONGSHORE_STATE")
        }
    };
    vec![check, free_space(&existing)]
}

fn free_space(dir: &Path) -> Check {
    let name = "disk";
    let free = match rustix::fs::statvfs(dir) {
        Ok(disk) => disk.f_bavail.saturating_mul(disk.f_frsize),
        Err(error) => {
            let found = format!("cannot measure the free space at {}: {error}", dir.display());
            return Check::new(name, CheckState::Warning, found);
        }
    };
    let found = format!("{} free at {}", bytes(free), dir.display());
    if free >= FREE_BYTES_MIN {
        return Check::new(name, CheckState::Ok, found);
    }
    Check::new(name, CheckState::Warning, found).hint("free some space: logs and sources are stored there")
}

/// Returns `dir` if it exists, or else its nearest existing ancestor. The state directory does not exist before the
/// first run.
pub(super) fn nearest_existing(dir: &Path) -> PathBuf {
    let absolute = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    absolute.ancestors().find(|ancestor| ancestor.is_dir()).unwrap_or(Path::new("/")).to_owned()
}
