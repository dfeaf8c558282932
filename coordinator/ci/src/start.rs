//! Takes CI events (triggers) from their queue, and starts a run for each pipeline file whose `on` matches.

use std::collections::BTreeSet;

use longshore_documents::repositories::{DueTriggers, EventOrders, note_changes, save_trigger};
use longshore_pipeline::label_value;
use longshore_protocol::process::{blocking, wall_ms};
use longshore_repositories::git::{Commit, GitError};
use longshore_storage::store::documents::{Collection as _, DocumentChanges};
use longshore_wire::repositories::ForgeKind;
use longshore_wire::repositories::note::Topic;
use longshore_wire::repositories::trigger::Trigger;

use crate::files::File;
use crate::problem::Problem;
use crate::refs::short;
use crate::rules::event::{self, Conclusion, Decision, Facts};
use crate::watcher::Watcher;

impl Watcher<'_> {
    /// Gives a new event the next order number, and adds the write that queues the event to `changes`.
    pub(crate) fn enqueue(&mut self, trigger: Trigger, changes: &mut DocumentChanges) {
        save_trigger(&Trigger { order: self.next_order(changes), ..trigger }, &self.repository.id, changes);
    }

    /// Starts the queued triggers. A trigger that cannot start yet delays only later triggers of the same ref.
    pub(crate) async fn start_queued(&mut self) -> Result<(), Problem> {
        let prefix = self.repository.prefix();
        let mut queued = self.service.store.list::<DueTriggers>(&prefix).await?;
        // Sort by `order`. The store sorts by id, and ids depend on the clocks of different leaders. If triggers
        // started by id, the run of an older commit could cancel the run of a newer commit.
        queued.sort_by_key(|trigger| trigger.order);
        let mut held_up = BTreeSet::new();
        let mut result = Ok(());
        for trigger in queued {
            let reference = trigger.reference.clone();
            if !held_up.contains(&reference)
                && let Err(problem) = self.start(trigger).await
            {
                held_up.insert(reference);
                result = result.and(Err(problem));
            }
        }
        result
    }

    async fn start(&mut self, mut trigger: Trigger) -> Result<(), Problem> {
        let mut changes = DocumentChanges::new();
        // Assign an order number if the trigger has none, because it was started manually or queued before storage
        // format 12.
        if trigger.order == 0 {
            trigger.order = self.next_order(&mut changes);
        }
        let conclusion = match self.work_on(&mut trigger, &mut changes).await {
            Err(Problem::Git(GitError::Failed(reason) | GitError::TooLarge(reason))) => Conclusion::Dismissed(reason),
            concluded => concluded?,
        };
        self.conclude(trigger, conclusion, &mut changes);
        Ok(self.service.save(changes).await?)
    }

    /// Collects information about an event's commit, asks the `rules` module what to do with the event, and submits
    /// runs for the pipeline files that the rules select, if any.
    async fn work_on(&mut self, trigger: &mut Trigger, changes: &mut DocumentChanges) -> Result<Conclusion, Problem> {
        if trigger.commit.is_empty() && !self.resolve(trigger).await? {
            return Ok(Conclusion::Dismissed("there is no such branch or tag".to_owned()));
        }
        let Some(Commit { id, author, message }) = self.find_commit(&trigger.commit).await? else {
            let reason =
                format!("commit {} of {} is gone, or is not a commit", short(&trigger.commit), trigger.reference);
            changes.extend(note_changes(Topic::Gone, &self.repository.id, Some(&reason)));
            return Ok(Conclusion::Dismissed(reason));
        };
        trigger.commit = id;
        for (own, of_commit) in [(&mut trigger.author, &*author), (&mut trigger.title, &*message)] {
            if own.is_empty() {
                *own = label_value(of_commit.lines().next().unwrap_or_default());
            }
        }
        let files = File::all(self.upstream, &trigger.commit).await?;
        let changed = match event::range(trigger, &self.overview.default_branch) {
            Some(range) if !files.is_empty() => self.upstream.changed(&range).await?,
            _ => None,
        };
        let event = event::describe(&self.repository.name, trigger, changed);
        // This call and `decide` run on a blocking thread: they may match thousands of paths against thousands of
        // patterns.
        let (excluded, files, event) = blocking(move || (event::excluded_by_paths(&files, &event), files, event)).await;
        let mut in_doubt = BTreeSet::new();
        for (file, paths) in excluded {
            if self.is_in_doubt(trigger, &file, &paths).await? {
                in_doubt.insert(file);
            }
        }
        let checks_all = trigger.file.is_none() && event::skip_mark(trigger, &message).is_none();
        let facts = Facts { message, files, in_doubt, tip: self.tips.get(&trigger.reference).cloned() };
        let copy = trigger.clone();
        let (decision, event) = blocking(move || (event::decide(&copy, &event, facts), event)).await;
        let conclusion = match decision {
            Decision::Plan(files) => Conclusion::Planned(self.submit_all(trigger, &event, files).await?),
            Decision::Conclude(conclusion) => conclusion,
        };
        trigger.files_checked = checks_all && matches!(conclusion, Conclusion::Planned(_) | Conclusion::Dismissed(_));
        Ok(conclusion)
    }

    /// Resolves the branch or tag of a manual trigger, and returns whether it exists. The commit is saved, so that a
    /// retry uses the same commit.
    async fn resolve(&self, trigger: &mut Trigger) -> Result<bool, Problem> {
        let refs = self.fetch().await?;
        let names = ["", "refs/heads/", "refs/tags/"].map(|prefix| format!("{prefix}{}", trigger.reference));
        let Some((name, object)) = names.iter().find_map(|name| refs.get_key_value(name)) else { return Ok(false) };
        let mut changes = DocumentChanges::new();
        trigger.reference.clone_from(name);
        trigger.commit.clone_from(object);
        save_trigger(trigger, &self.repository.id, &mut changes);
        Ok(self.service.save(changes).await.map(|()| true)?)
    }

    /// Moves the trigger to its next state, and adds the trigger and the resulting commit statuses to `changes`.
    pub(crate) fn conclude(&mut self, mut trigger: Trigger, conclusion: Conclusion, changes: &mut DocumentChanges) {
        let id = &self.repository.id;
        let statuses = event::conclude(id, &mut trigger, conclusion);
        let order = self.next_order(changes);
        for (n, status) in statuses.into_iter().enumerate().filter(|_| self.repository.forge != ForgeKind::Git) {
            changes.extend(status.queue_for_event(id, order, n, wall_ms()));
        }
        // An event that the policy refused can normally be approved later. Do not offer that if the pull request
        // already has a newer commit, because nothing would ever remove the outdated event from the approval list.
        trigger.refused &= self.tips.get(&trigger.reference).is_some_and(|tip| tip.object == trigger.commit);
        save_trigger(&trigger, id, changes);
    }

    /// Returns an order number above all earlier numbers of this repository. The stored counter keeps the numbers
    /// rising when the clock is set back. The clock keeps them rising when the counter is lost, which happens when the
    /// repository is removed or a backup is restored.
    fn next_order(&mut self, changes: &mut DocumentChanges) -> u64 {
        self.last_order = wall_ms().max(self.last_order + 1);
        changes.extend(EventOrders::put(&self.repository.id, &self.last_order, None));
        self.last_order
    }
}
