//! What is known of one runner: in the store, and between its task and its repository's dispatcher.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::RunId;
use longshore_protocol::process::watch;
use longshore_repositories::forges::{Forge, Job, WorkflowRun};
use longshore_storage::store::documents::{Kind, StringKeyed};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, OnceCell};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::fleet::Fleet;
use crate::open_runs::OpenRuns;
use crate::profile::Profile;

/// INVARIANT: saved before the runner is registered, and deleted after its registration and its sandbox are gone.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) sandbox: String,
    pub(crate) run: RunId,
    pub(crate) profile: Profile,
    pub(crate) was_warm: bool,
    /// When the runner was found to be needed.
    pub(crate) wanted_at_ms: u64,
    /// The Git host's id of the runner. INVARIANT: saved before the program starts.
    pub(crate) id: Option<u64>,
}

/// The runners, by the ids of their sandboxes.
pub(crate) struct Records;

impl StringKeyed for Records {
    const KIND: Kind = Kind::Runner;
    type Value = Record;
}

impl Record {
    /// The runner's name at the Git host.
    pub(crate) fn name(&self) -> String {
        format!("longshore-{}", self.sandbox)
    }
}

/// How far a runner is from taking a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    New,
    Installing,
    AwaitingRoom,
    /// The program has been running since then, as the runner with this id.
    Listening {
        since: Instant,
        id: u64,
    },
    /// The program has ended.
    Ending,
}

impl Stage {
    /// Since when the program has been running.
    pub(crate) fn listening_since(self) -> Option<Instant> {
        if let Self::Listening { since, .. } = self { Some(since) } else { None }
    }

    /// How long the program had been running at that time.
    pub(crate) fn idle_at(self, time: Instant) -> Option<Duration> {
        self.listening_since().map(|since| time.saturating_duration_since(since))
    }
}

/// A job that was seen in the queue.
#[derive(Clone, Copy)]
pub(crate) struct Sighting {
    pub(crate) run: u64,
    pub(crate) first_ms: u64,
    pub(crate) last_ms: u64,
}

/// What a dispatcher shares with all its runners.
pub(crate) struct Shared {
    pub(crate) fleet: Arc<Fleet>,
    /// Replaced when the repository gets other credentials.
    pub(crate) forge: Mutex<Arc<Forge>>,
    /// The jobs that are open or were queued lately, by their ids.
    pub(crate) sightings: Mutex<BTreeMap<u64, Sighting>>,
    /// Stays empty on Gitea.
    pub(crate) runs: Mutex<OpenRuns>,
    /// The dispatcher has seen each job that a runner took before this time. It sends the time in each pass, and polls
    /// sooner while there is a receiver.
    pub(crate) known_at: watch::Sender<Instant>,
}

pub(crate) struct Runner {
    pub(crate) shared: Arc<Shared>,
    pub(crate) profile: Profile,
    pub(crate) stage: Mutex<Stage>,
    /// The job that the Git host lists with this runner.
    pub(crate) job: watch::Sender<Option<Job>>,
    /// The workflow run of that job, once it is needed.
    pub(crate) run: OnceCell<WorkflowRun>,
    /// Signals that the job has ended or was missing from a list of the open ones.
    pub(crate) job_unlisted: Notify,
    /// Tells the runner to end, unless it has a job.
    pub(crate) unwanted: CancellationToken,
}

impl Runner {
    pub(crate) fn forge(&self) -> Arc<Forge> {
        Arc::clone(&self.shared.forge.lock())
    }

    pub(crate) fn stage(&self) -> Stage {
        *self.stage.lock()
    }

    pub(crate) fn has_job(&self) -> bool {
        self.job.borrow().is_some()
    }

    /// Whether a queued job can count on this runner.
    pub(crate) fn is_available(&self) -> bool {
        !self.has_job() && !self.unwanted.is_cancelled() && self.stage() != Stage::Ending
    }
}
