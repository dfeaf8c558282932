//! Queues a CI event (a trigger) for each pull request that has a new commit or a new base branch.

use longshore_documents::repositories::{Tip, WaitingTriggers};
use longshore_pipeline::{EventName, label_value};
use longshore_repositories::forges::PullRequest;
use longshore_repositories::git::{Commit, GitError, is_object_id};
use longshore_storage::store::documents::DocumentChanges;
use longshore_wire::repositories::trigger::{Pull, Trigger};

use crate::problem::Problem;
use crate::rules::event::Conclusion;
use crate::rules::pulls::{Facts, is_current, judge};
use crate::watcher::Watcher;

impl Watcher<'_> {
    /// Catches up with the current state of one pull request, and saves `changes` in the same transaction.
    pub(crate) async fn follow_pull(&mut self, number: u64, changes: DocumentChanges) -> Result<(), Problem> {
        match self.upstream.pull(number).await?.filter(PullRequest::is_open) {
            Some(pull) => self.follow_open(&pull, changes).await,
            None => self.follow_closed(&Tip::of_pull(number), changes).await,
        }
    }

    pub(crate) async fn compare_pulls(&mut self) -> Result<(), Problem> {
        let open = self.upstream.open_pulls().await?;
        // A paginated list can miss a pull request, so each known pull request that is not listed is requested
        // separately.
        let known = self.tips.keys().filter_map(|name| Tip::pull_of(name));
        // Keep the first error and continue, so that one pull request does not delay the others.
        let mut result = Ok(());
        for number in known.filter(|number| open.iter().all(|pull| pull.number != *number)).collect::<Vec<_>>() {
            result = result.and(self.follow_pull(number, [].into()).await);
        }
        for pull in &open {
            result = result.and(self.follow_open(pull, [].into()).await);
        }
        result
    }

    async fn follow_closed(&mut self, name: &str, mut changes: DocumentChanges) -> Result<(), Problem> {
        self.withdraw_waiting(name, &mut changes).await?;
        self.remove_tip(name, changes).await
    }

    async fn follow_open(&mut self, pull: &PullRequest, mut changes: DocumentChanges) -> Result<(), Problem> {
        let commit = &pull.head.commit;
        let tip = Tip { base: Some(pull.base.branch.clone()), ..Tip::new(&Tip::of_pull(pull.number), commit) };
        let known = self.tips.get(&tip.name);
        if is_current(known, commit, &pull.base.branch) {
            let with_base = (known != Some(&tip)).then_some(tip);
            return self.set_tips(with_base.into_iter().collect(), changes).await;
        }
        let trigger = Trigger {
            author: label_value(pull.author()),
            title: label_value(&pull.title),
            ..Trigger::new(EventName::PullRequest, tip.name.clone(), commit.clone())
        };
        let trigger = match if is_object_id(commit) { self.find_commit(commit).await } else { Ok(None) } {
            Ok(Some(_)) => match self.judge(pull).await? {
                Some(judged) => Trigger { pull: Some(judged), ..trigger },
                // The next delivery or poll has the branch's new commit.
                None => return self.set_tips(Vec::new(), changes).await,
            },
            // Dismiss the event instead of retrying, so that an oversized commit from an untrusted user cannot block
            // the repository.
            Err(Problem::Git(GitError::TooLarge(reason))) => trigger.dismissed(reason),
            // Create no trigger yet. Gitea can announce a commit before the commit can be fetched, and sends another
            // webhook delivery once it can.
            Ok(None) => return self.set_tips(Vec::new(), changes).await,
            Err(problem) => return Err(problem),
        };
        self.withdraw_waiting(&tip.name, &mut changes).await?;
        self.enqueue(trigger, &mut changes);
        self.set_tips(vec![tip], changes).await
    }

    /// Returns `None` if the pull request's branch was rewritten or deleted after the Git host had described it. Its
    /// commit would look like a stranger's.
    async fn judge(&self, pull: &PullRequest) -> Result<Option<Pull>, Problem> {
        // Fetch the repository's branches even if the pull request comes from a fork, because the mirror may not have
        // the base branch yet.
        let refs = self.fetch().await?;
        let is_on_own_branch = match refs.get(&format!("refs/heads/{}", pull.head.branch)) {
            Some(tip) if pull.is_within_repository() => self.upstream.leads_to(&pull.head.commit, tip).await?,
            _ => false,
        };
        if pull.names_own_branch() && !is_on_own_branch {
            return Ok(None);
        }
        let author_may_write = is_on_own_branch && self.upstream.author_may_write(pull).await?;
        Ok(Some(judge(&Facts {
            number: pull.number,
            author: pull.author(),
            branch: &pull.head.branch,
            base: &pull.base.branch,
            is_on_own_branch,
            author_may_write,
            author_is_known: author_may_write || self.upstream.knows_author(pull).await?,
        })))
    }

    /// Withdraws the unapproved events of a pull request that was updated or closed, so that those events never run.
    async fn withdraw_waiting(&mut self, name: &str, changes: &mut DocumentChanges) -> Result<(), Problem> {
        let Some(tip) = self.tips.get(name) else { return Ok(()) };
        let prefix = WaitingTriggers::prefix(&self.repository.id, &tip.object);
        let waiting = self.service.store.list::<WaitingTriggers>(&prefix).await?;
        for old in waiting.into_iter().filter(|old| old.reference == name) {
            self.conclude(old, Conclusion::Withdrawn, changes);
        }
        Ok(())
    }

    /// Fetches a commit unless the mirror has it. `None` if the remote does not have the commit either.
    pub(crate) async fn find_commit(&self, id: &str) -> Result<Option<Commit>, Problem> {
        if let Some(commit) = self.upstream.commit(id).await? {
            return Ok(Some(commit));
        }
        // Fetch the branches first, so that denied access is not mistaken for a missing commit.
        self.fetch().await?;
        if self.upstream.commit(id).await?.is_none() {
            self.upstream.fetch_commit(id).await?;
        }
        Ok(self.upstream.commit(id).await?)
    }
}
