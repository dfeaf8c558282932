//! Builds the job for a step's next attempt and puts it on a queue.

use std::collections::BTreeSet;

use longshore_pipeline::{NonFinite, SnapshotRule};
use longshore_protocol::capabilities::{Capabilities, Capability};
use longshore_protocol::features::{Input, OutputFiles, ROW_VARIABLE, Row, Split};
use longshore_protocol::fit::MadeWith;
use longshore_protocol::job::{Base, Handover, Job, StepSpec};
use longshore_protocol::output::gather_ms;
use longshore_protocol::{RunId, Shard, WorkerId};

use super::control::control_of;
use super::placement::Placement;
use super::room::SizedStep;
use super::{Core, Decision};
use crate::journal::{CacheLook, Effect, Entry, JobQueue, JournaledBase, LARGE_ROW_FILE, Millis, Rendered};
use crate::state::{Run, Stage, is_of_row};

impl Core {
    /// Dispatches the first step of a waiting line (a lane). If no job queue can take the step any more, removes the
    /// step from the lane and decides again where it can run.
    pub(super) fn dispatch(
        &mut self,
        id: RunId,
        index: usize,
        sized: Option<&SizedStep>,
        now: Millis,
        out: &mut Decision,
    ) {
        // P24: check the step's images again. A registry may have begun to refuse pulls, or the first worker may have
        // joined, since the step became ready.
        let waits_for_images = self.waits_for_images(id, index, out);
        let run = &self.state.runs[&id];
        let placed = match self.place(run, index) {
            _ if waits_for_images => None,
            Placement::Pool(base) => self.queue_anywhere(run, index, sized).map(|queue| (queue, base)),
            Placement::Beside(beside) => {
                let worker = self.choose(&run.planned(index).spec.pool, &beside, sized);
                worker.map(|worker| (JobQueue::Worker(worker), beside.base))
            }
            _ => None,
        };
        if let Some((queue, base)) = placed {
            self.send_job(id, index, queue, base, now, out);
        } else {
            self.leave_lane(id, index);
            self.changed.insert((id, index));
        }
    }

    fn send_job(&mut self, id: RunId, index: usize, queue: JobQueue, base: Base, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let execution = run.steps[index].execution;
        let attempt = run.steps[index].last().next();
        let spec = match spec_of(run, index) {
            Ok(spec) => spec,
            Err(reason) => return self.fail_undispatched(id, index, reason.into(), now, out),
        };
        let origin = JournaledBase::from(&base);
        let needs = run.capabilities_for(index).with_if(spec.features.shape.gpus > 0, Capability::Gpus);
        let job = Box::new(Job {
            run: id,
            step: run.planned(index).name.clone(),
            execution,
            attempt,
            shard: Shard::of(id),
            epoch: self.epoch,
            tenant: run.tenant.to_string(),
            spec,
            base,
            handover: self.movable(handover_of(run, index), run, index, &queue),
            hands_over_failed: run.hands_over_failed_files(index),
            may_exchange: self.may_exchange(run, index),
            needs: needs.without(Capabilities::of_second_queue()),
            images: run.image_rules(index),
            control: control_of(run, index).map(Box::new),
            gather_ms: gather_ms(self.fleet.live_workers),
            dispatched_at_ms: now,
        });
        let cache = self.who_has_cache(run, index);
        let queued = queue.clone();
        let not_updated = self.why_not_updated(id, index);
        let entry = Entry::Dispatched { run: id, execution, attempt, queue: queued, base: origin, cache, not_updated };
        self.append(entry, now, out);
        if let JobQueue::Worker(worker) = &queue {
            self.note_host(id, index, worker, out);
        }
        out.effects.push(Effect::Dispatch { queue, job });
    }

    /// Whether a step's snapshot may have layers of its worker's own. People and the parents of rows need an ordinary
    /// image, and so does a worker that cannot use the layers of another worker of its Engine.
    fn may_exchange(&self, run: &Run, index: usize) -> bool {
        let planned = run.planned(index);
        let may_have_snapshot = run.caches_files(index) || planned.spec.features.sandbox.is_some();
        if planned.snapshot == SnapshotRule::Always || !may_have_snapshot {
            return false;
        }
        // Only a worker with the store makes layers that a row cannot tell from committed ones.
        if is_of_row(index) {
            return self.slots.all_have_the_store();
        }
        !self.slots.an_engine_needs_ordinary_images()
            && !run.children_of(run.original(index)).any(|child| is_of_row(child) || run.rows.head_of(child).is_some())
    }

    /// Lists the workers that could have the step's cached files, so that the journal can explain a cache miss later.
    fn who_has_cache(&self, run: &Run, index: usize) -> Option<CacheLook> {
        /// The maximum number of workers to name. That is enough for a person to recognise the fleet, while the journal
        /// entry stays small.
        const NAMED: usize = 8;
        let planned = run.planned(index);
        let cached = &run.local_cache_name(index)?;
        let parents_image = run.parent(index).and_then(|parent| run.available_files(parent)?.image);
        let name = match (&planned.image, parents_image) {
            (Some(reference), _) => self.fleet.cached_name(cached, reference),
            (None, Some(image)) => cached.on_image(image),
            (None, None) => cached.clone(),
        };
        let pool = &planned.spec.pool;
        let slots = self.slots.of_pool(pool);
        let serves = |worker: &&WorkerId| self.slots.of_worker(worker).is_some_and(|slots| slots.pool == *pool);
        let has: BTreeSet<&WorkerId> = self.fleet.who_has(&name).filter(serves).take(NAMED).collect();
        let count = |workers: usize| u32::try_from(workers).unwrap_or(u32::MAX);
        Some(CacheLook {
            asked: count(slots.workers),
            named: self.slots.members(pool).iter().take(NAMED).cloned().collect(),
            silent: count(slots.unlisted),
            has: has.into_iter().cloned().collect(),
        })
    }
}

/// Decides what the worker does with the files of a step that passes.
fn handover_of(run: &Run, index: usize) -> Handover {
    let of = run.original(index);
    let planned = run.planned(index);
    let only_result = !run.caches_files(index) && run.cache_key(index).is_some(); // P25
    match (run.cached_name(index, run.steps[index].last().next()), planned.snapshot) {
        (Some(_), _) if only_result => Handover::Nothing,
        (Some(id), _) => Handover::Cached { id },
        (None, SnapshotRule::Always) => Handover::Always,
        (None, SnapshotRule::Auto) => match run.steps[of].children {
            0 => Handover::Nothing,
            // P18: always save a snapshot of a step that must run only once. If its files were only kept in a
            // container, they could be lost, and the step must not run again to rebuild them.
            _ if planned.runs_once() => Handover::Snapshot,
            1 if only_child_can_continue(run, of) => Handover::Live,
            _ => Handover::Snapshot,
        },
    }
}

/// Whether a step's only child can run in the step's own container, without a snapshot. It cannot if the child uses
/// another pool, needs different container settings, expands to several steps, or has a `retry` rule (a retry needs the
/// unchanged files). Different limits are no obstacle if they can be changed on the existing container.
fn only_child_can_continue(run: &Run, parent: usize) -> bool {
    let mut children = run.children_of(parent).filter(|child| run.steps[*child].stage != Stage::Settled);
    let Some(child) = children.next() else { return false };
    let from = run.planned(parent);
    let to = run.planned(child);
    let once = to.retry.max == 0 || run.steps[child].rebuild_of.is_some();
    let misfit = MadeWith::of(&run.tenant, &from.spec).misfit(&run.tenant, &to.spec);
    let fits = from.spec.features.shares_containers() && misfit.is_none();
    // Always start a data set row's step from a snapshot. It has to do so after a cache hit or an eviction anyway, and
    // its result must be the same whether or not those happened.
    let needs_snapshot = to.is_placeholder() || run.rows.head_of(child).is_some() || is_of_row(child);
    once && fits && !needs_snapshot && from.spec.pool == to.spec.pool
}

/// The step's specification, with its packed sources and the values and files from other steps. The error is a message
/// for the user.
pub(crate) fn spec_of(run: &Run, index: usize) -> Result<StepSpec, String> {
    let planned = run.planned(index);
    let mut spec = planned.whole_spec();
    for source in &planned.sources {
        spec.sources.push(source.packed().ok_or_else(|| format!("{} was never uploaded", source.path))?);
    }
    spec.features.tracked_sources = run.tracked_sources(index);
    if let Some(evaluated) = &run.steps[run.original(index)].evaluated {
        let Rendered { command, env } = evaluated.rendered.clone();
        spec.command = command.unwrap_or(spec.command);
        spec.env.extend(env);
        spec.features.inputs = evaluated.inputs.to_vec();
    }
    give_row(run, index, &mut spec);
    for mount in &mut spec.features.shape.datasets {
        mount.version = run.dataset_version(index, &mount.name).cloned();
    }
    // P37: a control replaces the step's container, which must therefore not be one that other steps have used.
    spec.features.fresh |= run.has_control(index);
    if let Some(files) = spec.features.split.as_ref().and_then(|split| split.durations.clone()) {
        spec.features.inputs.push(into_root(planned.name.clone(), files, Split::DURATIONS_FILE));
    }
    spec.features.builds_mut().for_each(|build| build.no_cache = run.pipeline.no_cache);
    let of_parent =
        run.parent(index).into_iter().flat_map(|parent| run.planned(parent).spec.features.shape.mount_points());
    let is_unmounted = |path: &&String| planned.spec.features.shape.mount_points().all(|own| own != *path);
    spec.features.unmounted = of_parent.filter(is_unmounted).cloned().collect();
    if run.steps[index].rebuild_of.is_some() {
        // P20: a rebuild only restores files, so do not collect its outputs or test reports. Values stay enabled for a
        // data set row, which may still declare itself unscored.
        spec.features.outputs.clear();
        spec.features.junit.clear();
        spec.features.values &= spec.features.row.is_some();
    }
    Ok(spec)
}

/// Adds the step's data set row to `spec`, if the step has one. A large row is passed as an input file, which works
/// with every worker version that supports rows.
fn give_row(run: &Run, index: usize, spec: &mut StepSpec) {
    let Some(open) = run.rows.row_of(index) else { return };
    let json = if let Some(files) = open.file.clone() {
        spec.features.inputs.push(into_root(run.planned(index).name.clone(), files, LARGE_ROW_FILE));
        spec.env.entry(ROW_VARIABLE.to_owned()).or_insert_with(|| format!("/{LARGE_ROW_FILE}"));
        "{}".to_owned()
    } else {
        NonFinite::restore(&open.row.json).into_owned()
    };
    let row = Row { key: open.row.key.clone(), repeat: open.row.repeat, json, from_snapshot: true };
    spec.features.row = Some(Box::new(row));
}

/// An input that puts one file into the container's root directory.
fn into_root(from: longshore_protocol::StepName, files: OutputFiles, path: &str) -> Input {
    Input { from, files, path: path.to_owned(), target: "/".to_owned(), optional: false }
}
