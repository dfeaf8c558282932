//! The way of a step on its worker, one file per verb: [`claim`] → [`prepare`] → [`exec`] → [`snapshot`] → [`finish`].
//! [`run`] shows it on one screen.
//!
//! [`park`] gives a child its parent's container, [`evict`] commits and removes parked containers, [`remove`] removes
//! any container, [`exclusive`] holds an exclusive step to its lease (P18), [`siblings`] lets the children of one
//! parent reuse a container, [`failed`] keeps one for debug sessions.
//!
//! Only steps with [`Extras`](longshore_protocol::extras::Extras) come to [`extras`], which checks them and waits for
//! secrets, and to [`build`], [`inputs`], [`services`] and [`outputs`]. Any step may write a [`summary`].

pub(crate) mod build;
pub mod claim;
pub(crate) mod command;
pub mod consumers;
pub mod evict;
pub mod exclusive;
pub mod exec;
mod extras;
pub(crate) mod failed;
pub mod finish;
pub(crate) mod image;
pub(crate) mod inputs;
mod network;
mod outputs;
pub mod park;
pub mod prepare;
pub mod remove;
pub mod run;
mod services;
mod siblings;
pub mod snapshot;
mod summary;
pub mod task;
