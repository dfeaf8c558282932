//! Tests of the simulated services, and a short run of the simulation.

#![allow(clippy::unwrap_used)] // a panic is how a test fails
#![allow(unreachable_pub)] // `pub` says here what a module offers to the next

#[path = "../../../../protocol/tests/contract/mod.rs"]
mod contract;

mod contracts;
mod scale;
mod schedules;
