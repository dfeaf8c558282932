//! Tests of a whole coordinator, with its store and its API, between scripted workers and clients. One file per topic.

#![allow(clippy::unwrap_used)] // a panic is how a test fails

mod support;

mod api;
mod driver;
mod gathering;
mod log_parts;
mod logs;
mod partial_lines;
mod passes;
mod rabbitmq;
mod rebuilds;
mod replay;
mod retention;
mod retry;
mod secrets;
