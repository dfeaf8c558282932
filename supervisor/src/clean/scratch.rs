//! Between commands, cleans the directories that no snapshot keeps: declared VOLUMEs, tmpfs mounts (`/dev/shm` among
//! them), and message queues.

use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

use longshore_supervisor::attributes::{self, Attributes};
use rustix::fs::{Mode, OFlags, Stat};
use rustix::process::{Gid, Uid};

use crate::files;
use crate::mounts::Mount;

/// These paths and everything under them belong to the Engine: no command writes there, and they are not emptied.
const ENGINE_PATHS: [&str; 3] = ["/dev/longshore", "/proc", "/sys"];

/// These two mounts are never emptied. `/` holds the step's files, and the `dev` module restores `/dev`.
const NOT_SCRATCH: [&str; 2] = ["/", "/dev"];

/// All scratch directories, as they were when the first command came.
pub(super) struct ScratchDirs(Vec<ScratchDir>);

struct ScratchDir {
    path: PathBuf,
    /// The directory is opened once and kept open, because a command could redirect its path by changing a symbolic
    /// link. A command cannot change the mount itself.
    directory: OwnedFd,
    stat: Stat,
    attributes: Option<Attributes>,
    /// If set, the reason why emptying this directory would not give it the state that it has in a new container.
    not_restorable: Option<&'static str>,
}

impl ScratchDirs {
    pub(super) fn take(volumes: &[String], mounts: &[Mount]) -> Self {
        let mounted = mounts.iter().filter(|mount| is_scratch(mount)).map(|mount| mount.at.clone());
        let mut paths: Vec<PathBuf> = volumes.iter().map(PathBuf::from).chain(mounted).collect();
        paths.sort_unstable();
        paths.dedup();
        Self(paths.into_iter().filter_map(|path| ScratchDir::take(path, mounts)).collect())
    }

    /// Empties each directory, and restores its mode, owner and modification time.
    pub(super) fn restore(&self, volumes: &[String]) -> Result<(), String> {
        let mut result = Ok(());
        for place in &self.0 {
            let restored = place.restore().map_err(|reason| format!("{}: {reason}", place.path.display()));
            result = result.and(restored);
        }
        let unknown = volumes.iter().find(|volume| !self.0.iter().any(|place| place.path == Path::new(volume)));
        result.and(unknown.map_or(Ok(()), |volume| Err(format!("the volume {volume} was not there at the start"))))
    }
}

/// Whether a mount must be emptied between commands. This is true for the message queue mount and for the container's
/// tmpfs mounts. It is false for a partial tmpfs mount that only masks a file such as `/proc/kcore`.
fn is_scratch(mount: &Mount) -> bool {
    let allowed = !ENGINE_PATHS.iter().any(|other| mount.at.starts_with(other))
        && !NOT_SCRATCH.iter().any(|other| mount.at == Path::new(other));
    let whole = mount.root == Path::new("/") && mount.at.is_dir();
    allowed && whole && !mount.read_only && matches!(mount.kind.as_str(), "tmpfs" | "mqueue")
}

impl ScratchDir {
    fn take(path: PathBuf, mounts: &[Mount]) -> Option<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let directory = rustix::fs::open(&path, flags, Mode::empty()).ok()?;
        let stat = rustix::fs::fstat(&directory).ok()?;
        let holds_mount = |mount: &Mount| mount.at != path && mount.at.starts_with(&path);
        let not_restorable = if mounts.iter().any(holds_mount) {
            Some("another mount lies in it")
        } else if files::is_empty(directory.as_fd()) != Ok(true) {
            Some("it had content at the start, which a new container would have again")
        } else {
            None
        };
        let attributes = attributes::read(&directory).ok();
        Some(Self { path, directory, stat, attributes, not_restorable })
    }

    fn restore(&self) -> Result<(), String> {
        if let Some(reason) = self.not_restorable {
            return Err(reason.to_owned());
        }
        files::empty(&self.directory)?;
        let owner = (Some(Uid::from_raw(self.stat.st_uid)), Some(Gid::from_raw(self.stat.st_gid)));
        let now = rustix::fs::fstat(&self.directory).map_err(|error| error.to_string())?;
        let explain = |error: rustix::io::Errno| error.to_string();
        if (now.st_uid, now.st_gid) != (self.stat.st_uid, self.stat.st_gid) {
            rustix::fs::fchown(&self.directory, owner.0, owner.1).map_err(explain)?;
        }
        if now.st_mode != self.stat.st_mode {
            rustix::fs::fchmod(&self.directory, Mode::from_raw_mode(self.stat.st_mode & 0o7777)).map_err(explain)?;
        }
        if (now.st_mtime, now.st_mtime_nsec) != (self.stat.st_mtime, self.stat.st_mtime_nsec) {
            let nanos = i64::try_from(self.stat.st_mtime_nsec).unwrap_or(0);
            files::set_mtime(&self.directory, self.stat.st_mtime, nanos).map_err(explain)?;
        }
        // Fail if the directory's extended attributes have changed. A default ACL, for instance, would change the modes
        // of the next command's files.
        if attributes::read(&self.directory).ok() != self.attributes {
            return Err("its extended attributes were changed".to_owned());
        }
        Ok(())
    }
}
