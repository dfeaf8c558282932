//! Takes layers out of an Engine and puts them into one (`docs/internals/decisions/layers.md`).
//!
//! 1. [`storage`] knows how the Engine stores images, and chooses how to read and load layers;
//! 2. [`overlay`] reads a layer from overlay2's own directories, [`saved`](crate::images::saved) from a `docker save`;
//! 3. [`mod@load`] streams an archive into a [`request`] of `docker load`, which [`next_load`] may have opened;
//! 4. [`tar`] reads a layer that is packed from a directory.

mod disks;
mod load;
mod next_load;
mod overlay;
mod request;
mod storage;
mod tar;

pub(super) use self::load::{load, load_present};
pub(super) use self::next_load::NextLoad;
pub(super) use self::storage::Storage;
pub(super) use self::tar::{each_chunk, measure};
