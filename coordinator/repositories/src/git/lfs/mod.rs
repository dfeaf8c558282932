//! Git LFS. [`replace`] swaps each [`mod@pointer`] file that the [`selection`] includes for its content. The content is
//! downloaded from the repository's own [`server`], and cached in a [`store`].
//!
//! An object that cannot be fetched does not fail the checkout, because a pipeline may not need that file. The packer
//! refuses it if it is among a step's sources.

pub(super) mod pointer;
pub(super) mod replace;
pub(super) mod selection;
mod server;
mod store;
