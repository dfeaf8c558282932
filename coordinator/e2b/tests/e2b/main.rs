//! E2B's protocol, on a fleet in memory. One file per topic.
//!
//! These tests check how requests become calls, and how replies become responses. The rules behind the protocol are
//! tested in `coordinator/sandboxes`, and `tests/sandboxes` shows that E2B's own SDKs agree.

#![allow(clippy::unwrap_used)] // a panic is how a test fails

mod support;

mod access;
mod calls;
mod errors;
mod files;
mod filesystem;
mod idempotency;
mod lists;
mod ports;
mod processes;
mod sandboxes;
mod templates;
