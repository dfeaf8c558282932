//! The layers of images, so that snapshots can move between Engines (P23).

/// Reads and loads images layer by layer.
pub trait Layers {}
