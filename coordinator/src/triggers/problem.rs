//! What holds a repository up, and when it is tried again.

use std::time::Duration;

use tokio::time::Instant;

use crate::api::{ApiError, ApiState};
use crate::forges::ForgeError;
use crate::git::GitError;
use crate::repositories::{Repository, Topic};
use crate::store::StoreError;
use crate::upstream::UpstreamError;

/// The first wait. It doubles each time, up to the second: a forge that is back has its statuses within that.
const WAIT_FIRST: Duration = Duration::from_millis(500);
const WAIT_MAX: Duration = Duration::from_secs(30);

/// Each try downloads as much as the limit allows.
const WAIT_TOO_LARGE: Duration = Duration::from_hours(1);

/// Something that may be over later.
#[derive(Debug, thiserror::Error)]
pub(super) enum Problem {
    #[error(transparent)]
    Git(#[from] GitError),
    #[error(transparent)]
    Forge(#[from] ForgeError),
    #[error(transparent)]
    Own(#[from] ApiError),
}

impl From<UpstreamError> for Problem {
    fn from(error: UpstreamError) -> Self {
        match error {
            UpstreamError::Git(error) => Self::Git(error),
            UpstreamError::Forge(error) => Self::Forge(error),
        }
    }
}

impl From<StoreError> for Problem {
    fn from(error: StoreError) -> Self {
        Self::Own(error.into())
    }
}

/// One kind of work: its note while it fails, and its next try.
pub(super) struct Retries {
    topic: Topic,
    /// What the store has; `None` until we know.
    noted: Option<String>,
    wait: Duration,
    /// `None` unless it has failed.
    pub(super) next: Option<Instant>,
}

impl Retries {
    pub(super) fn new(topic: Topic) -> Self {
        Self { topic, noted: None, wait: WAIT_FIRST, next: None }
    }

    /// Whether news are no reason to try earlier.
    pub(super) fn must_wait_long(&self) -> bool {
        self.next.is_some_and(|next| Instant::now() + WAIT_MAX < next)
    }

    /// Takes the result of a try.
    pub(super) async fn after(&mut self, tried: Result<(), Problem>, api: &ApiState, repository: &Repository) {
        let wait = match &tried {
            Ok(()) => None,
            Err(Problem::Forge(ForgeError::Limited(wait))) => Some(WAIT_MAX.min(*wait)),
            Err(Problem::Git(GitError::TooLarge(_))) => Some(WAIT_TOO_LARGE),
            Err(_) => Some(self.wait),
        };
        self.next = wait.map(|wait| Instant::now() + wait);
        self.wait = wait.map_or(WAIT_FIRST, |_| (self.wait * 2).min(WAIT_MAX));
        let message = tried.err().map(|problem| problem.to_string()).unwrap_or_default();
        if self.noted.as_ref() == Some(&message) {
            return;
        }
        if !message.is_empty() {
            tracing::warn!(repository = repository.name, topic = ?self.topic, message, "a repository is held up");
        }
        let note = self.topic.note(&repository.id, Some(&*message).filter(|message| !message.is_empty()));
        self.noted = api.save(note).await.ok().map(|()| message);
    }
}
