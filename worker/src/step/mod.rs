//! The way of a step on its worker, one file per verb: [`claim`] → [`prepare`] → [`exec`] → [`snapshot`] → [`finish`].
//! [`run`] shows it on one screen. Its container belongs to a [workspace](crate::workspace), which it gets once
//! the host has room for it ([`admit`]).
//!
//! [`features`] join that way at named points, and the lease of an [`exclusive`] step spans its command (P18).

mod admit;
pub mod claim;
pub(crate) mod command;
pub mod consumers;
pub mod exclusive;
pub mod exec;
pub(crate) mod features;
pub mod finish;
pub(crate) mod image;
pub mod prepare;
pub mod run;
pub mod snapshot;
pub mod task;
