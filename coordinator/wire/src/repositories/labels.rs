//! The labels of a run that an event has started. Only the coordinator sets [`REPOSITORY`], so the other labels can be
//! trusted on a run that has this label.

use std::collections::BTreeMap;

use longshore_core::view::RunSummary;
use longshore_pipeline::{EventName, label_value};

use super::trigger::Trigger;
use super::{ForgeKind, Repository, id_of};

/// The [label](Repository::label) of the run's repository: the name under which the repository was first connected.
pub const REPOSITORY: &str = "longshore.repository";
/// For the run of a runner: the label of the policy that it serves.
pub const RUNNER: &str = "longshore.runner";
/// The name of the run's pipeline file in `.longshore/`.
pub const FILE: &str = "longshore.file";
/// The name of the run's commit status, if the Git host supports statuses.
pub const STATUS: &str = "longshore.status";
/// A label that is present if each step also has its own commit status.
pub const STEP_STATUSES: &str = "longshore.step-statuses";
/// The id of the run's event.
pub const EVENT_ID: &str = "longshore.event";
/// The [`Trigger::order`] of the run's event.
const ORDER: &str = "longshore.order";
/// A label that is present if the run gets no secrets because its branch is Dependabot's.
pub const DEPENDABOT: &str = "longshore.dependabot";

/// The label that holds the id of the original run, if this run repeats an earlier one. Such a run can have an older
/// commit than runs that started before it.
pub const REPEATS: &str = "longshore.repeats";
/// The kind of event that started the run, such as `push`.
pub const EVENT: &str = "event";
/// The branch of the event or of its pull request.
pub const BRANCH: &str = "branch";
/// The event's Git tag.
pub const TAG: &str = "tag";
/// The id of the event's commit.
pub const COMMIT: &str = "commit";
/// The title of the commit or the pull request.
pub const TITLE: &str = "title";
/// The author of the commit or the pull request.
pub const AUTHOR: &str = "author";
/// The run's number, which counts the runs of its repository's pipelines.
pub const NUMBER: &str = "longshore.number";
/// The pull request's number.
pub const PULL_REQUEST: &str = "pull_request";
/// The pull request's target branch.
pub const BASE: &str = "base";

/// The [`Trigger::order`] of a run's event; 0 for a run from before storage format 12.
pub fn order_of(run: &RunSummary) -> u64 {
    run.labels.get(ORDER).and_then(|order| order.parse().ok()).unwrap_or(0)
}

/// What people call a run: `ci #12`, or without a number `ci 3fa9c2d1`.
pub fn short_name(run: &RunSummary) -> String {
    format!("{} {}", run.name, run.labels.get(NUMBER).map_or_else(|| run.run.short(), |number| format!("#{number}")))
}

/// The id of a run's repository.
pub fn repository_of(run: &RunSummary) -> Option<String> {
    run.labels.get(REPOSITORY).map(|name| id_of(name))
}

/// The branch or tag on whose behalf a run acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrustedRef<'a> {
    /// A branch, by its short name.
    Branch(&'a str),
    /// A tag, by its short name.
    Tag(&'a str),
}

impl<'a> TrustedRef<'a> {
    /// `None` for a pull request, whose branch anybody can name, and for a run that no repository has started.
    pub fn of(labels: &'a BTreeMap<String, String>) -> Option<Self> {
        let label = |name| labels.get(name).map(String::as_str);
        label(REPOSITORY)?;
        label(EVENT).filter(|event| *event != EventName::PullRequest.word())?;
        label(BRANCH).map(Self::Branch).or_else(|| label(TAG).map(Self::Tag))
    }
}

impl Trigger {
    /// The event's branch, or its pull request's branch.
    pub fn branch(&self) -> Option<&str> {
        self.pull.as_ref().map(|pull| &*pull.branch).or_else(|| self.reference.strip_prefix("refs/heads/"))
    }

    /// The tag's name, if the event's ref is a tag.
    pub fn tag(&self) -> Option<&str> {
        self.reference.strip_prefix("refs/tags/")
    }

    /// The kind of event, such as `push`. The push of a tag has the kind `tag`.
    pub fn kind(&self) -> &'static str {
        if self.event == EventName::Push && self.tag().is_some() { "tag" } else { self.event.word() }
    }

    /// The name of a pipeline file's commit status. The name does not depend on the file's content, so it stays the
    /// same when the file is invalid.
    pub fn context(&self, file: &str) -> String {
        let event = self.kind();
        let stem: String = file.rsplit_once('.').map_or(file, |(stem, _)| stem).chars().take(50).collect();
        label_value(&format!("longshore/{stem} ({event})"))
    }

    /// The labels of the run that this event starts for a pipeline file.
    pub fn labels(&self, repository: &Repository, file: &str, step_statuses: bool) -> BTreeMap<String, String> {
        let number = self.pull.as_ref().map(|pull| pull.number.to_string());
        let context = self.context(file);
        let id = self.id.to_string();
        let order = self.order.to_string();
        let labels = [
            (REPOSITORY, Some(repository.label())),
            (FILE, Some(file)),
            (STATUS, (repository.forge != ForgeKind::Git).then_some(&*context)),
            (STEP_STATUSES, step_statuses.then_some("true")),
            (EVENT, Some(self.event.word())),
            (BRANCH, self.branch()),
            (TAG, self.tag()),
            (COMMIT, Some(&self.commit)),
            (AUTHOR, Some(&self.author)),
            (TITLE, Some(&self.title)),
            (PULL_REQUEST, number.as_deref()),
            (BASE, self.pull.as_ref().map(|pull| &*pull.base)),
            (EVENT_ID, Some(&id)),
            (ORDER, Some(&order)),
            (DEPENDABOT, self.is_dependabots().then_some("true")),
        ];
        labels.into_iter().filter_map(|(key, value)| Some((key.to_owned(), label_value(value?)))).collect()
    }
}
