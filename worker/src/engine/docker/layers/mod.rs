//! Reads and loads images layer by layer.
