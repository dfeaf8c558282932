//! Fleets of real processes, with RabbitMQ, Postgres and Docker. One module per topic; `longshore_tests` is their harness.

#![allow(clippy::unwrap_used)] // a panic is how a test fails

mod bucket;
mod cancel;
mod cleanup;
mod clients;
mod examples;
mod exclusive;
mod failover;
mod fair_share;
mod faults;
mod handover;
mod long_chains;
mod monitoring;
mod nasty;
mod outputs;
mod pipelines;
mod rebuilds;
mod released;
mod rows;
mod store;
mod worker_restarts;
