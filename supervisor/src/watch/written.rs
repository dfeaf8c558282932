//! Adds up the sizes of the files that were created or changed since a given time. The scan runs in small batches. A
//! changed file counts with its full size, because overlayfs copies the whole file into the container's layer.

use std::collections::BTreeSet;
use std::ffi::CString;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, openat, statat};
use rustix::io::Errno;

use crate::sandbox::tree;
use crate::sys;

/// How many files one call of `advance` examines, which takes about 2 ms.
const FILES_AT_ONCE: usize = 1000;

/// The smallest size that is counted for a file, because even an empty file uses an inode.
const FILE_BYTES_MIN: u64 = 256;

/// The magic numbers of file systems that use memory instead of disk space: tmpfs, proc, sysfs, devpts, mqueue, cgroup
/// and cgroup2.
const NO_DISK: [u64; 7] = [0x0102_1994, 0x9fa0, 0x6265_6572, 0x1cd1, 0x1980_0202, 0x0027_e0eb, 0x6367_7270];

/// An amount of disk space and inodes.
#[derive(Clone, Copy, Default)]
pub(super) struct Written {
    pub(super) bytes: u64,
    /// The number of files, including directories and links.
    pub(super) files: u64,
}

impl Written {
    pub(super) fn plus(self, other: Self) -> Self {
        Self { bytes: self.bytes.saturating_add(other.bytes), files: self.files.saturating_add(other.files) }
    }

    pub(super) fn minus(self, other: Self) -> Self {
        Self { bytes: self.bytes.saturating_sub(other.bytes), files: self.files.saturating_sub(other.files) }
    }
}

pub(super) struct Measuring {
    /// Only files with a later ctime are counted. The value is measured from the Unix epoch. A command cannot cheat,
    /// because it can set neither a file's ctime nor the clock.
    since: Duration,
    /// The stack of directories that are being read. It holds open descriptors instead of paths, because a deep path
    /// could exceed the kernel's length limit.
    open: Vec<Dir>,
    /// What has been counted so far.
    pub(super) written: Written,
    /// The part of `written` that lies outside the caches, which other commands write to as well.
    pub(super) own: Written,
    /// The device and inode of each cache.
    caches: Vec<(u64, u64)>,
    /// While a cache is being read, how many directories are open above it.
    above_cache: Option<usize>,
    /// Whether read-only mounts, such as shared data sets, are skipped. A read-only root has writable mounts below it.
    skips_read_only: bool,
    /// Whether a directory was left out: each level of a tree needs a descriptor, and this process can run out of them.
    pub(super) is_partial: bool,
}

impl Measuring {
    pub(super) fn since(moment: SystemTime, caches: &[String]) -> Self {
        let since = moment.duration_since(UNIX_EPOCH).unwrap_or_default();
        let written = Written { bytes: deleted_but_open(), files: 0 };
        let root = enter(rustix::fs::CWD, &c"/".into(), false);
        let skips_read_only = !is_read_only(&rustix::fs::statfs("/"));
        let is_partial = root.is_err();
        let caches = caches.iter().filter_map(|path| fs::metadata(path).ok()).map(|it| (it.dev(), it.ino())).collect();
        let open = root.into_iter().flatten().collect();
        Self { since, open, written, own: written, caches, above_cache: None, skips_read_only, is_partial }
    }

    /// Counts the next batch of files. Returns true once all files have been counted.
    pub(super) fn advance(&mut self) -> bool {
        for _ in 0..FILES_AT_ONCE {
            let depth = self.open.len();
            self.above_cache.take_if(|above| depth <= *above);
            let Some(dir) = self.open.last_mut() else { break };
            let Some(Ok(entry)) = dir.read() else {
                self.open.pop();
                continue;
            };
            let name = entry.file_name().to_owned();
            let Some(parent) = dir.fd().ok().filter(|_| !matches!(name.to_bytes(), b"." | b"..")) else { continue };
            let Ok(stat) = statat(parent, &name, AtFlags::SYMLINK_NOFOLLOW) else { continue };
            let is_dir = FileType::from_raw_mode(stat.st_mode) == FileType::Directory;
            let changed = Duration::new(whole(stat.st_ctime), u32::try_from(stat.st_ctime_nsec).unwrap_or(0));
            if changed > self.since {
                let names = if is_dir { 1 } else { whole(stat.st_nlink).max(1) };
                let file =
                    Written { bytes: (whole(stat.st_blocks) * 512).div_ceil(names).max(FILE_BYTES_MIN), files: 1 };
                self.written = self.written.plus(file);
                if self.above_cache.is_none() {
                    self.own = self.own.plus(file);
                }
            }
            if self.caches.contains(&(whole(stat.st_dev), whole(stat.st_ino))) {
                self.above_cache.get_or_insert(depth);
            }
            match is_dir.then(|| enter(parent, &name, self.skips_read_only)) {
                Some(Ok(below)) => self.open.extend(below),
                Some(Err(Errno::MFILE | Errno::NFILE | Errno::NOMEM)) => self.is_partial = true,
                Some(Err(_)) | None => {}
            }
        }
        self.open.is_empty()
    }
}

/// Measures in one go, which blocks for as long as `find /` takes.
pub(crate) fn bytes_written_since(moment: SystemTime) -> u64 {
    let mut measuring = Measuring::since(moment, &[]);
    while !measuring.advance() {}
    measuring.written.bytes
}

/// Converts a field of `stat` to `u64`. The fields have different types on different architectures.
pub(crate) fn whole(number: impl TryInto<u64>) -> u64 {
    number.try_into().unwrap_or(0)
}

fn is_on_disk(about: rustix::io::Result<rustix::fs::StatFs>) -> bool {
    about.is_ok_and(|about| !NO_DISK.contains(&whole(about.f_type)))
}

fn is_read_only(about: &rustix::io::Result<rustix::fs::StatFs>) -> bool {
    about.as_ref().is_ok_and(|about| whole(about.f_flags) & rustix::fs::StatVfsMountFlags::RDONLY.bits() != 0)
}

/// Opens a directory. Returns `None` if it is not on a disk, or is read-only and should be skipped for that.
fn enter(parent: impl std::os::fd::AsFd, name: &CString, skips_read_only: bool) -> Result<Option<Dir>, Errno> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let dir = openat(parent, name, flags, Mode::empty())?;
    let about = rustix::fs::fstatfs(&dir);
    (!(skips_read_only && is_read_only(&about)) && is_on_disk(about)).then(|| Dir::new(dir)).transpose()
}

/// Returns the disk space used by files that are deleted but still open, such as those from `tmpfile(3)`.
fn deleted_but_open() -> u64 {
    let mut seen = BTreeSet::new();
    let mut bytes = 0;
    for process in tree::pids().map(|pid| PathBuf::from(format!("/proc/{pid}"))) {
        let Ok(owner) = fs::metadata(&process) else { continue };
        // Act as the process's owner. The container's root lacks `CAP_SYS_PTRACE`, so it cannot read the descriptors of
        // other users.
        sys::acting_as(owner.uid(), owner.gid(), || {
            for path in fs::read_dir(process.join("fd")).into_iter().flatten().flatten().map(|entry| entry.path()) {
                if let Some(file) = fs::metadata(&path).ok().filter(fs::Metadata::is_file)
                    // Recognize a deleted file by the suffix of its link in `/proc`. The link count cannot identify a
                    // deleted file, because gVisor leaves it at 1.
                    && fs::read_link(&path).is_ok_and(|name| name.as_os_str().as_encoded_bytes().ends_with(b" (deleted)"))
                    && is_on_disk(rustix::fs::statfs(&path))
                    && seen.insert((file.dev(), file.ino()))
                {
                    bytes += file.blocks() * 512;
                }
            }
        });
    }
    bytes
}
