//! Containers with a supervisor: a program of Longshore's own is their first process, and starts the commands.
//!
//! 1. [`files`] has its binary, and a directory for each container;
//! 2. [`create`] makes a container perhaps under another [`runtime`], and waits for its supervisor;
//! 3. [`commands`] runs commands in it, [`inject`] streams files to it and [`extract`] from it, [`clean`] prepares it
//!    for the next command, [`reset`] for another step (with new [`roots`]), [`limits`] changes its
//!    limits, and [`adopt`] takes it over after a restart of the worker;
//! 4. [`supervisors`] knows all of these containers, and the [`mounter`] is the [`helper`] that keeps their files;
//! 5. [`link`] talks to one supervisor, which has come through its [`door`];
//! 6. [`routing`] leads a container's connections to the worker, through sockets from its [`opener`].
//!
//! Services and builds use the same binary as a [`wrapper`]. A build on Podman runs in a [`pid_namespace`].

mod adopt;
mod clean;
mod commands;
mod create;
mod door;
mod errors;
mod extract;
mod files;
mod helper;
mod inject;
mod limits;
mod link;
mod mounter;
mod opener;
mod pid_namespace;
mod reset;
mod roots;
mod routing;
mod runtime;
mod seccomp;
mod start;
mod supervisors;
mod wrapper;

pub(crate) use self::helper::{BASES, STORE_VOLUME};
pub(crate) use self::pid_namespace::PidNamespace;
pub(crate) use self::roots::{FirstRoot, Rooted};
pub(crate) use self::start::MOUNTED_AT;
pub(crate) use self::supervisors::{Directories, Supervisors, volumes_of};
pub(crate) use self::wrapper::TrustWrapper;
