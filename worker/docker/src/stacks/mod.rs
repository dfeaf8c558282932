//! A *stack* is a snapshot that consists of an ordinary image and layers of the worker's own store
//! (`docs/internals/decisions/roots.md`).
//!
//! 1. [`read`] describes stacks as images and packs their layers, and [`ordinary`] makes images for people from them;
//! 2. [`mod@seal`] makes a step's snapshot: a stack, or else a commit. [`mod@fork`] does so for a sandbox, which goes on;
//! 3. [`receive`] makes a stack from the layers of another host.

mod fork;
mod ordinary;
mod read;
mod receive;
mod seal;

pub(crate) use self::fork::fork;
pub(crate) use self::ordinary::ensure_form;
pub(crate) use self::read::{describe, origins, pack_layer};
pub(crate) use self::receive::{find_copies, restore};
pub(crate) use self::seal::{commit, seal};
