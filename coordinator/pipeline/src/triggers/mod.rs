//! `on`: the events of a repository that start a pipeline.
//!
//! * [`keys`] defines the trigger keys of a pipeline file, and [`read`] checks them.
//! * An [`event`] describes what happened. [`patterns`] filter its branch, tag and paths, and may use
//!   [`actions_syntax`]. [`unmatchable`] finds patterns that can never match.
//! * [`paths`] skips the steps that have already passed with the same files.
//! * [`schedule`] computes when a scheduled run is due.
//! * [`untrusted`] keeps untrusted strings from an event out of shell code.

mod actions_syntax;
mod event;
pub(crate) mod keys;
mod paths;
mod patterns;
pub(crate) mod read;
mod schedule;
pub(crate) mod unmatchable;
pub(crate) mod untrusted;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::event::{Event, EventName};
pub use self::paths::{Baseline, PathFilters};
pub use self::patterns::Patterns;
pub use self::schedule::Schedule;

/// A pipeline file's settings for triggers, checkout and commit statuses.
#[derive(Debug, Default)]
pub struct Triggers {
    push: Option<Filter>,
    pull_request: Option<Filter>,
    /// The cron schedules on which the pipeline runs on the default branch.
    pub schedules: Vec<Schedule>,
    /// The pipeline's parameters, if users may start it manually.
    pub manual: Option<Vec<Parameter>>,
    /// Whether the pipeline's checkout has a `.git` with the commit's history.
    pub history: bool,
    /// Whether the pipeline's checkout has the files of submodules.
    pub submodules: bool,
    /// Whether each step has a commit status of its own.
    pub step_statuses: bool,
}

#[derive(Debug, Default)]
struct Filter {
    branches: Option<Patterns>,
    tags: Option<Patterns>,
    paths: Option<Patterns>,
}

/// A pipeline parameter, as shown in the web UI's form for starting the pipeline manually.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Parameter {
    /// The parameter's name.
    pub name: String,
    /// What the parameter means.
    pub description: Option<String>,
    /// The parameter's default value.
    pub default: Option<String>,
    /// The allowed values. If the list is empty, any value is allowed.
    pub options: Vec<String>,
}

impl Triggers {
    /// Returns the trigger's `paths` filter if none of the event's changed files match it.
    pub fn untouched_paths(&self, event: &Event) -> Option<&Patterns> {
        self.paths_for(event).filter(|paths| !event.touches(paths))
    }

    /// The `paths` filter under `on` that applies to this event.
    fn paths_for(&self, event: &Event) -> Option<&Patterns> {
        let filter = match event.name {
            EventName::Push if event.branch().is_some() => self.push.as_ref(),
            EventName::PullRequest => self.pull_request.as_ref(),
            EventName::Push | EventName::Schedule | EventName::Manual | EventName::Local => None,
        };
        filter?.paths.as_ref()
    }

    /// Whether the pipeline is triggered by this kind of event on this ref, [regardless of the changed
    /// paths](Self::untouched_paths).
    pub fn wants(&self, event: &Event) -> bool {
        let fits = |patterns: &Option<Patterns>, name| patterns.as_ref().is_none_or(|patterns| patterns.matches(name));
        match event.name {
            // A filter that lists only branches matches no tags, and vice versa.
            EventName::Push => self.push.as_ref().is_some_and(|push| match (event.tag(), event.branch()) {
                (Some(tag), _) => fits(&push.tags, tag) && (push.tags.is_some() || push.branches.is_none()),
                (_, Some(branch)) => fits(&push.branches, branch) && (push.branches.is_some() || push.tags.is_none()),
                (None, None) => false,
            }),
            EventName::PullRequest => self.pull_request.as_ref().is_some_and(|pull| fits(&pull.branches, &event.base)),
            EventName::Schedule => !self.schedules.is_empty(),
            EventName::Manual => self.manual.is_some(),
            EventName::Local => true,
        }
    }
}
