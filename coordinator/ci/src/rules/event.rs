//! Decides which pipeline files an event starts, and which commit statuses are reported for files that do not run.

use std::collections::BTreeSet;

use longshore_documents::repositories::{CommitState, Status, Tip};
use longshore_pipeline::{Event, EventName, Patterns};
use longshore_protocol::StepName;
use longshore_wire::repositories::PIPELINES_DIR;
use longshore_wire::repositories::trigger::{Started, Trigger, TriggerState};

use super::pulls;
use crate::files::File;

/// A commit whose message contains one of these markers starts no runs automatically, as in other CI systems.
const SKIP_MARKS: [&str; 2] = ["[skip ci]", "[ci skip]"];

const UNWANTED: &str = "no pipeline file's `on` matches this event";
const UNCHANGED: &str = "the files under `paths` are unchanged, and have passed before";
const OUTDATED: &str = "before it was approved, its pull request was closed, or got a newer commit or another base";
const WAITS: &str = "Waits for a maintainer's approval: it is this author's first pull request";

/// The information about an event's commit that is needed to decide which pipeline files run.
pub(crate) struct Facts {
    pub(crate) message: String,
    pub(crate) files: Vec<File>,
    /// The pipeline files that must run despite their `paths`, because their last run did not pass or tested different
    /// content under those paths.
    pub(crate) in_doubt: BTreeSet<String>,
    /// The latest stored position of the event's branch, tag or pull request.
    pub(crate) tip: Option<Tip>,
}

/// What to do with an event.
pub(crate) enum Decision {
    /// Plan these files, and submit their runs.
    Plan(Vec<File>),
    Conclude(Conclusion),
}

/// The outcome of an event.
pub(crate) enum Conclusion {
    /// The event starts nothing, for the given reason.
    Dismissed(String),
    /// These pipeline files are waiting for approval.
    Waiting(Vec<String>),
    /// The pull request was updated or closed while the event was waiting for approval.
    Withdrawn,
    /// The pipeline files were planned. Each entry has a file's name and the result for that file.
    Planned(Vec<(String, FileResult)>),
}

/// The outcome of planning one pipeline file.
pub(crate) enum FileResult {
    Submitted {
        warnings: Vec<String>,
    },
    /// No run is needed, because nothing under the file's `paths` has changed. The list names the steps that report a
    /// separate commit status.
    Unchanged(Vec<StepName>),
    /// The file cannot run because of errors in the commit. The text has one line per error.
    Broken(String),
    /// The operator's current policy does not allow the run.
    Refused(String),
}

/// The commits that the event introduces, in git's range syntax. `None` if every file counts as changed.
pub(crate) fn range(trigger: &Trigger, default_branch: &str) -> Option<String> {
    let commit = &trigger.commit;
    match (&trigger.pull, &trigger.before, trigger.branch()) {
        // No maintainer has approved this pull request yet, so no time is spent on its diff.
        (Some(pull), ..) if pull.needs_approval => None,
        (Some(pull), ..) => Some(format!("refs/heads/{}...{commit}", pull.base)),
        _ if trigger.event != EventName::Push => None,
        (None, Some(before), Some(_)) => Some(format!("{before}..{commit}")),
        // The changes of a new branch are those since its merge base with the default branch.
        (None, None, Some(branch)) if branch != default_branch => {
            Some(format!("refs/heads/{default_branch}...{commit}"))
        }
        (None, ..) => None,
    }
}

/// Builds the description of the event that pipeline files can use. `changed` lists the paths that differ in the
/// event's commit [`range`].
pub(crate) fn describe(repository: &str, trigger: &Trigger, changed: Option<Vec<String>>) -> Event {
    Event {
        name: trigger.event,
        repository: repository.to_owned(),
        reference: trigger.reference.clone(),
        author: trigger.author.clone(),
        title: trigger.title.clone(),
        pull_request: trigger.pull.as_ref().map(|pull| pull.number),
        base: trigger.pull.as_ref().map_or_default(|pull| pull.base.clone()),
        fork: trigger.is_fork() || trigger.is_dependabots(),
        // Treat every file as changed for a new branch without changes of its own, such as a release branch.
        changed: changed.filter(|paths| !paths.is_empty() || trigger.before.is_some()),
    }
}

/// Returns the name and `paths` filter of each pipeline file whose filter the push does not match. Such a file runs
/// only if it is listed in [`Facts::in_doubt`].
pub(crate) fn excluded_by_paths(files: &[File], event: &Event) -> Vec<(String, Patterns)> {
    let files = files.iter().filter(|_| event.name == EventName::Push);
    files.filter_map(|file| Some((file.name.clone(), file.untouched_paths(event)?.clone()))).collect()
}

pub(crate) fn decide(trigger: &Trigger, event: &Event, Facts { message, mut files, in_doubt, tip }: Facts) -> Decision {
    let dismissed = |reason| Decision::Conclude(Conclusion::Dismissed(reason));
    if let Some(mark) = skip_mark(trigger, &message) {
        return dismissed(format!("its commit says {mark}"));
    }
    if files.is_empty() {
        return dismissed(format!("its commit has no pipeline file in {PIPELINES_DIR}/"));
    }
    files.retain(|file| trigger.file.as_ref().is_none_or(|only| *only == file.name));
    files.retain(|file| is_wanted(file, event, in_doubt.contains(&file.name)));
    if files.is_empty() {
        return dismissed(match &trigger.file {
            Some(file) => format!("its commit has no {PIPELINES_DIR}/{file} with `{}` under `on`", event.name.word()),
            None => UNWANTED.to_owned(),
        });
    }
    match trigger.pull.as_ref().filter(|pull| pull.needs_approval) {
        None => Decision::Plan(files),
        Some(pull) if pulls::is_current(tip.as_ref(), &trigger.commit, &pull.base) => {
            Decision::Conclude(Conclusion::Waiting(files.into_iter().map(|file| file.name).collect()))
        }
        Some(_) => Decision::Conclude(Conclusion::Withdrawn),
    }
}

/// Returns the marker in a commit's message, such as `[skip ci]`, that keeps this event from running anything.
pub(crate) fn skip_mark(trigger: &Trigger, message: &str) -> Option<&'static str> {
    // Markers do not apply in a merge queue, which would wait forever for the status.
    let may_skip =
        trigger.file.is_none() && trigger.tag().is_none() && pulls::in_merge_queue(&trigger.reference).is_none();
    SKIP_MARKS.into_iter().find(|mark| may_skip && message.contains(mark))
}

fn is_wanted(file: &File, event: &Event, is_in_doubt: bool) -> bool {
    match &file.triggers {
        // An invalid file's `on` section cannot be read, so select the file for every event in order to report its
        // errors.
        Err(_) => true,
        Ok(None) => false,
        // Ignore the `paths` filter in two cases. A pull request always needs a status, because a protected branch
        // waits for it. And a file that is not known to pass (`is_in_doubt`) must run, or skipping it would make a
        // broken commit look green.
        Ok(Some(on)) => {
            on.wants(event)
                && (event.name == EventName::PullRequest || is_in_doubt || on.untouched_paths(event).is_none())
        }
    }
}

/// Updates the event's state according to `conclusion`. Returns the commit statuses for pipeline files that got no run,
/// because runs report their own statuses.
pub(crate) fn conclude(repository: &str, trigger: &mut Trigger, conclusion: Conclusion) -> Vec<Status> {
    let before = trigger.clone();
    let status = |file: &str, state, text: &str| Status::of_file(repository, &before, file, state, text);
    let not_run = |text: &str| {
        let waited = before.started.iter().filter(|started| started.run.is_none());
        waited.map(|started| status(&started.file, CommitState::Cancelled, text)).collect()
    };
    trigger.state = TriggerState::Done;
    trigger.refused = false;
    trigger.started.clear();
    match conclusion {
        Conclusion::Dismissed(reason) => not_run(&format!("Not run: {}", trigger.reason.insert(reason))),
        Conclusion::Withdrawn if before.refused => {
            trigger.started.clone_from(&before.started);
            Vec::new()
        }
        Conclusion::Withdrawn => {
            trigger.reason = Some(OUTDATED.to_owned());
            not_run("Not run: nobody has approved it")
        }
        Conclusion::Waiting(files) => {
            trigger.state = TriggerState::Waiting;
            trigger.started.extend(files.into_iter().map(|file| Started { file, run: None, messages: String::new() }));
            trigger.started.iter().map(|started| status(&started.file, CommitState::Waiting, WAITS)).collect()
        }
        Conclusion::Planned(results) => {
            let statuses = results.into_iter().flat_map(|(file, result)| record(repository, trigger, file, result));
            let statuses = statuses.collect();
            trigger.reason = trigger.started.is_empty().then(|| UNCHANGED.to_owned());
            statuses
        }
    }
}

/// Records the result of one pipeline file in the event (`trigger`), and returns the commit statuses to report for that
/// file.
fn record(repository: &str, trigger: &mut Trigger, file: String, result: FileResult) -> Vec<Status> {
    trigger.refused |= trigger.is_fork() && matches!(result, FileResult::Refused(_));
    match result {
        FileResult::Submitted { warnings } => {
            let run = Some(trigger.run_of(repository, &file));
            trigger.started.push(Started { file, run, messages: warnings.join("\n") });
            Vec::new()
        }
        FileResult::Unchanged(steps) => {
            let of_file =
                Status::of_file(repository, trigger, &file, CommitState::Skipped, &format!("Not run: {UNCHANGED}"));
            steps.iter().map(|step| of_file.clone().for_step(step)).chain([of_file.clone()]).collect()
        }
        FileResult::Broken(messages) | FileResult::Refused(messages) => {
            let status = Status::of_file(repository, trigger, &file, CommitState::Failed, &messages);
            trigger.started.push(Started { file, run: None, messages });
            vec![status]
        }
    }
}
