//! The result of a cleanup.

use longshore_protocol::RunId;
use longshore_wire::retention::Garbage;
use serde::Serialize;

/// What a cleanup deleted, or would delete. On a fleet only `garbage` is filled in, because workers remove their own
/// caches, images and containers.
#[derive(Default, Serialize)]
pub(crate) struct Collected {
    #[serde(flatten)]
    pub(crate) garbage: Garbage,
    /// The cache directories, by the names of their volumes.
    pub(crate) caches: Vec<String>,
    pub(crate) built_images: Vec<String>,
    /// The runs that left containers behind because their process was killed.
    pub(crate) interrupted: Vec<RunId>,
    /// The number of expired runs that cannot be deleted because a running `longshore up` has locked their database.
    #[serde(skip)]
    pub(crate) held_by_up: usize,
}
