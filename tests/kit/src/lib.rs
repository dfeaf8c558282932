//! What the tests of every crate share: their [`services`], the API of an [`engine`], a [`lock`] between their
//! processes, how they [`wait`], and random choices that a seed repeats ([`rng`]).
//!
//! Depending on this crate also gives a crate's tests the features of the whole workspace (see `Cargo.toml`).

pub mod engine;
pub mod lock;
pub mod rng;
pub mod services;
pub mod wait;
