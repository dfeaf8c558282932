//! The pipeline file that a user writes, and the [`Pipeline`] that it resolves to.
//!
//! Reading a file has three stages. Each continues after an error where it can, so that a user sees all errors at once:
//!
//! 1. [`syntax`] parses YAML or JSON, and [`file`] checks the keys and the kinds of their values;
//! 2. [`resolve`] merges defaults, expands matrices, finds the steps that names refer to, and renders templates;
//! 3. [`validate()`] checks the result. A coordinator does that again with each submitted pipeline.
//!
//! The other modules:
//!
//! * [`model`] defines a resolved pipeline, and [`retry`] its retry rule.
//! * [`submission`] holds the template values that come from outside the file. [`expression`] defines the template
//!   syntax, and [`operators`] how operators treat strings. [`matrix`] computes a step's instances.
//! * [`deferred`] holds the parts of a step that depend on other steps. The core evaluates them in a [`scope`], within
//!   a [`budget`].
//! * [`rows`] describes a step with `for_each`, and [`members`] has the rules for the steps around it. [`row_value`]
//!   exposes a row to expressions, and [`row_limits`] has the limits that a row can set.
//! * [`features`] are what a step has in addition to its command. Each is read through a [`reader`].
//! * [`limits`] and [`labels`] check the limits of every value. [`units`] parses durations and sizes.
//! * [`triggers`] describes the repository events that start a pipeline.
//! * [`compose`] maps a compose file onto a sandbox.
//! * [`policy`] checks what an operator allows in a pool.
//! * [`normalize`] gives each name one spelling, and [`select`] finds the steps that match a name typed by a user.
//! * [`diagnostic`] reports errors with their location and a hint, and [`warnings`] finds likely mistakes. [`show`]
//!   formats the output of `longshore plan`.

#![deny(clippy::disallowed_methods)] // pure: see clippy.toml

mod actions_workflow;
mod budget;
pub mod compose;
mod deferred;
mod diagnostic;
mod exported;
mod expression;
mod features;
mod file;
mod json_members;
mod labels;
mod limits;
mod matrix;
mod members;
mod model;
mod non_finite;
mod normalize;
mod operators;
mod paths;
mod policy;
mod reader;
mod resolve;
mod retry;
mod row_limits;
mod row_selection;
mod row_value;
mod rows;
mod runner_policy;
mod scope;
mod select;
mod show;
mod submission;
mod syntax;
mod tokens;
mod triggers;
mod units;
mod validate;
mod warnings;

pub use actions_workflow::{WorkflowJob, workflow_jobs};
pub use deferred::{Axis, ComputedMatrix, Deferred, Known, Part, Template};
pub use diagnostic::{Diagnostic, PipelineErrors};
pub use features::pull::pull_policy;
pub use features::secrets::ID_TOKEN_LIFETIME_MS_MAX;
pub use features::split::without_part;
pub use file::json_schema;
pub use json_members::{json_items, json_members};
pub use labels::{check_labels, label_value};
pub use limits::{FILE_BYTES_MAX, STEPS_MAX, TEXT_BYTES_MAX, TIMEOUT_MS_MAX};
pub use longshore_protocol::Blob;
pub use matrix::{Values, instance_dir, instance_target};
pub use model::{
    CacheRule, Concurrency, Parent, Pipeline, PlannedInput, PlannedStep, RunGroup, SnapshotRule, SourceDir,
    SourceFiles, When,
};
pub use non_finite::NonFinite;
pub use normalize::{find_name, normalized};
pub use paths::is_within;
pub use policy::{StepBreach, breaches, locate, parse_policy};
pub use retry::{Retry, RetryOn};
pub use row_limits::Limit;
pub use rows::{
    Entries, FileLayout, ForEach, RANGE_FIELD, REPEAT_MAX, ROW_KEY_BYTES_MAX, ROWS_MAX, RowData, RowId, RowLimits,
    RowLine, RowSource, SampleCounts, check_row_key,
};
pub use scope::{Instance, Scope, StepResult};
pub use select::select_names;
pub use show::{to_dot, to_text};
pub use submission::{Checkout, Git, Submission};
pub use triggers::{Baseline, Event, EventName, Parameter, PathFilters, Patterns, Schedule, Triggers};
pub use units::{duration_ms, duration_text, size_bytes};
pub use validate::validate;

use diagnostic::Diagnostics;
use file::texts::{Texts, without_mark};

/// The result of reading a pipeline file.
#[derive(Debug)]
pub struct Planned {
    /// The resolved pipeline.
    pub pipeline: Pipeline,
    /// Warnings for the file's author about things that will probably not work as intended.
    pub warnings: Vec<String>,
    /// The `paths` filters of the steps, which have not been applied yet.
    pub paths: PathFilters,
}

/// [`parse_for`] without parameters and without a directory.
///
/// # Errors
/// Everything that is wrong with the file, each error with its place.
pub fn parse(file_name: &str, text: &str) -> Result<Pipeline, PipelineErrors> {
    parse_for(&Submission::default(), file_name, text).map(|planned| planned.pipeline)
}

/// Reads a pipeline file, YAML or JSON, and resolves it: defaults are merged, matrices expanded, templates rendered,
/// and the steps are in a topological order. `file_name` is for messages.
///
/// # Errors
/// Everything that is wrong with the file, each error with its place.
pub fn parse_for(submission: &Submission, file_name: &str, text: &str) -> Result<Planned, PipelineErrors> {
    checked(file_name, text, |texts, diagnostics| read(submission, texts, diagnostics))
}

/// Reads only a pipeline's triggers; `None` if the file has no `on`.
///
/// # Errors
/// What is wrong with the file's syntax, its keys and its triggers.
pub fn triggers_of(file_name: &str, text: &str) -> Result<Option<Triggers>, PipelineErrors> {
    checked(file_name, text, |texts, diagnostics| {
        let (raw, root) = file::read_alone(texts.all(), diagnostics)?;
        Some(triggers::read::triggers(&raw, &root, diagnostics))
    })
}

/// Whether a file has `on`, even if it has other errors.
pub fn has_triggers(text: &str) -> bool {
    syntax::tree::parse(without_mark(text), &mut Diagnostics::default()).is_some_and(|root| root.get("on").is_some())
}

fn checked<T>(
    file_name: &str,
    text: &str,
    read: impl FnOnce(&mut Texts, &mut Diagnostics) -> Option<T>,
) -> Result<T, PipelineErrors> {
    let mut texts = Texts::new(file_name, text);
    let mut diagnostics = Diagnostics::default();
    match read(&mut texts, &mut diagnostics) {
        Some(value) if diagnostics.is_empty() => Ok(value),
        _ => Err(diagnostics.into_errors(texts)),
    }
}

/// Reads, resolves and validates a pipeline file. Returns `None` only after reporting an error.
fn read(submission: &Submission, texts: &mut Texts, diagnostics: &mut Diagnostics) -> Option<Planned> {
    let (raw, root) = file::read(texts, submission.checkout.as_deref(), diagnostics)?;
    let paths = triggers::read::path_filters(&raw, &root, texts, diagnostics);
    let mut pipeline = resolve::resolve(submission, &raw, &root, texts.all(), diagnostics)?;
    resolve::cache::pass_on_withheld_sources(&mut pipeline.steps);
    if diagnostics.is_empty()
        && let Err(message) = validate(&pipeline)
    {
        // Validation can still fail here, because rendering the templates may have made some strings too long.
        diagnostics.add(Diagnostic::new(message).at(root.place("steps"), "in these steps"));
    }
    let warnings = [triggers::unmatchable::warnings(&root), warnings::of(&raw, &pipeline)].concat();
    Some(Planned { pipeline, warnings, paths })
}
