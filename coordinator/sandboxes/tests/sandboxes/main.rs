//! The rules of sandboxes and their templates, on a fleet in memory. One file per topic.
//!
//! The tests drive sandboxes through E2B's API, which is the only protocol. What that protocol itself promises is
//! tested in `coordinator/e2b`.

#![allow(clippy::unwrap_used)] // a panic is how a test fails

mod support;

mod builds;
mod calls;
mod files;
mod gauges;
mod life;
mod network;
mod pauses;
mod room;
mod services;
mod snapshots;
mod spares;
mod templates;
