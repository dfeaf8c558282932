//! Snapshots that keep a container's upper directory as their layer (`docs/internals/decisions/exchange.md`).
//!
//! 1. [`placeholder`] has the Engine create a layer, and fills it with a container's files;
//! 2. [`trial`] does that with a test container, before any step relies on it;
//! 3. [`directories`] finds and packs such layers, and [`ordinary`] makes images for people from them;
//! 4. [`mod@seal`] makes a step's snapshot, by an exchange or else by a commit;
//! 5. [`receive`] fills placeholders with the layers of another host.

mod directories;
mod ordinary;
mod placeholder;
mod receive;
mod seal;
mod trial;

pub(crate) use self::directories::{origins, pack_layer};
pub(crate) use self::ordinary::make_ordinary;
pub(crate) use self::receive::{find_copies, restore};
pub(crate) use self::seal::{expect, seal};
pub(crate) use self::trial::verdict;
