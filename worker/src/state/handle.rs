//! The state of an attempt that its task shares with the sender of its output.

use std::path::PathBuf;
use std::sync::Arc;

use longshore_protocol::event::AttemptId;
use longshore_protocol::output::{Offsets, Segment};
use longshore_protocol::process::watch;
use tokio_util::sync::CancellationToken;

use super::gathering::Gathering;
use super::lease::Lease;
use super::secrets::Secrets;
use super::stop::Stop;
use crate::disk::records::AttemptKey;
use crate::disk::space::Share;

/// An attempt, shared between its task, its output's sender and the [table](super::attempts) of all attempts.
#[derive(Clone, Debug)]
pub(crate) struct AttemptHandle {
    pub(crate) key: AttemptKey,
    pub(crate) claim: AttemptId,
    /// The path of the attempt's spool.
    pub(crate) spool: PathBuf,
    pub(crate) progress: watch::Sender<SpoolProgress>,
    /// The unfinished last lines of the output, which are shown to people who follow the log.
    pub(crate) partials: watch::Sender<Vec<Segment>>,
    /// P15: the attempt's share of the space for all spools.
    pub(crate) share: Arc<Share>,
    pub(crate) stop: Stop,
    /// The lease of an exclusive attempt (P18).
    pub(crate) lease: watch::Sender<Lease>,
    /// The attempt's secrets (P29).
    pub(crate) secrets: watch::Sender<Secrets>,
    /// Cancelled when the attempt's record is deleted, after which nobody needs its output.
    pub(crate) forgotten: CancellationToken,
}

/// How much of an attempt's output has been written to disk, stored by the coordinator, and freed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SpoolProgress {
    /// Bytes written to the spool (P16).
    pub(crate) written: u64,
    /// Bytes freed at the beginning of the spool (P15).
    pub(crate) freed: u64,
    /// What the coordinator has stored.
    pub(crate) stored: Offsets,
    /// How many times the coordinator has asked the worker to resend the output after `stored` (P14).
    pub(crate) resends: u64,
    /// The output file's disk space cannot be freed, because punching holes is unsupported or has failed.
    pub(crate) cannot_free: bool,
    /// The command has a supervisor, which can make it wait for space.
    pub(crate) can_wait: bool,
    /// The command is waiting for space now.
    pub(crate) waiting: bool,
    /// P15: `None` if all output is sent at once, because the job says so or the command has ended.
    pub(crate) gathering: Option<Gathering>,
}

impl SpoolProgress {
    /// Bytes that the spool takes on the disk.
    pub(crate) fn held(&self) -> u64 {
        self.written - self.freed
    }
}
