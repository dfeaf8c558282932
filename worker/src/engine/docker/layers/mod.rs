//! Takes layers out of an Engine and puts them into one (`docs/decisions/layers.md`).
//!
//! 1. [`storage`] knows how the Engine stores images, and chooses the way;
//! 2. [`overlay`] reads a layer from overlay2's own directories, [`saved`] from a `docker save`;
//! 3. [`mod@load`] streams an archive into `docker load`.

mod load;
mod overlay;
mod saved;
mod storage;

pub(super) use self::load::load;
pub(super) use self::storage::Storage;
