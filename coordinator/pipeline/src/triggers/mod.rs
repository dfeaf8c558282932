//! `on`: the events of a repository that start a pipeline.
//!
//! * [`keys`] are what a file says, and [`read`] checks them;
//! * an [`event`] is what has happened; [`patterns`] choose its branches, tags and paths;
//! * a [`schedule`] says when it is due;
//! * [`untrusted`] keeps the texts of an event out of shell code.

mod event;
pub(crate) mod keys;
mod patterns;
pub(crate) mod read;
mod schedule;
pub(crate) mod untrusted;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::event::{Event, EventName};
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
    /// Whether the event starts the pipeline.
    pub fn wants(&self, event: &Event) -> bool {
        let fits = |patterns: &Option<Patterns>, name| patterns.as_ref().is_none_or(|patterns| patterns.matches(name));
        let is_touched = |filter: &Filter| filter.paths.as_ref().is_none_or(|paths| event.touches(paths));
        match event.name {
            // Who names only branches means no tags, and the other way round.
            EventName::Push => self.push.as_ref().is_some_and(|push| match (event.tag(), event.branch()) {
                (Some(tag), _) => fits(&push.tags, tag) && (push.tags.is_some() || push.branches.is_none()),
                (_, Some(branch)) => {
                    fits(&push.branches, branch) && (push.branches.is_some() || push.tags.is_none()) && is_touched(push)
                }
                (None, None) => false,
            }),
            EventName::PullRequest => {
                self.pull_request.as_ref().is_some_and(|pull| fits(&pull.branches, &event.base) && is_touched(pull))
            }
            EventName::Schedule => !self.schedules.is_empty(),
            EventName::Manual => self.manual.is_some(),
            EventName::Local => true,
        }
    }
}
