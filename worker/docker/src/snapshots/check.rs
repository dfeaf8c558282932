//! Checks a container for problems before it is committed.
//!
//! - In a layer, the name `.wh.x` means that `x` was deleted. The Engine commits such a file as it is, and unpacks it
//!   as that deletion: the next step would miss both files. So such a container is not committed.
//! - The Engine writes sparse files in full. A commit that does not fit on its disk is refused before it fills the
//!   disk.

use std::path::Path;

use bollard::models::ContainerInspectResponse;
use longshore_engine::{ContainerName, EngineError};
use longshore_protocol::process::blocking;
use longshore_supervisor::overlay::Survey;
use longshore_supervisor::wire::{Contents, SparseFile};

use super::time_limit;
use crate::api::{Api, errors};
use crate::containers::layer_of;
use crate::supervised::Supervisors;

/// The storage driver that never creates files named `.wh.…` in a layer's directory, so any such file was written by a
/// step. Other drivers use such files to mark deletions.
const PLAIN_LAYERS: &str = "overlay2";

/// Podman's storage driver. It marks deletions with files named `.wh.…` if it uses FUSE, which its name does not show.
const PODMANS_LAYERS: &str = "overlay";

/// The result of checking a container before a commit, if the check has passed.
pub(super) struct Checked {
    /// A message for the user, if there is anything to report.
    pub(super) note: Option<String>,
    /// The total size of the files in the container's own layer, if the worker or the supervisor has seen them.
    pub(super) bytes: Option<u64>,
    /// The free space on the layer's disk, if the worker or the supervisor has seen it.
    pub(super) free: Option<u64>,
}

/// Refuses a container that cannot be committed as it is.
pub(super) async fn check(
    api: &Api,
    supervisors: &Supervisors,
    container: &ContainerName,
    inspected: &ContainerInspectResponse,
) -> Result<Checked, EngineError> {
    let (bytes, contents) = match survey(inspected).await.or_else(|| supervisors.contents(container)) {
        Some(contents) => (Some(contents.bytes), contents),
        None => (None, changed(api, container).await?),
    };
    check_names(&contents, container)?;
    Ok(Checked { note: assess(&contents)?, bytes, free: contents.free })
}

/// Searches the directory of the container's own layer. Returns `None` if the worker cannot read it, or if the storage
/// driver might have put `.wh.…` files of its own there.
async fn survey(inspected: &ContainerInspectResponse) -> Option<Contents> {
    let driver = inspected.graph_driver.as_ref()?.name.as_str();
    let layer = layer_of(inspected).filter(|_| [PLAIN_LAYERS, PODMANS_LAYERS].contains(&driver))?;
    let contents = blocking(move || Survey::of(&layer)).await.ok()?.contents;
    (driver == PLAIN_LAYERS || contents.reserved.is_empty()).then_some(contents)
}

/// Asks the Engine for the container's changed files, if neither the worker nor the supervisor has searched them. The
/// response has names but no sizes.
async fn changed(api: &Api, container: &ContainerName) -> Result<Contents, EngineError> {
    let call = api.client().container_changes(container.as_str());
    let changes = api.limited("list changes", time_limit::AT_LEAST, call).await;
    let mut contents = Contents::default();
    for change in changes.map_err(|error| errors::gone(error, container.as_str()))?.unwrap_or_default() {
        contents.add_name(Path::new(change.path.trim_start_matches('/')));
    }
    Ok(contents)
}

/// Refuses a container with files that no snapshot may have.
pub(crate) fn check_names(contents: &Contents, container: &ContainerName) -> Result<(), EngineError> {
    if contents.has_marker {
        return Err(EngineError::Exchanged { name: container.to_string() });
    }
    check_whiteouts(contents)
}

fn check_whiteouts(Contents { reserved, .. }: &Contents) -> Result<(), EngineError> {
    if reserved.is_empty() { Ok(()) } else { Err(EngineError::ReservedNames { files: reserved.join(", ") }) }
}

/// Refuses to make a tar of a layer whose holes would fill this disk, because a tar has them as zeros.
pub(crate) fn check_holes(Survey { contents, stored_bytes }: &Survey) -> Result<(), EngineError> {
    if contents.free.is_some_and(|free| contents.bytes.saturating_sub(*stored_bytes) > free) {
        assess(contents)?;
    }
    Ok(())
}

/// Refuses a layer that cannot be copied through a tar. Returns a note if the copy is larger than the original.
pub(crate) fn assess(contents: &Contents) -> Result<Option<String>, EngineError> {
    let Contents { sparse, bytes, free, disk_bytes, .. } = contents;
    check_whiteouts(contents)?;
    let files: Vec<String> = sparse.iter().map(shown).collect();
    let written = format!("sparse files are written in full: {}", files.join(", "));
    if let Some(free) = free.filter(|free| bytes > free) {
        let mut reason = format!("the snapshot takes {}, and {} are free", size(*bytes), size(free));
        if !files.is_empty() {
            reason = format!("{reason}; {written}");
        }
        // A worker keeps a tenth of its disk free, so smaller files fail to fit only if others have filled the disk.
        let is_large = disk_bytes.is_some_and(|disk| *bytes > disk / 10);
        return Err(if is_large { EngineError::TooLarge { reason } } else { EngineError::DiskFull { reason } });
    }
    Ok((!files.is_empty()).then_some(written))
}

fn shown(file: &SparseFile) -> String {
    format!("{} ({}, of which {} were on the disk)", file.path, size(file.bytes), size(file.stored))
}

fn size(bytes: u64) -> String {
    format!("{} MB", bytes.div_ceil(1_000_000))
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use super::*;

    /// A layer with a sparse file of one terabyte that uses no disk space.
    fn sparse() -> tempfile::TempDir {
        let layer = tempfile::tempdir().unwrap();
        fs::create_dir(layer.path().join("images")).unwrap();
        File::create(layer.path().join("images/disk")).unwrap().set_len(1_000_000_000_000).unwrap();
        fs::write(layer.path().join("small"), "small").unwrap();
        layer
    }

    #[test]
    fn a_sparse_file_that_would_fill_the_disk_is_reported_before_the_commit() {
        let layer = sparse();
        let mut contents = Survey::of(layer.path()).unwrap().contents;
        assert_eq!(contents.bytes, 1_000_000_000_005);
        assert!(contents.free.is_some());
        contents.free = Some(70_000_000_000);
        contents.disk_bytes = Some(20_000_000_000_000);
        assert!(matches!(assess(&contents), Err(EngineError::DiskFull { .. })));
        contents.disk_bytes = Some(2_000_000_000_000);
        let error = assess(&contents).unwrap_err();
        assert!(matches!(error, EngineError::TooLarge { .. }), "{error:?}");
        let words = "the snapshot takes 1000001 MB, and 70000 MB are free; sparse files are written in full: \
                     /images/disk (1000000 MB, of which 0 MB were on the disk)";
        assert!(error.to_string().ends_with(words), "{error}");
        contents.free = Some(2_000_000_000_000);
        assert!(assess(&contents).unwrap().is_some_and(|note| note.contains("/images/disk")));
    }

    #[test]
    fn files_that_no_layer_can_hold_are_reported() {
        let layer = tempfile::tempdir().unwrap();
        fs::create_dir(layer.path().join("a")).unwrap();
        for name in ["a/b", "a/.wh.b", ".wh..wh..opq"] {
            fs::write(layer.path().join(name), "").unwrap();
        }
        let error = assess(&Survey::of(layer.path()).unwrap().contents).unwrap_err().to_string();
        assert!(error.contains("/a/.wh.b") && error.contains("/.wh..wh..opq"), "{error}");
        fs::remove_file(layer.path().join("a/.wh.b")).unwrap();
        fs::remove_file(layer.path().join(".wh..wh..opq")).unwrap();
        assert_eq!(assess(&Survey::of(layer.path()).unwrap().contents).unwrap(), None);
    }
}
