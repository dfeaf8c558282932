//! The small text that git stores in place of a file in Git LFS.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::git::mirror::is_object_id;

/// The accepted values of a pointer's `version`: the current URL, and two earlier URLs that `git-lfs` still reads.
const VERSIONS: [&str; 3] =
    ["https://git-lfs.github.com/spec/v1", "https://hawser.github.com/spec/v1", "http://git-media.io/v/2"];

/// The objects that cannot be fetched, each with the reason.
pub(super) type Failures = BTreeMap<Pointer, String>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(in crate::git) struct Pointer {
    /// The SHA-256 of the content. INVARIANT: 64 hex digits, so it is safe as a file name.
    pub(super) oid: String,
    pub(super) size: u64,
    /// Whether the content must be converted by a Git LFS extension, which is a program on the author's machine.
    #[serde(skip)]
    pub(super) has_extension: bool,
}

impl Pointer {
    /// The maximum size of a pointer file. `git-lfs` never treats a larger file as a pointer.
    pub(in crate::git) const BYTES_MAX: u64 = 1023;

    /// Parses a pointer. Returns `None` for any other content, which a clone leaves unchanged.
    pub(in crate::git) fn parse(bytes: &[u8]) -> Option<Self> {
        let lines = str::from_utf8(bytes).ok()?.trim().lines().filter(|line| !line.is_empty());
        let (extensions, fields): (Vec<_>, Vec<_>) = lines.partition(|line| line.starts_with("ext-"));
        let [version, oid, size] = fields[..] else { return None };
        let oid = oid.strip_prefix("oid sha256:").filter(|oid| oid.len() == 64 && is_object_id(oid))?;
        let size = size.strip_prefix("size ")?.parse().ok()?;
        let pointer = Self { oid: oid.to_owned(), size, has_extension: !extensions.is_empty() };
        VERSIONS.contains(&version.strip_prefix("version ")?).then_some(pointer)
    }
}
