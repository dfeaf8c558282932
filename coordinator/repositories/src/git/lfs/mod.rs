//! Git LFS. [`replace`] swaps each [`mod@pointer`] file that the [`selection`] includes for its content. The content is
//! downloaded from the repository's own [`server`], and cached in a [`store`].
//!
//! An object that cannot be fetched does not fail the checkout, because a pipeline may not need that file. Packing a
//! step's sources fails if they include such a file.

pub(super) mod pointer;
pub(super) mod replace;
pub(super) mod selection;
mod server;
mod store;
