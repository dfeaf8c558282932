//! Extracts what a debug session (P31) or a sandbox (P34) needs from a run's journal.

use longshore_protocol::debug::{Lineage, PastStep};
use longshore_protocol::event::AttemptId;
use longshore_protocol::features::{KeptFiles, TrackedSources};
use longshore_protocol::job::StepSpec;
use longshore_protocol::{ExecutionId, RunId};

use super::decide::spec_of;
use super::journal::{Entry, Millis};
use super::state::{JournalState, Run, StepFiles};

/// Reads a step and its ancestors from the run's journal entries. The error is a message for the user.
pub fn lineage(id: RunId, step: ExecutionId, entries: &[(Millis, Entry)]) -> Result<Lineage, String> {
    let state = replayed(entries)?;
    let (run, index) = find(&state, id, step)?;
    let mut ancestors: Vec<usize> = std::iter::successors(run.parent(index), |step| run.parent(*step)).collect();
    ancestors.reverse();
    let mut step = past_step(run, index)?;
    if run.has_uncompared_sources(index) {
        step.snapshot = None;
    }
    // P36: if the step's cached snapshot has outdated source files, add an extra child step that only updates those
    // files. The debug session opens that child.
    if let Some(survey) = run.survey_of_outdated_files(index) {
        ancestors.push(index);
        step.snapshot = None;
        step.spec.sources.clear();
        step.spec.features.inputs.clear();
        step.spec.features.tracked_sources = Some(Box::new(TrackedSources {
            inherited: run.sources_seen_by(index),
            update: Some(survey.clone()),
            ..TrackedSources::default()
        }));
    }
    Ok(Lineage {
        run: id,
        tenant: run.tenant.to_string(),
        image: run.image_name(index).reference,
        pinned: run.resolved_image(index).map(|found| found.image),
        ancestors: ancestors.into_iter().map(|step| past_step(run, step)).collect::<Result<_, _>>()?,
        step,
    })
}

/// Returns the image that a step's files start from, and the snapshot of the files. The snapshot is returned only if it
/// outlives the run and contains this run's sources.
pub fn kept_files(
    id: RunId,
    step: ExecutionId,
    entries: &[(Millis, Entry)],
) -> Result<(String, Option<KeptFiles>), String> {
    let state = replayed(entries)?;
    let (run, index) = find(&state, id, step)?;
    let has_other_sources = run.has_uncompared_sources(index) || run.survey_of_outdated_files(index).is_some();
    let is_usable = !run.has_ephemeral_files(index) && !has_other_sources;
    let files = run.available_files(index).filter(|_| is_usable).and_then(|files| {
        let made_by = AttemptId { run: id, execution: files.execution, attempt: files.attempt };
        let snapshot = files.snapshot.clone()?;
        let engine = files.engine.clone();
        Some(KeptFiles { snapshot, made_by, engine, image: files.image, bytes: files.bytes })
    });
    Ok((run.image_name(index).reference, files))
}

fn replayed(entries: &[(Millis, Entry)]) -> Result<JournalState, String> {
    let mut state = JournalState::default();
    for (at, entry) in entries {
        state.apply(entry, *at).map_err(|illegal| illegal.to_string())?;
    }
    Ok(state)
}

fn find(state: &JournalState, id: RunId, step: ExecutionId) -> Result<(&Run, usize), &'static str> {
    let run = state.runs.get(&id).ok_or("the journal has no such run")?;
    Ok((run, run.find(&step).ok_or("the journal has no such step")?))
}

fn past_step(run: &Run, index: usize) -> Result<PastStep, String> {
    let step = &run.steps[index];
    let last = step.attempts.last();
    // For a passed step, use its current files rather than its attempt's result, because a rebuild or an eviction may
    // have created the snapshot later. For a failed step, use the files of its last attempt.
    let of_pass = step.files.as_deref().filter(|_| step.has_passed()).map(StepFiles::name);
    Ok(PastStep {
        name: run.planned(index).name.clone(),
        // `exclusive` tells workers of every version not to run the step again.
        spec: StepSpec { exclusive: run.planned(index).runs_once(), ..spec_of(run, index)? },
        attempt: AttemptId { run: run.id, execution: step.execution, attempt: step.last() },
        worker: last.and_then(|attempt| attempt.owner.clone()),
        passed: step.has_passed(),
        snapshot: of_pass.or_else(|| last?.result()?.snapshot.clone()),
    })
}
