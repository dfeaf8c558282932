//! Makes a trigger of a branch or a tag that has moved. Its tip moves in the same transaction, so each move makes one.

use longshore_pipeline::EventName;

use super::problem::Problem;
use super::watcher::Watcher;
use crate::git::Refs;
use crate::repositories::{Topic, Trigger};
use crate::store::documents::DocumentChanges;

impl Watcher<'_> {
    /// Moves a tip to where a delivery says, so that each of several quick pushes has its run; without one, to where the
    /// ref is now. `changes` are saved with it.
    pub(super) async fn follow_ref(
        &mut self,
        name: &str,
        delivered: Option<String>,
        refs: &Refs,
        mut changes: DocumentChanges,
    ) -> Result<(), Problem> {
        let (id, tip) = (&self.repository.id, self.tips.get(name).cloned());
        let shown = name.replacen("refs/heads/", "the branch ", 1).replacen("refs/tags/", "the tag ", 1);
        let Some(now) = refs.get(name) else {
            let message = format!("{shown} was deleted; that starts nothing");
            changes.extend(tip.iter().flat_map(|_| Topic::Deleted.note(id, Some(&message))));
            return self.set_tip(name, None, changes).await;
        };
        let mut object = now.clone();
        // The delivery of a tag may name the tag or its commit.
        if let Some(delivered) = delivered.filter(|delivered| delivered != now && name.starts_with("refs/heads/")) {
            let is_handled = match &tip {
                Some(tip) => self.mirror.leads_to(&delivered, tip).await?,
                None => false,
            };
            if !self.mirror.leads_to(&delivered, now).await? {
                let message = format!("commit {} was pushed to {shown}, and is no longer on it", short(&delivered));
                if !is_handled {
                    changes.extend(Topic::Gone.note(id, Some(&message)));
                }
            } else if is_handled {
                return Ok(self.api.save(changes).await?);
            } else {
                object = delivered;
            }
        }
        if tip.as_ref() == Some(&object) {
            return if changes.is_empty() { Ok(()) } else { Ok(self.api.save(changes).await?) };
        }
        if let Some(tip) = &tip
            && !self.mirror.leads_to(tip, &object).await?
        {
            let message = format!("{shown} was forced from {} to {}, which runs as usual", short(tip), short(&object));
            changes.extend(Topic::ForcePush.note(id, Some(&message)));
        }
        Trigger { before: tip, ..Trigger::new(EventName::Push, name.to_owned(), object.clone()) }
            .save(id, &mut changes);
        self.set_tip(name, Some(&object), changes).await
    }
}

/// The id of an object, for people.
pub(super) fn short(id: &str) -> &str {
    id.get(..10).unwrap_or(id)
}
