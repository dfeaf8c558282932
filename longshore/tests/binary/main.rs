//! Tests of the program `longshore`, as a user runs it. One file per topic.

#![allow(clippy::unwrap_used)] // a panic is how a test fails
#![allow(unreachable_pub)] // `pub` says here what a module offers to the next

mod harness;

mod cache;
mod cli;
mod completion;
mod credentials;
mod docker_settings;
mod embedded;
mod findings;
mod fleet;
mod images;
mod init;
mod jobs;
mod login;
mod released;
mod rows;
mod run_names;
mod tls;
