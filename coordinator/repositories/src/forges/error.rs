//! The ways in which a request to a Git host can fail.

use std::time::Duration;

/// Why a request to a Git host failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ForgeError {
    /// The Git host could not be reached, or did not respond in time.
    #[error("the Git host does not answer: {0}")]
    Unavailable(String),
    /// The Git host reported an internal error.
    #[error("the Git host has failed: {0}")]
    Failed(String),
    /// The rate limit is exhausted, and no request may be sent for this long.
    #[error("the Git host's rate limit is used up")]
    Limited(Duration),
    /// The credentials do not allow the request.
    #[error("the Git host refuses the token ({0}); it may be revoked, or lack a permission")]
    Denied(String),
    /// A policy at GitHub forbids runners that belong to a repository. No token can change that.
    #[error(
        "the organisation or its enterprise forbids self-hosted runners for this repository; an owner can allow them \
         in the organisation's settings, under Actions, General, Runners"
    )]
    RunnersForbidden,
    /// The requested resource does not exist, or our token may not see it.
    #[error("the Git host has no such repository, or hides it from the token")]
    NotFound,
    /// The request used the repository's old name, and can be retried.
    #[error("the repository has just been renamed")]
    Moved,
    /// The repository's name now belongs to a different repository, which has another id.
    #[error(
        "another repository has taken its name, and is ignored; the connected one is deleted, or hidden from the token"
    )]
    Replaced,
    /// The Git host rejected the request, and a retry would not help.
    #[error("the Git host refuses the request: {0}")]
    Rejected(String),
    /// The response does not have the expected format.
    #[error("the Git host's response cannot be read: {0}")]
    Unreadable(String),
}
