//! The failures that delay a repository's work, and when that work is retried.

use std::time::Duration;

use longshore_documents::repositories::note_changes;
use longshore_protocol::backoff::Backoff;
use longshore_repositories::forges::ForgeError;
use longshore_repositories::git::GitError;
use longshore_service::{Service, ServiceError};
use longshore_storage::store::StoreError;
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::note::Topic;
use tokio::time::Instant;

use crate::upstream::UpstreamError;

/// The backoff starts at `WAIT_FIRST` and doubles up to `WAIT_MAX`. So a Git host gets its statuses within `WAIT_MAX`
/// after it recovers.
const WAIT_FIRST: Duration = Duration::from_millis(500);
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The delay before an oversized repository is retried. It is long, because each attempt downloads up to the size
/// limit.
const WAIT_TOO_LARGE: Duration = Duration::from_hours(1);

/// A failure that may be temporary.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Problem {
    #[error(transparent)]
    Git(#[from] GitError),
    #[error(transparent)]
    Forge(#[from] ForgeError),
    #[error(transparent)]
    Own(#[from] ServiceError),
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

/// Tracks the backoff for one kind of work, and shows a warning to the operator while that work is failing.
pub(crate) struct Retries {
    topic: Topic,
    /// The text of the warning that is currently stored for the operator. It is empty if there is no warning, and
    /// `None` if we do not know what is stored.
    noted: Option<String>,
    backoff: Backoff,
    /// When to retry. `None` unless the last attempt failed.
    pub(crate) next: Option<Instant>,
}

impl Retries {
    pub(crate) fn new(topic: Topic) -> Self {
        Self { topic, noted: None, backoff: Backoff::new(WAIT_FIRST, WAIT_MAX), next: None }
    }

    /// Whether the next retry is more than `WAIT_MAX` away. New events do not shorten such a long backoff.
    pub(crate) fn must_wait_long(&self) -> bool {
        self.next.is_some_and(|next| Instant::now() + WAIT_MAX < next)
    }

    /// Records the result of an attempt. After a failure, schedules a retry and stores a warning for the operator.
    /// After a success, deletes the warning.
    pub(crate) async fn after(&mut self, tried: Result<(), Problem>, service: &Service, repository: &Repository) {
        let pause = self.backoff.advance();
        let wait = match &tried {
            Ok(()) => None,
            Err(Problem::Forge(ForgeError::Limited(wait))) => Some(WAIT_MAX.min(*wait)),
            Err(Problem::Git(GitError::TooLarge(_))) => Some(WAIT_TOO_LARGE),
            Err(_) => Some(pause),
        };
        self.next = wait.map(|wait| Instant::now() + wait);
        if tried.is_ok() {
            self.backoff.reset();
        }
        let message = tried.err().map_or_default(|problem| problem.to_string());
        if self.noted.as_ref() == Some(&message) {
            return;
        }
        if !message.is_empty() {
            tracing::warn!(repository = repository.name, topic = ?self.topic, message, "a repository is blocked");
        }
        let note = note_changes(self.topic, &repository.id, Some(&*message).filter(|message| !message.is_empty()));
        self.noted = service.save(note).await.ok().map(|()| message);
    }
}
