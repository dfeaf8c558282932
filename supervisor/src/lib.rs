//! What the worker shares with the supervisor of its containers.
//!
//! - [`wire`]: the messages between them;
//! - [`calls`]: what a coordinator asks of a sandbox;
//! - [`injection`]: which files may be injected into a container;
//! - [`extraction`]: which files are a step's outputs, and their tar;
//! - [`mask`]: how secrets are hidden in output;
//! - [`mirror`]: how a sandbox's directory is kept equal to one on a user's machine;
//! - [`network`]: how a container's connections reach its worker;
//! - [`attributes`], [`files`] and [`mounts`]: how both read extended attributes, delete trees and list mounts;
//! - [`overlay`]: the layers of a container's root, and how a running container gets a new root.
//!
//! `mirror`, `mounts`, `network` and `overlay` exist only on Linux. A client on another system needs only the messages.
//!
//! The supervisor itself is this crate's binary (`src/main.rs`): process 1 of a container, a static program that starts
//! commands, ends them, and keeps the output that the worker has not acknowledged.

#![forbid(unsafe_code)]

pub mod attributes;
pub mod calls;
pub mod docker_api;
pub mod extraction;
pub mod files;
pub mod full_disk;
pub mod injection;
pub mod mask;
#[cfg(target_os = "linux")]
pub mod mirror;
#[cfg(target_os = "linux")]
pub mod mounts;
#[cfg(target_os = "linux")]
pub mod network;
#[cfg(target_os = "linux")]
pub mod overlay;
pub mod wire;
