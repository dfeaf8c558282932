//! Records the values that steps got from their dependencies' results, and the instances that a computed matrix appends
//! to a run.

use std::sync::Arc;

use longshore_protocol::features::Input;
use longshore_protocol::{BlobHash, ExecutionId, RunId};
use serde::Serialize;

use super::check::{Checked, ensure};
use super::{JournalState, Run, Stage, Step, is_of_row};
use crate::journal::{Evaluation, Millis, PlannedInstance, Rendered, Runs, input_bytes};

/// The input files and rendered values that a step got from the results of other steps.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Evaluated {
    pub(crate) rendered: Rendered,
    pub(crate) inputs: Arc<[Input]>,
    /// The hash of the inputs and the rendered values, for use in cache keys.
    pub(crate) hash: BlobHash,
}

pub(super) fn hash_of(value: &impl Serialize) -> BlobHash {
    BlobHash::of(&serde_json::to_vec(value).expect("a record of texts is JSON"))
}

impl JournalState {
    pub(super) fn evaluated(&mut self, run: RunId, execution: ExecutionId, what: &Evaluation, at: Millis) -> Checked {
        let (run, index) = self.of(run, execution)?;
        let step = &run.steps[index];
        ensure(matches!(step.stage, Stage::Waiting { .. }) && step.blockers == 0, "the step is not ready")?;
        ensure(run.awaits_evaluation(index), "the step has nothing to evaluate")?;
        let is_matrix = matches!(what.runs, Runs::Instances(_));
        ensure(is_matrix == run.planned(index).is_placeholder(), "only a computed matrix has instances")?;
        ensure(matches!(what.runs, Runs::Row { .. }) == is_of_row(index), "only a row is evaluated as one")?;
        let inputs: Arc<[Input]> = what.inputs.clone().into();
        let contents: Vec<_> = inputs.iter().map(|input| (&input.files.blob, &input.path, &input.target)).collect();
        let contents = hash_of(&contents);
        let evaluated = |rendered: &Rendered| {
            let hash = hash_of(&(&contents, rendered));
            Some(Box::new(Evaluated { rendered: rendered.clone(), inputs: Arc::clone(&inputs), hash }))
        };
        match &what.runs {
            Runs::Step(rendered) => {
                run.rendered_bytes += rendered.bytes();
                run.steps[index].evaluated = evaluated(rendered);
            }
            // P32: a row's rendered values do not count towards the run's limit on rendered bytes, because only a
            // limited number of rows are in memory at a time.
            Runs::Row { rendered, image, limits } => {
                run.steps[index].evaluated = evaluated(rendered);
                run.rows.planned.get_mut(&index).ok_or("a rebuild is not evaluated")?.set(image.as_ref(), *limits);
                if image.is_some() {
                    let cached: Vec<_> =
                        run.steps_of_row(index).filter(|it| run.planned(*it).cached.is_some()).collect();
                    for step in cached {
                        run.resolve_for_key(step);
                    }
                }
                return Ok(());
            }
            Runs::Instances(instances) => {
                let first = run.steps.listed.len();
                run.add_instances(index, instances, at)?;
                for (step, PlannedInstance { rendered, .. }) in run.steps.listed[first..].iter_mut().zip(instances) {
                    run.rendered_bytes += rendered.bytes();
                    step.evaluated = evaluated(rendered);
                }
            }
        }
        run.rendered_bytes += inputs.iter().map(input_bytes).sum::<usize>();
        Ok(())
    }
}

impl Run {
    /// Whether a step uses the results of other steps and has not been evaluated yet.
    pub(crate) fn awaits_evaluation(&self, step: usize) -> bool {
        let step = self.original(step);
        (self.planned(step).uses_results() || self.rows.sets.contains_key(&step))
            && self.steps[step].evaluated.is_none()
            && !self.graph.instances.contains_key(&step)
    }

    /// The instances of a step's computed matrix. There are none until the matrix is computed.
    pub(crate) fn instances_of(&self, step: usize) -> impl Iterator<Item = usize> + use<> {
        self.graph.instances.get(&step).cloned().into_iter().flatten()
    }

    fn add_instances(&mut self, placeholder: usize, instances: &[PlannedInstance], at: Millis) -> Checked {
        let count = u32::try_from(instances.len()).map_err(|_| "steps are counted in 32 bits")?;
        let first = self.steps.listed.len();
        for instance in instances {
            if !self.executions.insert(ExecutionId::of_step(self.id, &instance.name)) {
                self.executions.truncate(first);
                return Err("two steps have the same name");
            }
        }
        let new = first..self.executions.len();
        self.steps
            .listed
            .extend(new.clone().map(|step| Step { ready_at: at, ..Step::new(self.executions[step], 0, 0, None) }));
        self.steps[placeholder].blockers += count;
        self.graph.add_instances(placeholder, new.clone());
        let planned = self.pipeline.steps[placeholder].clone();
        self.pipeline.steps.resize(first, planned.clone());
        self.pipeline.steps.extend(planned.instances(instances));
        if let Some(parent) = self.parent(placeholder) {
            self.steps[parent].children += count;
            self.steps[parent].files_needed_by += count;
        }
        for step in new.filter(|_| planned.cached.is_some()) {
            self.resolve_for_key(step);
        }
        Ok(())
    }
}
