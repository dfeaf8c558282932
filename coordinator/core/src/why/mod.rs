//! Explains in plain sentences why a step is in its state: what it waits for, why it was retried or rebuilt, why its
//! cache key was missed, why it settled as it did.
//!
//! * [`timeline`] reads the run's journal, so a run that finished long ago is explained like a live one.
//! * [`ended`] says how an attempt ended, and which retry limit that counts against.
//! * [`cache`] explains a cache miss, and [`settled`] explains the step's outcome.
//! * [`shared`] and [`transfer`] say what the step got from equal steps and from other hosts.
//! * [`now`] adds what only the live core knows: the queue ahead of the step, silent workers and unreachable files.
//! * [`progress`] tracks the other steps of the run, and [`words`] formats names and numbers for sentences.
//!
//! This module does no I/O: it turns journal entries into sentences.

mod cache;
mod ended;
mod now;
mod progress;
mod settled;
mod shared;
mod timeline;
mod transfer;
pub(crate) mod words;

use longshore_protocol::{Attempt, Outcome, RunId, StepName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::journal::{Entry, Millis, RetryCause};
use crate::view::{LiveStep, StepPhase};
use timeline::Timeline;

/// Why a step is in its state: the answer to `GET /v1/runs/{run}/steps/{step}/why`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Why {
    /// The run.
    pub run: RunId,
    /// The step.
    pub step: StepName,
    /// What the step is doing.
    pub phase: StepPhase,
    /// The step's final outcome, once it is settled.
    pub outcome: Option<Outcome>,
    /// What happened to the step so far, from the journal, the newest last.
    #[serde(rename = "told")]
    pub timeline: Vec<TimelineEntry>,
    /// What the step waits for now. Empty once it is settled.
    pub now: Vec<String>,
}

/// One thing that happened to a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TimelineEntry {
    /// When the entry was journalled.
    pub at_ms: Millis,
    /// A machine-readable category for the entry.
    pub about: About,
    /// The attempt, if the entry is about one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<Attempt>,
    /// For the end of an attempt: which retry limit it counts against.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub charge: Option<Charge>,
    /// The reason for the retry, if the entry is about a retry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<RetryCause>,
    /// The entry as a sentence for the user.
    pub text: String,
}

/// What an entry of the timeline is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum About {
    /// The run was submitted, or the user retried it.
    Asked,
    /// The steps that the step waits for.
    Waits,
    /// An attempt's job was put on a queue.
    Dispatched,
    /// Whether the step's cache key was found.
    Cache,
    /// A worker claimed an attempt.
    Claimed,
    /// The step's command started.
    Started,
    /// An attempt ended.
    Ended,
    /// The step is retried.
    Retried,
    /// The step's files, or its parent's, were lost or rebuilt (P20).
    Files,
    /// The step, or its run, was cancelled.
    Cancelled,
    /// The step's final outcome.
    Settled,
    /// The step's log.
    Log,
}

/// Which retry limit the end of an attempt counts against.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Charge {
    /// The attempt counts against the limit on infrastructure retries, because the failure was not the step's fault
    /// (promise 5).
    Fleet,
    /// The attempt counts against the user's `retry` rule, because the command failed.
    User,
    /// The attempt counts against no retry limit.
    Nobody,
}

/// Explains a step's state. It uses the run's journal entries with their times, and the live core's view (`present`) if
/// there is one. Returns `None` if the run has no such step.
pub fn why<'a>(
    run: RunId,
    step: &StepName,
    entries: impl IntoIterator<Item = &'a (Millis, Entry)>,
    present: Option<&LiveStep>,
) -> Option<Why> {
    let timeline = Timeline::of(run, step, entries)?;
    let now = now::now(&timeline, present);
    let phase = timeline.phase();
    let outcome = timeline.outcome();
    Some(Why { run, step: step.clone(), phase, outcome, timeline: timeline.entries, now })
}
