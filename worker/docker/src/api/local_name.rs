//! An image with [exchanged](crate::images::exchanged) layers works only on its own Engine. It has its snapshot's name with a suffix, so that
//! neither a person nor a released worker takes it for an ordinary image.

use longshore_protocol::SnapshotId;

const SUFFIX: &str = ".local";

/// The name of a snapshot's image if that has exchanged layers.
pub(crate) fn local_name(snapshot: &SnapshotId) -> String {
    format!("{snapshot}{SUFFIX}")
}

/// Removes the suffix of a [`local_name`].
pub(crate) fn ordinary_name(name: &str) -> &str {
    name.strip_suffix(SUFFIX).unwrap_or(name)
}

/// The [`local_name`] for a reference, if it names a snapshot that can have one.
pub(super) fn of_reference(reference: &str) -> Option<String> {
    let snapshot = SnapshotId(reference.strip_prefix("docker.io/").unwrap_or(reference).to_owned());
    let is_steps = SnapshotId::is_named_by(reference) && !snapshot.is_image() && !snapshot.is_built();
    (is_steps && !reference.ends_with(SUFFIX) && !reference.contains('@')).then(|| local_name(&snapshot))
}
