//! Docker's API in front of a fleet in memory, whose processes the tests play. The rules that need no fleet are tested
//! beside their code, and `tests/docker` compares the API with a real Engine.

#![allow(clippy::unwrap_used)] // a panic is how a test fails

mod archives;
mod commands;
mod containers;
mod docker;
mod events;
mod faults;
mod health;
mod images;
mod lists;
mod mounts;
mod networks;
mod output;
mod requests;
