//! The labels of a run that an event has started. Only the coordinator sets [`REPOSITORY`], so beside it the others can
//! be trusted.

use std::collections::BTreeMap;

use longshore_core::view::RunSummary;
use longshore_pipeline::{EventName, label_value};

use super::record::{ForgeKind, Repository, id_of};
use super::trigger::Trigger;

/// The [label](Repository::label) of its repository: the name under which that was first connected.
pub const REPOSITORY: &str = "longshore.repository";
/// The name of its file in `.longshore/`.
pub(crate) const FILE: &str = "longshore.file";
/// The name of its status, if the forge takes one.
pub(crate) const STATUS: &str = "longshore.status";
/// It is there if each step has a status too.
pub(crate) const STEP_STATUSES: &str = "longshore.step-statuses";

/// The run that it repeats. Its commit may be older than those of the runs before it.
pub(crate) const REPEATS: &str = "longshore.repeats";
pub(crate) const EVENT: &str = "event";
pub(crate) const BRANCH: &str = "branch";
pub(crate) const TAG: &str = "tag";
pub(crate) const COMMIT: &str = "commit";

/// The id of a run's repository.
pub(crate) fn repository_of(run: &RunSummary) -> Option<String> {
    run.labels.get(REPOSITORY).map(|name| id_of(name))
}

impl Trigger {
    /// Its branch, or that of its pull request.
    pub(crate) fn branch(&self) -> Option<&str> {
        self.pull.as_ref().map(|pull| &*pull.branch).or_else(|| self.reference.strip_prefix("refs/heads/"))
    }

    pub(crate) fn tag(&self) -> Option<&str> {
        self.reference.strip_prefix("refs/tags/")
    }

    /// The name of a file's status. It does not depend on the file's content, so that a broken file has the same.
    pub(crate) fn context(&self, file: &str) -> String {
        let event = if self.event == EventName::Push && self.tag().is_some() { "tag" } else { self.event.word() };
        let stem: String = file.rsplit_once('.').map_or(file, |(stem, _)| stem).chars().take(50).collect();
        label_value(&format!("longshore/{stem} ({event})"))
    }

    pub(crate) fn labels(&self, repository: &Repository, file: &str, step_statuses: bool) -> BTreeMap<String, String> {
        let (number, context) = (self.pull.as_ref().map(|pull| pull.number.to_string()), self.context(file));
        let labels = [
            (REPOSITORY, Some(repository.label())),
            (FILE, Some(file)),
            (STATUS, (repository.forge != ForgeKind::Git).then_some(&*context)),
            (STEP_STATUSES, step_statuses.then_some("true")),
            (EVENT, Some(self.event.word())),
            (BRANCH, self.branch()),
            (TAG, self.tag()),
            (COMMIT, Some(&self.commit)),
            ("author", Some(&self.author)),
            ("title", Some(&self.title)),
            ("pull_request", number.as_deref()),
        ];
        labels.into_iter().filter_map(|(key, value)| Some((key.to_owned(), label_value(value?)))).collect()
    }
}
