//! Queues a CI event (a trigger) for each branch or tag that has moved. The ref's stored position is updated in the
//! same transaction, so each move creates exactly one event.

use longshore_documents::repositories::{Tip, note_changes};
use longshore_pipeline::EventName;
use longshore_repositories::git::Refs;
use longshore_storage::store::documents::DocumentChanges;
use longshore_wire::repositories::note::Topic;
use longshore_wire::repositories::trigger::Trigger;

use crate::problem::Problem;
use crate::rules::pulls::in_merge_queue;
use crate::rules::refs::{Delivered, Gone, gone, next_object};
use crate::watcher::Watcher;

impl Watcher<'_> {
    /// Updates the tips (the last known positions) of the branches and tags that the remote no longer has.
    pub(crate) async fn follow_deletions(&mut self, refs: &Refs) -> Result<(), Problem> {
        let id = &self.repository.id;
        match gone(&self.tips, refs) {
            Gone::Deleted(name) => {
                let message = format!("{} was deleted; that starts nothing", shown(&name));
                self.remove_tip(&name, note_changes(Topic::Deleted, id, Some(&message))).await
            }
            Gone::Missing(tips) => {
                let Some(first) = tips.first() else { return Ok(()) };
                let message = format!(
                    "{} was deleted, with {} more; restoring them unchanged starts no runs",
                    shown(&first.name),
                    tips.len() - 1
                );
                self.set_tips(tips, note_changes(Topic::Deleted, id, Some(&message))).await
            }
        }
    }

    /// Handles a branch or tag that may have moved. Its stored position advances to `delivered`, the commit that a
    /// webhook reported, or otherwise to the ref's current commit. `changes` are saved in the same transaction.
    pub(crate) async fn follow_ref(
        &mut self,
        name: &str,
        delivered: Option<String>,
        refs: &Refs,
        mut changes: DocumentChanges,
    ) -> Result<(), Problem> {
        let id = &self.repository.id;
        let tip = self.tips.get(name);
        let Some(newest) = refs.get(name) else { return self.set_tips(Vec::new(), changes).await };
        // Use the object id from the webhook only for branches. For a tag, that id is ambiguous: it can identify either
        // the tag object or the tagged commit.
        let delivered = match delivered.filter(|commit| commit != newest && name.starts_with("refs/heads/")) {
            Some(commit) => Some(self.locate(commit, tip, newest).await?),
            None => None,
        };
        if let Some(Delivered { commit, is_handled: false, is_on_branch: false }) = &delivered {
            let message = format!("commit {} was pushed to {}, and is no longer on it", short(commit), shown(name));
            changes.extend(note_changes(Topic::Gone, id, Some(&message)));
        }
        let Some(object) = next_object(tip, newest, delivered.as_ref()) else {
            let returned = tip.filter(|tip| tip.missing).map(|tip| Tip::new(name, &tip.object));
            return self.set_tips(returned.into_iter().collect(), changes).await;
        };
        let before = tip.filter(|tip| !tip.missing).map(|tip| tip.object.clone());
        if let Some(before) = &before
            && !self.upstream.leads_to(before, object).await?
        {
            let message = format!(
                "{} was force-pushed from {} to {}; the new commit runs as usual",
                shown(name),
                short(before),
                short(object)
            );
            changes.extend(note_changes(Topic::ForcePush, id, Some(&message)));
        }
        let trigger = |event| Trigger::new(event, name.to_owned(), object.to_owned());
        self.enqueue(Trigger { before, ..trigger(EventName::Push) }, &mut changes);
        if let Some(pull) = in_merge_queue(name) {
            self.enqueue(Trigger { pull: Some(pull), ..trigger(EventName::PullRequest) }, &mut changes);
        }
        self.set_tips(vec![Tip::new(name, object)], changes).await
    }

    async fn locate(&self, commit: String, tip: Option<&Tip>, newest: &str) -> Result<Delivered, Problem> {
        let is_handled = match tip {
            Some(tip) => self.upstream.leads_to(&commit, &tip.object).await?,
            None => false,
        };
        Ok(Delivered { is_handled, is_on_branch: self.upstream.leads_to(&commit, newest).await?, commit })
    }
}

fn shown(name: &str) -> String {
    name.replacen("refs/heads/", "the branch ", 1).replacen("refs/tags/", "the tag ", 1)
}

/// Abbreviates an object id for messages.
pub(crate) fn short(id: &str) -> &str {
    id.get(..10).unwrap_or(id)
}
