//! Decides whose entries a job may restore, and for whom it saves. The rules are GitHub's, and only the Git host's
//! answers go into them.

use longshore_repositories::forges::{Forge, PullRequest, RunRef, WorkflowRun};

use crate::error::Result;

/// The events that only somebody with write access can cause. Any other event of a branch, such as a comment or
/// `workflow_run`, may make its workflow run the code of a pull request.
const EVENTS_OF_WRITERS: [&str; 6] = ["push", "create", "delete", "release", "schedule", "workflow_dispatch"];

/// The scopes of a job. A scope is the full name of a ref, or `runs/ID` for what stays within one run.
pub(super) struct Scopes {
    /// The scope into which the job saves, and in which it looks first.
    pub(super) own: String,
    /// The scopes in which the job looks next, in this order.
    inherited: Vec<String>,
}

impl Scopes {
    /// Unless the repository `shares_with_forks`, a job that may be a stranger's inherits nothing.
    pub(super) async fn of(forge: &Forge, run: &WorkflowRun, shares_with_forks: bool) -> Result<Self> {
        let of_run = format!("runs/{}", run.id);
        let is_by_writer = EVENTS_OF_WRITERS.contains(&run.event.as_str());
        let (own, base, may_be_stranger) = match run.gitea_ref() {
            RunRef::Branch(name) if is_by_writer => (branch(&name), None, false),
            RunRef::Tag(name) if is_by_writer => (format!("refs/tags/{name}"), None, false),
            // A reviewer can name a branch as the commit of a review.
            RunRef::Branch(name) => (of_run, Some(name), run.event.starts_with("pull_request_review")),
            RunRef::Pull(number) => {
                let pull = forge.pull(number).await?;
                // Gitea gives `pull_request_target` the same ref. Such a job has secrets, and must not restore what the
                // pull request's own jobs have saved.
                let is_own_job = forge.has_trigger(run, "pull_request").await?;
                let own = if is_own_job { format!("refs/pull/{number}/head") } else { of_run };
                let is_of_own_branch = pull.as_ref().is_some_and(PullRequest::names_own_branch);
                (own, pull.map(|pull| pull.base.branch), !is_of_own_branch)
            }
            RunRef::Tag(_) | RunRef::Commit => (of_run, None, true),
        };
        if may_be_stranger && !shares_with_forks {
            return Ok(Self { own, inherited: Vec::new() });
        }
        let default = forge.about_within(forge.idle_about_age()).await?.default_branch;
        let mut inherited: Vec<_> = base.iter().chain([&default]).map(|name| branch(name)).collect();
        inherited.dedup();
        inherited.retain(|scope| *scope != own);
        Ok(Self { own, inherited })
    }

    /// All scopes from which the job may restore, in the order of a search.
    pub(super) fn readable(&self) -> Vec<&str> {
        [&self.own].into_iter().chain(&self.inherited).map(String::as_str).collect()
    }
}

fn branch(name: &str) -> String {
    format!("refs/heads/{name}")
}
