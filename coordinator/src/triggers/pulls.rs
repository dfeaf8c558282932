//! Makes a trigger of a pull request that has a new commit, and decides whether that is a stranger's.

use longshore_pipeline::{EventName, label_value};

use super::problem::Problem;
use super::watcher::Watcher;
use crate::forges::{Forge, PullRequest};
use crate::git::{GitError, is_object_id};
use crate::repositories::{Pull, Tip, Trigger, range};
use crate::store::documents::{DocumentChanges, Kind};

impl Watcher<'_> {
    /// `changes` are saved with what follows.
    pub(super) async fn follow_pull(&mut self, number: u64, changes: DocumentChanges) -> Result<(), Problem> {
        let Some(forge) = &self.connection.forge else { return Ok(self.api.save(changes).await?) };
        match forge.pull(number).await?.filter(PullRequest::is_open) {
            Some(pull) => self.follow_open(forge, &pull, changes).await,
            None => self.move_pull(number, None, changes).await,
        }
    }

    pub(super) async fn compare_pulls(&mut self) -> Result<(), Problem> {
        let Some(forge) = &self.connection.forge else { return Ok(()) };
        let open = forge.open_pulls().await?;
        // A list of several pages can miss one, so the forge is asked for each.
        let known = self.tips.keys().filter_map(|name| Tip::pull_of(name));
        // One that fails holds up no other.
        let mut result = Ok(());
        for number in known.filter(|number| open.iter().all(|pull| pull.number != *number)).collect::<Vec<_>>() {
            result = result.and(self.follow_pull(number, [].into()).await);
        }
        for pull in &open {
            result = result.and(self.follow_open(forge, pull, [].into()).await);
        }
        result
    }

    async fn follow_open(
        &mut self,
        forge: &Forge,
        pull: &PullRequest,
        changes: DocumentChanges,
    ) -> Result<(), Problem> {
        let (name, commit) = (Tip::of_pull(pull.number), &pull.head.commit);
        let is_new = is_object_id(commit) && self.tips.get(&name) != Some(commit);
        let (author, title) = (label_value(pull.author()), label_value(&pull.title));
        let trigger = Trigger { author, title, ..Trigger::new(EventName::PullRequest, name, commit.clone()) };
        let trigger = match if is_new { self.has_commit(commit).await } else { Ok(false) } {
            Ok(true) => Trigger { pull: Some(self.judge(forge, pull).await?), ..trigger },
            // A stranger's commit must not hold the repository up.
            Err(Problem::Git(GitError::TooLarge(reason))) => trigger.dismissed(reason),
            // Gitea names a commit before the repository has it. It delivers again when it has.
            Ok(false) if changes.is_empty() => return Ok(()),
            Ok(false) => return Ok(self.api.save(changes).await?),
            Err(problem) => return Err(problem),
        };
        self.move_pull(pull.number, Some(trigger), changes).await
    }

    /// Trust comes from git: only those who may write can put a commit on a branch of the repository.
    async fn judge(&self, forge: &Forge, pull: &PullRequest) -> Result<Pull, Problem> {
        let branch = format!("refs/heads/{}", pull.head.branch);
        let is_own = pull.is_within_repository()
            && match self.fetch().await?.get(&branch) {
                Some(tip) => self.mirror.leads_to(&pull.head.commit, tip).await?,
                None => false,
            };
        Ok(Pull {
            number: pull.number,
            branch: if is_own { pull.head.branch.clone() } else { format!("{}:{}", pull.author(), pull.head.branch) },
            base: pull.base.branch.clone(),
            fork: !is_own,
            needs_approval: !is_own && !forge.knows_author(pull).await?,
            approved_by: None,
        })
    }

    /// The pull request has this trigger now, or is closed. What has waited for an approval never runs.
    async fn move_pull(
        &mut self,
        number: u64,
        trigger: Option<Trigger>,
        mut changes: DocumentChanges,
    ) -> Result<(), Problem> {
        let (id, name) = (&self.repository.id, Tip::of_pull(number));
        if let Some(commit) = self.tips.get(&name) {
            let prefix = Trigger::waiting_prefix(id, commit);
            let waiting: Vec<Trigger> = self.api.store.read_all(range(Kind::WaitingTrigger, &prefix, u32::MAX)).await?;
            for old in waiting.into_iter().filter(|old| old.reference == name) {
                self.withdraw(old, &mut changes);
            }
        }
        if let Some(trigger) = &trigger {
            trigger.save(id, &mut changes);
        }
        self.set_tip(&name, trigger.as_ref().map(|trigger| &*trigger.commit), changes).await
    }

    /// Fetches a commit unless the mirror has it. `false` if the remote has none either.
    pub(super) async fn has_commit(&self, id: &str) -> Result<bool, Problem> {
        if self.mirror.commit(id).await?.is_some() {
            return Ok(true);
        }
        // First, so that a refusal of everything is not taken for a missing commit.
        self.fetch().await?;
        let is_there = async || Ok::<_, GitError>(self.mirror.commit(id).await?.is_some());
        Ok(is_there().await?
            || (self.mirror.fetch_commit(&self.connection.remote().await?, id).await? && is_there().await?))
    }
}
