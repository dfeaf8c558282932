//! A container's own layer on the Engine's disk: all that differs from its image. The worker sees it only where it runs
//! beside the Engine, with the rights to read it.

use std::fs::{DirEntry, FileType};
use std::io;
use std::path::{Path, PathBuf};

use bollard::models::ContainerInspectResponse;

/// The layer's directory, if the storage driver names one.
pub(crate) fn layer_of(inspected: &ContainerInspectResponse) -> Option<PathBuf> {
    inspected.graph_driver.as_ref()?.data.get("UpperDir").map(PathBuf::from)
}

/// Calls `found` for every entry below a directory, with its path there. Links are not followed.
pub(crate) fn walk(root: &Path, mut found: impl FnMut(&Path, &DirEntry, FileType) -> io::Result<()>) -> io::Result<()> {
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(root.join(&directory))? {
            let entry = entry?;
            let kind = entry.file_type()?; // the directory has it: no look at the file itself
            let path = directory.join(entry.file_name());
            found(&path, &entry, kind)?;
            if kind.is_dir() {
                directories.push(path);
            }
        }
    }
    Ok(())
}
