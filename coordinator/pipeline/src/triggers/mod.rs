//! `on`: the events of a repository that start a pipeline.
//!
//! * [`keys`] are what a file says, and [`read`] checks them;
//! * an [`event`] is what has happened; [`patterns`] choose its branches, tags and paths, also in
//!   [`actions_syntax`]; some are [`unmatchable`];
//! * [`paths`] skips the steps that have passed with the same files;
//! * a [`schedule`] says when it is due;
//! * [`untrusted`] keeps the texts of an event out of shell code.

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

/// What a file says about its repository.
#[derive(Debug, Default)]
pub struct Triggers {
    push: Option<Filter>,
    pull_request: Option<Filter>,
    /// When it runs on the default branch.
    pub schedules: Vec<Schedule>,
    /// Its parameters, if people may start it.
    pub manual: Option<Vec<Parameter>>,
    /// Whether its checkout has a `.git` with the commit's history.
    pub history: bool,
    /// Whether its checkout has the files of submodules.
    pub submodules: bool,
    /// Whether each step has a status of its own.
    pub step_statuses: bool,
}

#[derive(Debug, Default)]
struct Filter {
    branches: Option<Patterns>,
    tags: Option<Patterns>,
    paths: Option<Patterns>,
}

/// A field of the form that starts a pipeline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Parameter {
    /// Its name.
    pub name: String,
    /// What it means.
    pub description: Option<String>,
    /// Its value unless it is set.
    pub default: Option<String>,
    /// The values that it may have; any if there are none.
    pub options: Vec<String>,
}

impl Triggers {
    /// The `paths` of the whole file, if the event changes none of them.
    pub fn untouched_paths(&self, event: &Event) -> Option<&Patterns> {
        self.paths_for(event).filter(|paths| !event.touches(paths))
    }

    /// The `paths` of the whole file that apply to this event.
    fn paths_for(&self, event: &Event) -> Option<&Patterns> {
        let filter = match event.name {
            EventName::Push if event.branch().is_some() => self.push.as_ref(),
            EventName::PullRequest => self.pull_request.as_ref(),
            EventName::Push | EventName::Schedule | EventName::Manual | EventName::Local => None,
        };
        filter?.paths.as_ref()
    }

    /// Whether the file asks for this kind of event on this ref, [whatever it changes](Self::untouched_paths).
    pub fn wants(&self, event: &Event) -> bool {
        let fits = |patterns: &Option<Patterns>, name| patterns.as_ref().is_none_or(|patterns| patterns.matches(name));
        match event.name {
            // Who names only branches means no tags, and the other way round.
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
