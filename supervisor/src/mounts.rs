//! Lists the mounts of a process, and moves mounts between namespaces, which needs `SYS_ADMIN` and Linux 5.2.

use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use rustix::fs::CWD;
use rustix::mount::{MoveMountFlags, OpenTreeFlags, move_mount, open_tree};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// One line of `mountinfo`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mount {
    /// The mount's id.
    pub id: u64,
    /// The id of the mount on which this one sits.
    pub parent: u64,
    /// The directory within the file system that is mounted. `/` means the whole file system.
    pub root: PathBuf,
    /// The mount point.
    pub at: PathBuf,
    /// Whether the mount or its file system is read-only.
    pub read_only: bool,
    /// The file system's type.
    pub kind: String,
    /// The file system's options. For cgroup v1 they name the controllers.
    pub options: String,
}

/// This process's mounts; none where `/proc` is missing.
pub fn read() -> Vec<Mount> {
    of(Path::new("/proc/self")).unwrap_or_default()
}

/// The mounts of the process that has this directory in `/proc`.
pub fn of(process: &Path) -> io::Result<Vec<Mount>> {
    Ok(std::fs::read(process.join("mountinfo"))?.split(|byte| *byte == b'\n').filter_map(parse).collect())
}

/// Parses a line of the form `id parent major:minor root at options optional* - kind source options`.
fn parse(line: &[u8]) -> Option<Mount> {
    let mut fields = line.split(|byte| *byte == b' ');
    let id = text(fields.next()?).parse().ok()?;
    let parent = text(fields.next()?).parse().ok()?;
    let root = path(fields.nth(1)?);
    let at = path(fields.next()?);
    let options = text(fields.next()?);
    let mut rest = fields.skip_while(|field| *field != b"-").skip(1);
    let kind = text(rest.next()?);
    let of_system = text(rest.nth(1)?);
    let read_only = [&options, &of_system].iter().any(|options| options.split(',').any(|option| option == "ro"));
    Some(Mount { id, parent, root, at, read_only, kind, options: of_system })
}

fn text(field: &[u8]) -> String {
    String::from_utf8_lossy(field).into_owned()
}

/// Decodes the octal escapes in a path, such as `\040`, which stand for whitespace.
fn path(field: &[u8]) -> PathBuf {
    let mut bytes = Vec::with_capacity(field.len());
    let mut rest = field;
    while let Some((first, tail)) = rest.split_first() {
        let octal = (*first == b'\\').then(|| tail.get(..3)).flatten();
        let byte = octal.and_then(|digits| u8::from_str_radix(std::str::from_utf8(digits).ok()?, 8).ok());
        bytes.push(byte.unwrap_or(*first));
        rest = if byte.is_some() { &tail[3..] } else { tail };
    }
    PathBuf::from(OsString::from_vec(bytes))
}

/// Whether this path is a mount point.
pub fn is_mount_point(mounts: &[Mount], path: &Path) -> bool {
    mounts.iter().any(|mount| mount.at == path)
}

/// Enters a mount namespace, and takes its root directory. No other thread may share this thread's root.
pub fn enter(namespace: impl AsFd) -> io::Result<()> {
    Ok(move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Mount))?)
}

/// Returns a bind mount of a directory and of all mounts below it, which is not attached anywhere.
pub fn clone(path: &Path) -> io::Result<OwnedFd> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_RECURSIVE;
    Ok(open_tree(CWD, path, flags)?)
}

/// Attaches a [clone] in this thread's mount namespace.
pub fn attach(tree: impl AsFd, at: &Path) -> io::Result<()> {
    Ok(move_mount(tree, "", CWD, at, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_mountinfo_is_read() {
        let line = br"36 35 98:0 /mnt1 /a\040b\134 rw,noatime master:1 shared:2 - ext3 /dev/root ro,errors=continue";
        let mount = parse(line).unwrap();
        assert_eq!((mount.id, mount.parent), (36, 35));
        assert_eq!((mount.root, mount.at), (PathBuf::from("/mnt1"), PathBuf::from("/a b\\")));
        assert_eq!((mount.kind.as_str(), mount.read_only), ("ext3", true));
        let line = b"1 2 0:5 / /dev rw - tmpfs tmpfs rw,size=65536k";
        assert!(!parse(line).unwrap().read_only);
        assert_eq!(parse(b""), None);
        assert_eq!(parse(b"1 2 0:5 / /dev rw - tmpfs"), None);
    }
}
