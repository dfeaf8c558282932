//! The way of a step on its worker, one file per verb: [`claim`] → [`prepare`] → [`exec`] → [`snapshot`] → [`finish`].
//! [`run`] shows it on one screen.
//!
//! [`park`] gives a child its parent's container, [`evict`] commits and removes parked containers, [`remove`] removes
//! any container, [`exclusive`] holds an exclusive step to its lease (P18), [`siblings`] lets the children of one
//! parent reuse a container.

pub mod claim;
pub mod consumers;
pub mod evict;
pub mod exclusive;
pub mod exec;
pub mod finish;
mod image;
pub mod park;
pub mod prepare;
pub mod remove;
pub mod run;
mod siblings;
pub mod snapshot;
pub mod task;
