//! Moves snapshots between hosts (P23, `docs/internals/decisions/layers.md`).
//!
//! ```text
//! push:   Engine ─▶ tar ─▶ gzip ─▶ blob store or registry
//! fetch:  blob store or registry ─▶ gunzip ─▶ Engine
//! ```
//!
//! The worker's own layers take the same steps as dumps with zstd, if both hosts keep such layers.
//!
//! 1. [`orders`] runs the coordinator's orders in the background, and answers them;
//! 2. [`push`] and [`fetch`] do the work, using the state in [`shared`]; [`expire`] cleans the registry;
//! 3. [`pack`] and [`unpack`] convert one layer, [`upload`] sends it to a [`target`], and a [`manifest`] names it;
//! 4. [`progress`] decides what is retried.
//!
//! [`publish`] uses the same parts to push an image to a user's registry.

mod expire;
mod fetch;
mod manifest;
mod orders;
mod pack;
mod progress;
mod publish;
mod push;
mod shared;
mod target;
mod unpack;
mod upload;

pub(crate) use self::orders::{Order, Orders};
pub(crate) use self::progress::TransferError;
pub(crate) use self::publish::Publication;
