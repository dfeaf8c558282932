//! Puts a status on a commit.

use std::time::Duration;

use longshore_documents::repositories::{State, Status};
use reqwest::Method;
use serde::de::IgnoredAny;
use serde_json::json;

use super::client::ForgeError;
use super::cut;
use super::forge::Forge;

/// GitHub takes no longer ones.
const DESCRIPTION_CHARS_MAX: usize = 140;
pub(super) const CONTEXT_CHARS_MAX: usize = 255;

/// Statuses that follow each other so closely share one check of the repository's name.
const NAME_CHECK_AGE: Duration = Duration::from_secs(1);

/// No repository has this commit.
pub(super) const NO_COMMIT: &str = "0000000000000000000000000000000000000001";

impl Forge {
    /// Whether [`report`](Self::report) has a use for summaries.
    pub fn shows_summaries(&self) -> bool {
        self.host.shows_summaries()
    }

    /// `link` leads to its page. Returns whether the forge has the commit. Sending it twice does no harm.
    pub async fn report(&self, status: &Status, link: &str, summaries: &str) -> Result<bool, ForgeError> {
        self.about_within(NAME_CHECK_AGE).await?;
        let address = self.address();
        let sent = self.host.report(self, status, link, summaries).await;
        // Each forge says in its own way that a commit is missing, and in the same ways other things.
        if let Err(ForgeError::NotFound | ForgeError::Rejected(_) | ForgeError::Failed(_)) = sent
            && let Err(ForgeError::NotFound | ForgeError::Rejected(_)) =
                self.get::<IgnoredAny>(&format!("/git/commits/{}", status.commit)).await
        {
            return self.confirm(&address).await.map(|()| false);
        }
        sent.map(|()| true)
    }

    /// Fails if our credentials do not allow [`report`](Self::report).
    pub(crate) async fn check_reporting(&self) -> Result<(), ForgeError> {
        self.host.check_reporting(self).await
    }

    /// Leaves no trace, but the error shows our rights: a forge checks those before it looks for the commit.
    pub(super) async fn set_status_of_no_commit(&self) -> Result<(), ForgeError> {
        let body = json!({ "state": "pending", "context": "longshore" });
        self.call::<IgnoredAny>(Method::POST, &format!("/statuses/{NO_COMMIT}"), Some(body)).await.map(drop)
    }

    /// Sets a commit status, with only the four states that mean the same to every host.
    pub(super) async fn set_status(&self, status: &Status, link: &str) -> Result<(), ForgeError> {
        let state = match status.state {
            State::Waiting | State::Running => "pending",
            State::Passed | State::Skipped => "success",
            State::Failed => "failure",
            // Never Gitea's `warning`, with which it lets a commit into a protected branch.
            State::Infra | State::Cancelled => "error",
        };
        let body = json!({
            "state": state,
            "context": cut(&status.context, CONTEXT_CHARS_MAX),
            // GitHub refuses characters of four bytes there.
            "description": cut(&status.description, DESCRIPTION_CHARS_MAX).replace(|c: char| c.len_utf8() > 3, "\u{fffd}"),
            "target_url": link,
        });
        self.call::<IgnoredAny>(Method::POST, &format!("/statuses/{}", status.commit), Some(body)).await.map(drop)
    }
}
