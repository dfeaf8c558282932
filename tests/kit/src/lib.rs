//! What the tests of every crate share: their [`services`], and a [`lock`] between their processes.
//!
//! Depending on this crate also gives a crate's tests the features of the whole workspace (see `Cargo.toml`).

pub mod lock;
pub mod services;
