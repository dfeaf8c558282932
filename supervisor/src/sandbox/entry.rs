//! Reads the metadata of a file, directory or link, for the replies to a sandbox's file calls.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use longshore_supervisor::attributes;
use longshore_supervisor::calls::{Entry, EntryKind};
use rustix::fs::{Mode, OFlags, open};

use crate::users::Names;

pub(super) fn of(path: &Path, names: &Names) -> io::Result<Entry> {
    let own = fs::symlink_metadata(path)?;
    let (reached, target) = if own.is_symlink() {
        (fs::metadata(path).ok(), Some(fs::canonicalize(path).or_else(|_| fs::read_link(path))?))
    } else {
        (Some(own.clone()), None)
    };
    let kind = |it: &Metadata| if it.is_dir() { EntryKind::Directory } else { EntryKind::File };
    Ok(Entry {
        path: path.display().to_string(),
        kind: reached.as_ref().map_or(EntryKind::BrokenLink, kind),
        bytes: own.len(),
        mode: reached.as_ref().unwrap_or(&own).mode() & 0o7777,
        owner: names.of_user(own.uid()),
        group: names.of_group(own.gid()),
        modified_ms: own.mtime().saturating_mul(1000).saturating_add(own.mtime_nsec() / 1_000_000),
        target: target.map(|target| target.display().to_string()),
        // Read extended attributes only from regular files, because opening a device or a pipe has side effects.
        attributes: reached.filter(Metadata::is_file).and_then(|_| of_users(path)).unwrap_or_default(),
    })
}

fn of_users(path: &Path) -> Option<BTreeMap<String, String>> {
    let file = open(path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty()).ok()?;
    let all = attributes::read(file).ok()?.into_iter().filter(|(name, _)| name.starts_with(b"user."));
    Some(all.filter_map(|(name, value)| String::from_utf8(name).ok().zip(String::from_utf8(value).ok())).collect())
}
