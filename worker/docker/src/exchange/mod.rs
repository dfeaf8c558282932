//! Snapshots that keep a container's upper directory as their layer (`docs/internals/decisions/exchange.md`).
//!
//! 1. [`placeholder`] has the Engine create a layer, and fills it with a container's files;
//! 2. [`trial`] does that with a test container, before any step relies on it;
//! 3. [`ordinary`] packs such layers, for other hosts and for people;
//! 4. [`mod@seal`] makes a step's snapshot, by an exchange or else by a commit.

mod ordinary;
mod placeholder;
mod seal;
mod trial;

pub(crate) use self::ordinary::{make_ordinary, pack_layer};
pub(crate) use self::seal::{expect, seal};
pub(crate) use self::trial::verdict;
