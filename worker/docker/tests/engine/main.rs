//! Tests of the Engines: the [`contract`] that each must keep, and what only Docker's has. One module per topic.

#![allow(clippy::unwrap_used)] // a panic is how a test fails
#![allow(unreachable_pub)] // `pub` says here what a module offers to the next

mod containerd_store;
mod contract;
mod flatten;
mod namespaces;
mod supervised;

/// For bollard's `inspect_image`, which cannot infer the type of a plain `None`.
const NO_OPTIONS: Option<bollard::query_parameters::InspectImageOptions> = None;
