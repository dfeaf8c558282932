//! The facts about a container's files that can make a commit fail. The worker collects them if it can see the
//! container's layer on disk. Otherwise the supervisor does.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use serde::{Deserialize, Serialize};

/// The name prefix of whiteout files. In a layer, `.wh.name` means that `name` was deleted. So no layer can hold a file
/// of such a name.
const RESERVED: &[u8] = b".wh.";

/// The most files that are reported. This is enough to help find the others, and few enough for one frame and one log
/// line.
const FILES_MAX: usize = 5;

/// A sparse file is reported only if its holes add up to this size, because every database and core dump has some
/// holes. Writing 64 MiB of zeros takes 0.4 s of a commit.
const HOLES_BYTES_MIN: u64 = 64 << 20;

/// The files of a container's own layer, as a commit sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contents {
    /// Files that no image can hold because of their names: the first few, by their paths in the container.
    pub reserved: Vec<String>,
    /// Sparse files, those with the largest holes first.
    pub sparse: Vec<SparseFile>,
    /// The total size of all files. A commit writes as much, because it writes holes as zeros.
    pub bytes: u64,
    /// How many bytes are free for the commit.
    pub free: Option<u64>,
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
    /// Whether no layer can hold a file of this name.
    pub fn is_reserved(name: &[u8]) -> bool {
        name.starts_with(RESERVED)
    }

    /// Adds an entry of any type, by its path below the container's root.
    pub fn add_name(&mut self, path: &Path) {
        let reserved = path.file_name().is_some_and(|name| Self::is_reserved(name.as_bytes()));
        if reserved && self.reserved.len() < FILES_MAX {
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
