//! Tests of a whole worker between a scripted coordinator and a fake Engine. One file per topic.

#![allow(clippy::unwrap_used)] // a panic is how a test fails

mod features;
mod fleet;
mod host;
mod process;
mod server;
mod tap;

mod admission;
mod adoption;
mod caches;
mod claims;
mod control;
mod exclusive;
mod gathering;
mod handover;
mod host_disk;
mod http;
mod identity;
mod images;
mod lines;
mod outputs;
mod parked_adoption;
mod parking;
mod real;
mod real_transfers;
mod remotes;
mod reports;
mod row_faults;
mod rows;
mod secrets;
mod service_containers;
mod siblings;
mod steps;
mod transfers;
