//! Puts a status on a commit.

use std::time::Duration;

use longshore_documents::repositories::{CommitState, Status};
use reqwest::Method;
use serde::de::IgnoredAny;
use serde_json::json;

use super::error::ForgeError;
use super::forge::Forge;
use super::text::cut;

/// GitHub's length limits for the description and the name of a status.
const DESCRIPTION_CHARS_MAX: usize = 140;
pub(super) const CONTEXT_CHARS_MAX: usize = 255;

/// Before a status is sent, we check that the repository has not been renamed or replaced. The result of that check is
/// reused for this long.
const NAME_CHECK_AGE: Duration = Duration::from_secs(1);

/// A commit id that no repository has. It is used to test permissions without changing anything.
pub(super) const NO_COMMIT: &str = "0000000000000000000000000000000000000001";

impl Forge {
    /// Whether [`report`](Self::report) displays step summaries.
    pub fn shows_summaries(&self) -> bool {
        self.host.shows_summaries()
    }

    /// Sets a commit status that links to `link`. Returns whether the Git host has the commit. The call is idempotent.
    pub async fn report(&self, status: &Status, link: &str, summaries: &str) -> Result<bool, ForgeError> {
        self.about_within(NAME_CHECK_AGE).await?;
        let address = self.address();
        let sent = self.host.report(self, status, link, summaries).await;
        // Git hosts report a missing commit with various errors that can also have other causes, so look the commit up.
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

    /// Tests our permissions by setting a status on a commit that does not exist. This changes nothing, and works
    /// because Git hosts check permissions before they look for the commit.
    pub(super) async fn set_status_of_no_commit(&self) -> Result<(), ForgeError> {
        let body = json!({ "state": "pending", "context": "longshore" });
        self.call::<IgnoredAny>(Method::POST, &format!("/statuses/{NO_COMMIT}"), Some(body)).await.map(drop)
    }

    /// Sets a commit status, with only the four states that mean the same to every host.
    pub(super) async fn set_status(&self, status: &Status, link: &str) -> Result<(), ForgeError> {
        let state = match status.state {
            CommitState::Waiting | CommitState::Running => "pending",
            CommitState::Passed | CommitState::Skipped => "success",
            CommitState::Failed => "failure",
            // Do not use Gitea's `warning` state, which allows a merge into a protected branch.
            CommitState::Infra | CommitState::Cancelled => "error",
        };
        let body = json!({
            "state": state,
            "context": cut(&status.context, CONTEXT_CHARS_MAX),
            // Replace four-byte UTF-8 characters, which GitHub rejects in a description.
            "description": cut(&status.description, DESCRIPTION_CHARS_MAX).replace(|c: char| c.len_utf8() > 3, "\u{fffd}"),
            "target_url": link,
        });
        self.write_content(Method::POST, &format!("/statuses/{}", status.commit), body).await
    }
}
