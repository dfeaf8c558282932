//! Takes triggers from their queue, and starts a run for each file that wants one.

use std::collections::BTreeSet;

use longshore_pipeline::{Event, EventName, label_value};
use longshore_protocol::process::{blocking, wall_ms};

use super::files::File;
use super::problem::Problem;
use super::refs::short;
use super::watcher::Watcher;
use crate::git::{Commit, GitError};
use crate::repositories::{ForgeKind, PIPELINES_DIR, Started, State, Status, Topic, Trigger, TriggerState, range};
use crate::store::documents::{DocumentChanges, DocumentRange, Kind};

/// Triggers in one read.
const AT_ONCE: u32 = 100;

/// A commit with one of these in its message starts nothing by itself, as on other systems.
const SKIP_MARKS: [&str; 2] = ["[skip ci]", "[ci skip]"];

const UNWANTED: &str = "the `on` of no file asks for it";
const OUTDATED: &str = "before it was approved, its pull request was closed or got a newer commit";
const WAITS: &str = "Waits for a maintainer's approval: it is this author's first pull request";

impl Watcher<'_> {
    /// One that cannot start yet holds up only those of its ref.
    pub(super) async fn start_queued(&mut self) -> Result<(), Problem> {
        let (prefix, mut after) = (self.repository.prefix(), String::new());
        let (mut held_up, mut result) = (BTreeSet::new(), Ok(()));
        loop {
            let next = DocumentRange { after: &after, ..range(Kind::DueTrigger, &prefix, AT_ONCE) };
            let queued: Vec<Trigger> = self.api.store.read_all(next).await?;
            let Some(last) = queued.last() else { return result };
            after = last.id.simple().to_string();
            for trigger in queued {
                let reference = trigger.reference.clone();
                if !held_up.contains(&reference)
                    && let Err(problem) = self.start(trigger).await
                {
                    held_up.insert(reference);
                    result = result.and(Err(problem));
                }
            }
        }
    }

    async fn start(&mut self, mut trigger: Trigger) -> Result<(), Problem> {
        let (mut changes, waited) = (DocumentChanges::new(), std::mem::take(&mut trigger.started));
        let trigger = match self.work_on(&mut trigger, &mut changes).await {
            Ok(None) => trigger,
            Ok(Some(reason)) | Err(Problem::Git(GitError::Failed(reason) | GitError::TooLarge(reason))) => {
                trigger.dismissed(reason)
            }
            Err(problem) => return Err(problem),
        };
        // Their statuses say that they wait for an approval. They come after those of the files that it has started.
        for (n, Started { file, .. }) in (trigger.started.len()..).zip(&waited) {
            if trigger.started.iter().all(|started| started.file != *file) {
                let is_unwanted = trigger.reason.as_ref().is_none_or(|reason| reason == UNWANTED);
                let state = if is_unwanted { State::Skipped } else { State::Cancelled };
                let text = format!("Not run: {}", trigger.reason.as_deref().unwrap_or(UNWANTED));
                self.queue_status(&trigger, (n, file), state, &text, &mut changes);
            }
        }
        trigger.save(&self.repository.id, &mut changes);
        Ok(self.api.save(changes).await?)
    }

    /// Gives it its next state, or returns why it starts nothing.
    async fn work_on(
        &mut self,
        trigger: &mut Trigger,
        changes: &mut DocumentChanges,
    ) -> Result<Option<String>, Problem> {
        if trigger.commit.is_empty() && !self.resolve(trigger).await? {
            return Ok(Some("there is no such branch or tag".to_owned()));
        }
        let has_commit = self.has_commit(&trigger.commit).await?;
        let Some(Commit { id, author, message }) = self.mirror.commit(&trigger.commit).await?.filter(|_| has_commit)
        else {
            let reason = format!("commit {} of {} is gone, or is no commit", short(&trigger.commit), trigger.reference);
            changes.extend(Topic::Gone.note(&self.repository.id, Some(&reason)));
            return Ok(Some(reason));
        };
        trigger.commit = id;
        for (own, of_commit) in [(&mut trigger.author, &*author), (&mut trigger.title, &*message)] {
            if own.is_empty() {
                *own = label_value(of_commit.lines().next().unwrap_or_default());
            }
        }
        let may_skip = trigger.file.is_none() && trigger.tag().is_none();
        if let Some(mark) = SKIP_MARKS.iter().find(|mark| may_skip && message.contains(**mark)) {
            return Ok(Some(format!("its commit says {mark}")));
        }
        let files = File::all(&self.mirror, &trigger.commit).await?;
        if files.is_empty() {
            return Ok(Some(format!("its commit has no pipeline file in {PIPELINES_DIR}/")));
        }
        let event = self.event_of(trigger).await?;
        let (files, event) = wanted(files, event, trigger.file.clone()).await;
        if files.is_empty() {
            return Ok(Some(match &trigger.file {
                Some(file) => {
                    format!("its commit has no {PIPELINES_DIR}/{file} with `{}` under `on`", event.name.word())
                }
                None => UNWANTED.to_owned(),
            }));
        }
        if trigger.pull.as_ref().is_some_and(|pull| pull.needs_approval) {
            return Ok(self.await_approval(trigger, &files, changes));
        }
        trigger.started = self.submit_all(trigger, &event, files).await?;
        trigger.state = TriggerState::Done;
        for (n, Started { file, messages, .. }) in trigger.started.iter().enumerate().filter(|(_, it)| it.run.is_none())
        {
            self.queue_status(trigger, (n, file), State::Failed, messages, changes);
        }
        Ok(None)
    }

    /// Finds the commit of what a person has typed, and saves it: a repeat must have the same.
    async fn resolve(&self, trigger: &mut Trigger) -> Result<bool, Problem> {
        let refs = self.fetch().await?;
        let names = ["", "refs/heads/", "refs/tags/"].map(|prefix| format!("{prefix}{}", trigger.reference));
        let Some((name, object)) = names.iter().find_map(|name| refs.get_key_value(name)) else { return Ok(false) };
        let mut changes = DocumentChanges::new();
        (trigger.reference, trigger.commit) = (name.clone(), object.clone());
        trigger.save(&self.repository.id, &mut changes);
        Ok(self.api.save(changes).await.map(|()| true)?)
    }

    async fn event_of(&self, trigger: &Trigger) -> Result<Event, GitError> {
        let default_branch = &*self.overview.default_branch;
        let since = match (&trigger.pull, &trigger.before, trigger.branch()) {
            // Nobody has looked at it yet, so it gets little of our time.
            (Some(pull), ..) if pull.needs_approval => None,
            (Some(pull), ..) => Some(format!("refs/heads/{}...", pull.base)),
            _ if trigger.event != EventName::Push => None,
            (None, Some(before), Some(_)) => Some(format!("{before}..")),
            // A new branch has changed what it does not share with the default branch.
            (None, None, Some(branch)) if branch != default_branch => Some(format!("refs/heads/{default_branch}...")),
            (None, ..) => None,
        };
        let changed = match since {
            Some(since) => self.mirror.changed(&(since + &trigger.commit)).await?,
            None => None,
        };
        // A new branch at a commit of the default branch must not pass there by skipping everything.
        let changed = changed.filter(|paths| !paths.is_empty() || trigger.before.is_some());
        Ok(Event {
            name: trigger.event,
            repository: self.repository.name.clone(),
            reference: trigger.reference.clone(),
            author: trigger.author.clone(),
            title: trigger.title.clone(),
            pull_request: trigger.pull.as_ref().map(|pull| pull.number),
            base: trigger.pull.as_ref().map(|pull| pull.base.clone()).unwrap_or_default(),
            fork: trigger.is_fork(),
            changed,
        })
    }

    /// Lets it wait, unless its pull request has moved on while it was queued.
    fn await_approval(&self, trigger: &mut Trigger, files: &[File], changes: &mut DocumentChanges) -> Option<String> {
        if self.tips.get(&trigger.reference) != Some(&trigger.commit) {
            return Some(OUTDATED.to_owned());
        }
        // Its statuses would replace theirs.
        if self.tips.values().filter(|object| **object == trigger.commit).count() > 1 {
            return Some("its commit is also that of a branch or of another pull request".to_owned());
        }
        let waiting = |file: &File| Started { file: file.name.clone(), run: None, messages: String::new() };
        (trigger.state, trigger.started) = (TriggerState::Waiting, files.iter().map(waiting).collect());
        for (n, file) in files.iter().enumerate() {
            self.queue_status(trigger, (n, &file.name), State::Waiting, WAITS, changes);
        }
        None
    }

    /// Ends its wait for an approval.
    pub(super) fn withdraw(&self, mut trigger: Trigger, changes: &mut DocumentChanges) {
        for (n, Started { file, .. }) in std::mem::take(&mut trigger.started).iter().enumerate() {
            self.queue_status(&trigger, (n, file), State::Cancelled, "Not run: nobody has approved it", changes);
        }
        trigger.dismissed(OUTDATED).save(&self.repository.id, changes);
    }

    fn queue_status(&self, of: &Trigger, (n, file): (usize, &str), state: State, text: &str, to: &mut DocumentChanges) {
        let id = &self.repository.id;
        if self.repository.forge != ForgeKind::Git {
            to.extend(Status::of_file(id, of, file, state, text).queue_for_file(id, of, n, wall_ms()));
        }
    }
}

/// The files that an event starts, among all or `only` one. Of a broken file nobody knows what it wants.
async fn wanted(mut files: Vec<File>, event: Event, only: Option<String>) -> (Vec<File>, Event) {
    blocking(move || {
        files.retain(|file| only.as_ref().is_none_or(|only| *only == file.name));
        files.retain(|file| file.triggers.as_ref().map_or(true, |on| on.as_ref().is_some_and(|on| on.wants(&event))));
        (files, event)
    })
    .await
}
