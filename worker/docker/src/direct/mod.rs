//! Containers without a supervisor, for Engines on which supervisors do not work (`docs/containers.md`). The step's
//! command is the first process of its container, and the Engine does the rest.
//!
//! 1. [`create`] makes the container, with a working directory that its [`owner`] can write to;
//! 2. [`inject`] streams a tar through a [`rewrite`] into [`uploads`], which the Engine unpacks;
//! 3. [`run`] starts the command, copies its [`output`], and reports its exit;
//! 4. [`extract`] packs the files that are the step's outputs;
//! 5. [`commands`] implements the trait with them.

mod commands;
mod create;
mod directories;
mod extract;
mod inject;
mod output;
mod owner;
mod rewrite;
mod run;
mod uploads;

pub(crate) use self::commands::Direct;
pub(crate) use self::create::{create, directories_of_root};
