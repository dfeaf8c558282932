//! Passes `workflow_job` deliveries to the task that serves a repository's jobs. Nothing here is stored, because a new
//! leader lists the jobs anyway.

use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use crate::forges::Job;

/// How many delivered jobs may wait for the listener. That is several changes of each job of a large burst.
const WAITING_MAX: usize = 10_000;

/// The news about one repository's jobs.
#[derive(Default)]
pub struct JobHints {
    wake: Notify,
    news: Mutex<JobNews>,
}

/// What the Git host has delivered since the listener last looked.
#[derive(Default)]
pub struct JobNews {
    /// The jobs as their deliveries describe them, in the order of arrival. Deliveries can be late, repeated or lost.
    pub jobs: Vec<Job>,
    /// Whether there was a delivery whose job is not in `jobs`.
    pub is_incomplete: bool,
}

#[derive(Deserialize)]
struct JobEvent {
    workflow_job: Job,
}

impl JobHints {
    /// Waits for a delivery, or for [`notify_one`](Self::notify_one).
    pub fn notified(&self) -> Notified<'_> {
        self.wake.notified()
    }

    /// Wakes the listener.
    pub fn notify_one(&self) {
        self.wake.notify_one();
    }

    /// Takes the deliveries since the last call.
    pub fn take(&self) -> JobNews {
        std::mem::take(&mut self.news.lock())
    }

    /// Adds a delivery whose signature has been verified.
    pub(crate) fn deliver(&self, body: &[u8]) {
        let event = serde_json::from_slice::<JobEvent>(body);
        let mut news = self.news.lock();
        match event {
            Ok(event) if news.jobs.len() < WAITING_MAX => news.jobs.push(event.workflow_job),
            _ => news.is_incomplete = true,
        }
        self.notify_one();
    }
}
