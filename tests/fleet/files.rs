//! The files of Engines, workers and the coordinator.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use longshore_tests::Fleet;

/// Lists everything below a directory except subdirectories. Skips other file systems, and files that are deleted
/// during the scan.
pub(crate) fn below(dir: &Path) -> Vec<(PathBuf, Metadata)> {
    let Ok(top) = dir.metadata() else { return Vec::new() };
    let mut files = Vec::new();
    for entry in dir.read_dir().into_iter().flatten().flatten() {
        match entry.metadata().ok().filter(|metadata| metadata.dev() == top.dev()) {
            Some(metadata) if metadata.is_dir() => files.extend(below(&entry.path())),
            Some(metadata) => files.push((entry.path(), metadata)),
            None => {}
        }
    }
    files
}

pub(crate) fn blob_dir(fleet: &Fleet) -> PathBuf {
    fleet.coordinator_state().join("blobs")
}

/// The blobs in the coordinator's directory, `ab/abcdef…`, the largest last.
pub(crate) fn blobs(fleet: &Fleet) -> Vec<(PathBuf, Metadata)> {
    let mut blobs = below(&blob_dir(fleet));
    blobs.retain(|(path, _)| path.parent().and_then(Path::file_name).is_some_and(|folder| folder.len() == 2));
    blobs.sort_by_key(|(_, metadata)| metadata.len());
    blobs
}

/// Makes a source directory beside the fleet's pipeline files, with one file, `text`.
pub(crate) fn write_source(fleet: &Fleet, name: &str, text: &str) {
    let dir = fleet.dir().join(name);
    std::fs::create_dir_all(&dir).expect("a directory");
    std::fs::write(dir.join("text"), text).expect("writable");
}
