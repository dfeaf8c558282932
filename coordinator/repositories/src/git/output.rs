//! Returns the output of a git command. If the command fails, checks whether a damaged mirror is the cause.

use std::path::PathBuf;

use super::command::{Git, GitError};
use super::damage;

impl Git {
    pub(super) async fn text(self) -> Result<String, GitError> {
        Ok(String::from_utf8_lossy(&self.output().await?).into_owned())
    }

    /// Runs a git command that may answer "no" or "not found" with a failing exit code. Such a failure
    /// ([`GitError::Failed`]) is returned as `None`.
    pub(super) async fn answer(mut self) -> Result<Option<String>, GitError> {
        let mirror = self.mirror.take();
        match self.text().await {
            // Check the mirror for damage only if git's message suggests corruption. The check is slow, and most
            // failures just mean that the answer to the query is "no".
            Err(GitError::Failed(said)) if said.contains("error:") || said.contains("corrupt") => {
                check_for_damage(mirror).await.map(|()| None)
            }
            Err(GitError::Failed(_)) => Ok(None),
            done => done.map(Some),
        }
    }

    pub(super) async fn output(mut self) -> Result<Vec<u8>, GitError> {
        let mirror = self.mirror.take();
        let done = self.run_in_time().await;
        if matches!(done, Err(GitError::Failed(_))) {
            check_for_damage(mirror).await?;
        }
        done
    }
}

async fn check_for_damage(mirror: Option<PathBuf>) -> Result<(), GitError> {
    match mirror {
        Some(dir) if Box::pin(damage::remove_if_damaged(&dir)).await? => Err(GitError::Unavailable(
            "the coordinator's copy of the repository was damaged, and is fetched again".to_owned(),
        )),
        _ => Ok(()),
    }
}
