//! Describes the properties of a container's files that can make `docker commit` fail: reserved names, sparse files and
//! the total size. The worker collects this data if it can read the container's layer on disk. Otherwise the supervisor
//! collects it.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use serde::{Deserialize, Serialize};

/// The name prefix of whiteout files. In a layer, `.wh.name` means that `name` was deleted. So no layer can hold a file
/// of such a name.
const RESERVED: &[u8] = b".wh.";

/// The only file of a layer that a worker of 0.4.0 has left unfinished. The supervisor does not start in a root that has
/// this file, and exits with [`EXIT_PLACEHOLDER`].
pub const MARKER: &str = ".longshore-placeholder";

/// The supervisor's exit code if its root has the [`MARKER`] (`EX_DATAERR`).
pub const EXIT_PLACEHOLDER: u8 = 65;

/// The maximum number of problematic files that are reported. A few examples help the user find the rest, and still fit
/// into one frame and one log line.
const FILES_MAX: usize = 5;

/// A sparse file is reported only if its holes add up to at least this size, because every database and core dump has
/// some holes. A commit writes holes as zeros, which takes 0.4 s for 64 MiB.
const HOLES_BYTES_MIN: u64 = 64 << 20;

/// A summary of the files in a container's writable layer, used to predict problems with committing it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contents {
    /// The paths of the first few files whose names begin with `.wh.`, which an image cannot contain.
    pub reserved: Vec<String>,
    /// Sparse files, those with the largest holes first.
    pub sparse: Vec<SparseFile>,
    /// The total apparent size of all files. A commit writes this many bytes, because it fills the holes of sparse
    /// files with zeros.
    pub bytes: u64,
    /// How many bytes are free for the commit.
    pub free: Option<u64>,
    /// The size of the whole disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_bytes: Option<u64>,
    /// Whether the root has the [`MARKER`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_marker: bool,
}

/// A file with large holes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SparseFile {
    /// The file's path in the container.
    pub path: String,
    /// The file's apparent size.
    pub bytes: u64,
    /// How many bytes the file uses on disk.
    pub stored: u64,
}

impl Contents {
    /// Records the size of the layer's disk, and its free space. That includes the blocks reserved for root, because
    /// the Engine runs as root.
    pub fn note_disk(&mut self, disk: &rustix::fs::StatVfs) {
        self.free = Some(disk.f_bfree.saturating_mul(disk.f_frsize));
        self.disk_bytes = Some(disk.f_blocks.saturating_mul(disk.f_frsize));
    }

    /// Whether a file name is reserved for whiteouts, so that an image layer cannot contain the file.
    pub fn is_reserved(name: &[u8]) -> bool {
        name.starts_with(RESERVED)
    }

    /// Records an entry of any type if its name is reserved. `path` is relative to the container's root.
    pub fn add_name(&mut self, path: &Path) {
        let name = path.file_name().unwrap_or_default().as_bytes();
        self.has_marker |= name == MARKER.as_bytes() && path.strip_prefix(".").unwrap_or(path) == Path::new(MARKER);
        if Self::is_reserved(name) && self.reserved.len() < FILES_MAX {
            self.reserved.push(shown(path));
        }
    }

    /// Adds a regular file, as `stat` describes it: its length, its blocks of 512 bytes, and its number of hard links.
    pub fn add_file(&mut self, path: &Path, bytes: u64, blocks: u64, links: u64) {
        // Divide the size by the number of hard links. A commit writes a file once, but this function is called for
        // each of its names.
        self.bytes += bytes / links.max(1);
        let stored = blocks * 512;
        if bytes.saturating_sub(stored) >= HOLES_BYTES_MIN {
            self.sparse.push(SparseFile { path: shown(path), bytes, stored });
            self.sparse.sort_by_key(|file| std::cmp::Reverse(file.bytes - file.stored));
            self.sparse.truncate(FILES_MAX);
        }
    }
}

fn shown(path: &Path) -> String {
    format!("/{}", path.strip_prefix(".").unwrap_or(path).display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_names_and_sparse_files_are_reported_by_their_paths() {
        let mut contents = Contents::default();
        for path in ["a/.wh.b", "./.wh..wh..opq", ".wh", "a.wh.b", "a/.wh.dir/inside"] {
            contents.add_name(Path::new(path));
        }
        assert_eq!(contents.reserved, ["/a/.wh.b", "/.wh..wh..opq"]);
        let mb = 1 << 20;
        contents.add_file(Path::new("whole"), 100 * mb, 100 * mb / 512, 1);
        contents.add_file(Path::new("some"), 100 * mb, 0, 2);
        contents.add_file(Path::new("more"), 200 * mb, 8, 1);
        contents.add_file(Path::new("small"), 10 * mb, 0, 1);
        assert_eq!(contents.bytes, 360 * mb);
        let sparse: Vec<_> = contents.sparse.iter().map(|file| (file.path.as_str(), file.stored)).collect();
        assert_eq!(sparse, [("/more", 4096), ("/some", 0)]);
    }
}
