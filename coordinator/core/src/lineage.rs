//! What a debug session needs of a run's journal (P31).

use longshore_protocol::debug::{Lineage, PastStep};
use longshore_protocol::event::AttemptId;
use longshore_protocol::{ExecutionId, RunId};

use super::decide::spec_of;
use super::journal::{Entry, Millis};
use super::state::{Run, State, StepFiles};

/// A step and its ancestors, from the run's entries. The error is for people.
pub fn lineage(id: RunId, step: ExecutionId, entries: &[(Millis, Entry)]) -> Result<Lineage, String> {
    let mut state = State::default();
    for (at, entry) in entries {
        state.apply(entry, *at).map_err(|illegal| illegal.to_string())?;
    }
    let run = state.runs.get(&id).ok_or("the journal has no such run")?;
    let index = run.find(&step).ok_or("the journal has no such step")?;
    let mut ancestors: Vec<usize> = std::iter::successors(run.parent(index), |step| run.parent(*step)).collect();
    ancestors.reverse();
    Ok(Lineage {
        run: id,
        tenant: run.tenant.to_string(),
        image: run.image_name(index).reference,
        pinned: run.resolved_image(index).map(|found| found.image),
        ancestors: ancestors.into_iter().map(|step| past_step(run, step)).collect::<Result<_, _>>()?,
        step: past_step(run, index)?,
    })
}

fn past_step(run: &Run, index: usize) -> Result<PastStep, String> {
    let step = &run.steps[index];
    let last = step.attempts.last();
    // A rebuild or an eviction may have committed the files of a pass later. Those of a failure are its last attempt's.
    let of_pass = step.files.as_deref().filter(|_| step.has_passed()).map(StepFiles::name);
    Ok(PastStep {
        name: run.planned(index).name.clone(),
        spec: spec_of(run, index)?,
        attempt: AttemptId { run: run.id, execution: step.execution, attempt: step.last() },
        worker: last.and_then(|attempt| attempt.owner.clone()),
        passed: step.has_passed(),
        snapshot: of_pass.or_else(|| last?.result()?.snapshot.clone()),
    })
}
