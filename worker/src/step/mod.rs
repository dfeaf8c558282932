//! The phases of a step on its worker, with one file for each: [`claim`] → [`prepare`] → [`exec`] → [`snapshot`] →
//! [`finish`]. [`run`] shows them on one screen. The step's container belongs to a [workspace](crate::workspace), which
//! it gets once the host has room for it ([`admit`]).
//!
//! [`features`] hook into these phases at named points, and the lease of an [`exclusive`] step spans its command (P18).

mod admit;
mod blame;
pub mod claim;
pub(crate) mod command;
pub mod consumers;
mod control;
pub mod exclusive;
pub mod exec;
pub(crate) mod features;
pub mod finish;
pub(crate) mod image;
pub mod prepare;
pub mod run;
pub mod snapshot;
pub mod task;
