//! Explains in plain sentences why a step is in its state: what it waits for, why it was retried or rebuilt, why its
//! cache key was missed, why it settled as it did.
//!
//! * [`timeline`] reads the run's journal, so a run that is long done is explained like a live one;
//! * [`ended`] how an attempt ended, and whose retries that uses up; [`cache`] why a cache key was missed; [`settled`] why
//!   the step has its outcome; [`shared`] and [`transfer`] what it got from equal steps and other hosts;
//! * [`now`] adds what only the live core knows: the queue before the step, silent workers, unreachable files;
//! * [`progress`] how far the other steps of the run are; [`words`] what things are called in a sentence.
//!
//! Pure: entries in, sentences out.

mod cache;
mod ended;
mod now;
mod progress;
mod settled;
mod shared;
mod timeline;
mod transfer;
mod words;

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
    /// Its final outcome, once it is settled.
    pub outcome: Option<Outcome>,
    /// What happened to it so far, from the journal, the newest last.
    #[serde(rename = "told")]
    pub timeline: Vec<TimelineEntry>,
    /// What it waits for now. Empty once it is settled.
    pub now: Vec<String>,
}

/// One thing that happened to a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TimelineEntry {
    /// When it was journalled.
    pub at_ms: Millis,
    /// What it is about, for programs.
    pub about: About,
    /// The attempt, if it is about one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<Attempt>,
    /// For the end of an attempt: whose retries it uses up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub charge: Option<Charge>,
    /// For a retry: why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<RetryCause>,
    /// A sentence for people.
    pub text: String,
}

/// What an entry of the timeline is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum About {
    /// The run was submitted or reopened.
    Asked,
    /// The steps that it waits for.
    Waits,
    /// An attempt's job was put on a queue.
    Dispatched,
    /// Whether its cache key was found.
    Cache,
    /// A worker claimed an attempt.
    Claimed,
    /// Its command started.
    Started,
    /// An attempt ended.
    Ended,
    /// It is retried.
    Retried,
    /// Its files, or its parent's, were lost or rebuilt (P20).
    Files,
    /// It, or its run, was cancelled.
    Cancelled,
    /// Its final outcome.
    Settled,
    /// Its log.
    Log,
}

/// Whose retries the end of an attempt uses up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Charge {
    /// The fleet's: the step did nothing wrong (promise 5).
    Fleet,
    /// The user's: the command failed.
    User,
    /// Nobody's.
    Nobody,
}

/// Explains a step from its run's journal entries, each with its time, and from what the live core knows, if it was
/// asked. `None` if the run has no such step.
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
