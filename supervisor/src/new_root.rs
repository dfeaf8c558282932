//! Under gVisor, the supervisor enters its root itself (`docs/internals/decisions/roots.md`).

use std::path::{Path, PathBuf};
use std::{fs, io};

use longshore_supervisor::wire::{EnterRoot, ROOTS_AT};
use rustix::mount::mount_bind;
use rustix::process::{chdir, chroot};
use rustix::thread::{CapabilitySet, capabilities, remove_capability_from_bounding_set, set_capabilities};

use crate::mounts;

/// The capabilities that the container has only for this. The second is needed to give up both for good.
const LENT: [CapabilitySet; 2] = [CapabilitySet::SYS_ADMIN, CapabilitySet::SETPCAP];

/// Only the last call leaves [`ROOTS_AT`] behind, so no command starts after an error.
pub(crate) fn enter(EnterRoot { at, moves }: &EnterRoot) -> io::Result<()> {
    let moves = moves.iter().map(|(from, to)| Ok((fs::canonicalize(from)?, at.join(to))));
    let moves = moves.collect::<io::Result<Vec<_>>>()?;
    let mut all = mounts::read();
    all.retain(|mount| mount.at != Path::new("/") && mount.at != Path::new(ROOTS_AT));
    all.sort_by(|one, other| one.at.cmp(&other.at));
    // Without this, the new root would be missing from `/proc/mounts`.
    mount_bind(at, at)?;
    for mount in all {
        let moved = moves.iter().find_map(|(from, to)| Some((to, mount.at.strip_prefix(from).ok()?)));
        let (to, below) = moved.ok_or_else(|| io::Error::other(format!("it would lack {}", mount.at.display())))?;
        mount_bind(&mount.at, to.iter().chain(below).collect::<PathBuf>())?;
    }
    let mut sets = capabilities(None)?;
    for capability in LENT {
        remove_capability_from_bounding_set(capability)?;
        for set in [&mut sets.effective, &mut sets.permitted, &mut sets.inheritable] {
            set.remove(capability);
        }
    }
    set_capabilities(None, sets)?;
    // gVisor refuses `pivot_root` for a container's first root.
    chdir(at)?;
    Ok(chroot(".")?)
}
