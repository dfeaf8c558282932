//! The way of a step on its worker, one file per verb: [`claim`] → [`prepare`] → [`exec`] → [`snapshot`] → [`finish`].
//! [`run`] shows it on one screen. Its container belongs to a [workspace](crate::workspace).
//!
//! Features join that way at these points:
//!
//! | point | features |
//! |---|---|
//! | before the workspace is acquired | [`support`], [`secrets`], [`build`] |
//! | before the command | [`inputs`], [`services`] |
//! | during the command | [`exclusive`] (P18) |
//! | after the command | [`outputs`], [`summary`], [`network`] |

pub(crate) mod build;
pub mod claim;
pub(crate) mod command;
pub mod consumers;
pub mod exclusive;
pub mod exec;
pub mod finish;
pub(crate) mod image;
pub(crate) mod inputs;
mod network;
mod outputs;
pub mod prepare;
pub mod run;
mod secrets;
mod services;
pub mod snapshot;
mod summary;
mod support;
pub mod task;
