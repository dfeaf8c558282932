//! A container Engine in memory, for tests and benchmarks: the same answers and the same classes of errors as Docker's, in
//! no time. It passes the contract suite that Docker passes (`worker/docker/tests/engine/contract`).
//!
//! Containers have files in memory, commands are interpreted ([`shell`] describes the language), and snapshots copy the
//! files. Its registry has every image, except those whose repository ends in `missing`. Only images below `registry/`
//! have a digest.
//!
//! Commands and their supervisors run on the tokio runtime in which the Engine was created, and use its clock, which
//! may be paused. They therefore outlive a worker, which dies when its own runtime ends. The worker's containers are
//! then orphaned (P17), and the restarted worker may adopt them (P10).
//!
//! 1. [`engine`], [`layers`], [`services`] and [`build`] implement the traits on a [`state`], which holds each [`image`];
//! 2. [`control`] lets tests inject [`faults`], kill containers, and let time pass;
//! 3. [`machine`] runs commands, each a [`run`] with its output and exit;
//! 4. a [`container`] has [`files`] and a [`process`], which [`parser`], [`shell`] and [`programs`] interpret;
//! 5. [`provide`] gives a command its secrets and caches, and [`extract`] packs its outputs;
//! 6. [`sandboxes`] take calls in place of a command, unless their supervisors are [`played`] by a test;
//! 7. a command's [`network`] has sockets, but no traffic.

mod build;
mod container;
mod control;
mod engine;
mod extract;
mod faults;
mod files;
mod image;
mod layers;
mod machine;
mod network;
mod parser;
mod played;
mod process;
mod programs;
mod provide;
mod run;
mod sandboxes;
mod services;
mod shell;
mod shells;
mod state;

pub use self::control::Hold;
pub use self::engine::FakeEngine;
pub use self::played::{Caller, Played, Supervisors};
pub use self::sandboxes::script::{Frame, ReceivedCall, Scripted};
