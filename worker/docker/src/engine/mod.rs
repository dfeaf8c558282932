//! Implements the parts of [`Engine`](longshore_engine::Engine). Each method hands its call to the module that does the
//! work.

mod commands;
mod containers;
mod host;
mod images;
mod sandboxes;
mod snapshots;
mod unenforced;

impl longshore_engine::Engine for crate::DockerEngine {}
