//! Puts a status on a commit.

use reqwest::Method;
use serde::de::IgnoredAny;
use serde_json::json;

use super::{Forge, ForgeError, Login, cut};
use crate::repositories::{State, Status};

/// GitHub takes no longer ones.
const DESCRIPTION_CHARS_MAX: usize = 140;
pub(super) const CONTEXT_CHARS_MAX: usize = 255;

/// No repository has it.
const NO_COMMIT: &str = "0000000000000000000000000000000000000001";

impl Forge {
    /// Whether [`report`](Self::report) has a use for summaries.
    pub(crate) fn shows_summaries(&self) -> bool {
        matches!(self.login, Login::App(_))
    }

    /// `link` leads to its page. Returns whether the forge has the commit. Sending it twice does no harm.
    pub(crate) async fn report(&self, status: &Status, link: &str, summaries: &str) -> Result<bool, ForgeError> {
        let sent = if self.shows_summaries() {
            self.set_check(status, link, summaries).await
        } else {
            self.set_status(status, link).await
        };
        // Each forge says in its own way that a commit is missing, and in the same ways other things.
        if let Err(ForgeError::NotFound | ForgeError::Rejected(_) | ForgeError::Failed(_)) = sent
            && let Err(ForgeError::NotFound | ForgeError::Rejected(_)) =
                self.get::<IgnoredAny>(&format!("/git/commits/{}", status.commit)).await
        {
            return self.about().await.map(|_| false);
        }
        sent.map(|()| true)
    }

    /// Tries a commit that does not exist, which leaves no trace: a forge looks at our rights first.
    pub(crate) async fn check_reporting(&self) -> Result<(), ForgeError> {
        let (path, body) = if self.shows_summaries() {
            ("/check-runs".to_owned(), json!({ "name": "longshore", "head_sha": NO_COMMIT }))
        } else {
            (format!("/statuses/{NO_COMMIT}"), json!({ "state": "pending", "context": "longshore" }))
        };
        match self.call::<IgnoredAny>(Method::POST, &path, Some(body)).await {
            Ok(_) | Err(ForgeError::Rejected(_)) => Ok(()),
            Err(ForgeError::NotFound | ForgeError::Failed(_)) if self.is_gitea() => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn set_status(&self, status: &Status, link: &str) -> Result<(), ForgeError> {
        let state = match status.state {
            State::Waiting | State::Running => "pending",
            State::Passed | State::Skipped => "success",
            State::Failed => "failure",
            State::Cancelled if self.is_gitea() => "warning",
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
