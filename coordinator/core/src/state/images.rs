//! Tracks which exact image each image name is pinned to within a run (P24).

use longshore_protocol::event::AttemptResult;
use longshore_protocol::features::{Build, ImageContents};
use longshore_protocol::{Attempt, ExecutionId, ImageHash, RunId, SnapshotId};

use super::check::{Checked, ensure};
use super::compact::CompactStep;
use super::{AttemptState, JournalState, Run, StartSnapshot, is_of_row};
use crate::journal::{ImageName, Millis, ResolvedImage};

/// An image name that the run must pin to one exact image. This is needed if cache keys depend on the image, if several
/// steps use it, or if a host could not get it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RunImage {
    pub(crate) resolved: bool,
    pub(crate) resolved_at: Millis,
    pub(crate) found: Option<ResolvedImage>,
    /// Whether some host could not get the image. Steps then go only to hosts that have it.
    pub(crate) scarce: bool,
}

impl RunImage {
    /// Whether the name was resolved, but no host had the image.
    pub(crate) fn is_missing(&self) -> bool {
        self.resolved && self.found.is_none()
    }

    /// The image as a snapshot that can be transferred between hosts. `None` unless some host has failed to get the
    /// image.
    pub(crate) fn as_snapshot(&self) -> Option<StartSnapshot<'_>> {
        let found = self.found.as_ref().filter(|_| self.scarce)?;
        Some(StartSnapshot { id: SnapshotId::of_image(found.image), home: &found.engine, bytes: 0 })
    }
}

impl Run {
    /// The first step of this step's `from` chain, which is the one that starts from an image. It can be `step` itself.
    fn root_index(&self, step: usize) -> usize {
        self.seen_from(step, self.graph.root[self.node(step)])
    }

    fn root(&self, step: usize) -> &CompactStep {
        self.planned(self.root_index(step))
    }

    /// Whether this step is the first step of a data set row and takes its image name from the row's fields.
    pub(crate) fn has_image_of_row(&self, index: usize) -> bool {
        is_of_row(index)
            && self.parent(index).is_none()
            && self.rows.set_of(index).is_some_and(|set| !set.for_each.image_fields.is_empty())
    }

    /// If the step belongs to a data set row that chooses its own image, returns that row's first step. P32: such an
    /// image is tracked in the row and in the store, not in the run.
    pub(crate) fn row_with_image(&self, step: usize) -> Option<usize> {
        is_of_row(step).then(|| self.root_index(step)).filter(|root| self.has_image_of_row(*root))
    }

    /// The first steps of the open rows that have chosen an image which must be pinned.
    pub(crate) fn rows_with_images(&self) -> impl Iterator<Item = usize> {
        self.rows.first_steps().filter(|row| self.has_image_of_row(*row) && self.image(*row).is_some())
    }

    /// The first steps of the open rows that have chosen this image, and have a pin for it.
    pub(crate) fn rows_pinned_to(&self, name: &ImageName) -> impl Iterator<Item = usize> {
        self.rows_with_images().filter(move |row| self.resolved_image(*row).is_some() && self.image_name(*row) == *name)
    }

    /// The image that a step's files start from.
    pub(crate) fn image_name(&self, step: usize) -> ImageName {
        let root = self.root(step);
        let reference = root.image.clone().expect("a step without a parent has an image");
        ImageName { reference, pool: root.spec.pool.clone() }
    }

    /// The pinning state of the image that a step starts from. `None` if the name is not pinned, so that each worker
    /// resolves it by itself.
    pub(crate) fn image(&self, step: usize) -> Option<&RunImage> {
        if let Some(row) = self.row_with_image(step) {
            return self.rows.row_of(row)?.image.as_ref();
        }
        if self.images.is_empty() { None } else { self.images.get(&self.image_name(step)) }
    }

    pub(crate) fn resolved_image(&self, step: usize) -> Option<&ResolvedImage> {
        self.image(step)?.found.as_ref()
    }

    /// How the image that a step's files start from is built, if it is not pulled.
    pub(crate) fn build(&self, step: usize) -> Option<&Build> {
        self.root(step).spec.features.build.as_deref()
    }

    /// The hash that represents a step's image in its cache key. For a built image this is based on the build's input
    /// files, because building the same files twice gives different images.
    pub(crate) fn image_in_key(&self, step: usize) -> Option<ImageHash> {
        self.build(step).map(|build| build.hash(&self.tenant)).or_else(|| Some(self.resolved_image(step)?.image))
    }

    pub(super) fn resolve_for_key(&mut self, step: usize) {
        if self.build(step).is_none() {
            self.must_resolve(step);
        }
        if self.pipeline.is_extended {
            let names: Vec<_> = self.in_key(step).flat_map(|step| self.other_images(step)).collect();
            for name in names {
                self.images.entry(name).or_default();
            }
        }
    }

    /// The images of a step's services, and the base images of its Dockerfile builds.
    pub(crate) fn other_images(&self, step: usize) -> impl Iterator<Item = ImageName> {
        let spec = &self.planned(step).spec;
        spec.features
            .other_images()
            .map(|reference| ImageName { reference: reference.clone(), pool: spec.pool.clone() })
    }

    /// The name of the image that is pulled to start this step. `None` if the image is built, or if the step starts
    /// from a snapshot.
    fn pulled_image(&self, step: usize) -> Option<ImageName> {
        let is_pulled = self.parent(step).is_none() && self.build(step).is_none() && self.kept_files(step).is_none();
        is_pulled.then(|| self.image_name(step))
    }

    /// Every image that a worker may have to pull for a step.
    pub(crate) fn pulled_images(&self, step: usize) -> impl Iterator<Item = ImageName> {
        self.pulled_image(step).into_iter().chain(self.other_images(step))
    }

    /// Whether `name` is an image that the step's data set row has chosen through its fields.
    pub(crate) fn is_named_by_row(&self, step: usize, name: &ImageName) -> bool {
        self.has_image_of_row(step) && self.image_name(step) == *name
    }

    /// If the step's data set row has chosen the image `name`, returns the execution id of that row's first step.
    pub(crate) fn row_that_names(&self, step: usize, name: &ImageName) -> Option<ExecutionId> {
        let row = self.row_with_image(step).filter(|_| self.is_named_by_row(step, name))?;
        Some(self.steps[row].execution)
    }

    /// The pinning state of one of a step's images. It is stored in the step's data set row if the row chose the image,
    /// and otherwise in the run.
    pub(crate) fn image_named(&self, step: usize, name: &ImageName) -> Option<&RunImage> {
        if self.is_named_by_row(step, name) { self.image(step) } else { self.images.get(name) }
    }

    /// Whether an attempt ended because its host could not get the image that the step starts from.
    pub(crate) fn lacked_own_image(&self, step: usize, attempt: &AttemptState) -> bool {
        let refused = attempt.result().and_then(|result| result.rate_limited_image.as_deref());
        attempt.missed_its_image()
            || refused.is_some_and(|refused| self.pulled_image(step).is_some_and(|own| own.reference == refused))
    }

    /// The pinned service images and build base images that an attempt's host could not get.
    pub(crate) fn lacked_other_images(&self, step: usize, attempt: &AttemptState) -> Vec<ImageName> {
        let Some(result) = attempt.result().filter(|_| attempt.had_differing_image()) else { return Vec::new() };
        let is_pinned = |name: &ImageName| self.images.get(name).is_some_and(|image| image.found.is_some());
        let pinned = self.other_images(step).filter(is_pinned);
        pinned.filter(|name| !result.other_images.contains_key(&name.reference)).collect()
    }

    /// Records which images an attempt's host could not get. From then on, steps that need those images go only to
    /// hosts that have them.
    pub(super) fn note_lacked_images(&mut self, step: usize, attempt: Attempt) {
        let Some(ended) = self.steps[step].attempt(attempt) else { return };
        let others = self.lacked_other_images(step, ended);
        if self.lacked_own_image(step, ended) {
            self.must_resolve(step).scarce = true;
        }
        for name in others {
            self.images.entry(name).and_modify(|image| image.scarce = true);
        }
    }

    /// The step's images that some host could not pull, and that must therefore be transferred between hosts like
    /// snapshots. The step's main image comes first.
    pub(crate) fn scarce_images(&self, step: usize) -> impl Iterator<Item = (ImageName, StartSnapshot<'_>)> {
        let starts_from_image = self.parent(step).is_none() && self.kept_files(step).is_none();
        let own = starts_from_image.then(|| self.start_snapshot(step)).flatten();
        let with_snapshot = move |name| self.image_named(step, &name)?.as_snapshot().map(|image| (name, image));
        let others = self.other_images(step).filter_map(with_snapshot);
        own.map(|image| (self.image_name(step), image)).into_iter().chain(others)
    }

    /// The images of a step that the run tried to resolve but did not find.
    pub(crate) fn unresolved_images(&self, step: usize) -> impl Iterator<Item = ImageName> {
        self.pulled_images(step).filter(move |name| self.image_named(step, name).is_some_and(RunImage::is_missing))
    }

    /// Whether the run tried to resolve an image but did not find it.
    pub(crate) fn found_none(&self, name: &ImageName) -> bool {
        self.images.get(name).is_some_and(RunImage::is_missing)
    }

    /// Whether `name` is allowed to be pinned to a different image, now that no host can get the image that it is
    /// pinned to.
    pub(crate) fn may_give_up(&self, step: usize, name: &ImageName) -> bool {
        let Some(image) = self.image_named(step, name) else { return false };
        // Allow a new pin only after an attempt has failed to get the current one. Each new pin then uses up an
        // attempt, so a step cannot loop forever. The attempt's end counts too, in case the clock was set back.
        let has_tried = |attempt: &AttemptState| {
            attempt.ended_at.is_some_and(|ended_at| ended_at.min(attempt.dispatched_at) >= image.resolved_at)
                && (attempt.missed_its_image() || attempt.had_differing_image())
        };
        self.steps[step].attempts.iter().any(has_tried) && !self.may_have_used(name)
    }

    /// Whether the run might depend on this image already: an attempt might have run on it, might be about to, or has
    /// reused a result that was made on it.
    fn may_have_used(&self, name: &ImageName) -> bool {
        let names_it = |step| self.pulled_images(step).any(|image| image == *name);
        // P32: assume that a step with finished data set rows has used its images, because those rows' attempts are no
        // longer in memory.
        let with_closed_rows =
            self.rows.sets.values().filter(|set| set.checkpoint.cursor.begun > set.open || self.retries > 0);
        let begun = self.steps.iter().filter(|(_, step)| !step.attempts.iter().all(AttemptState::ended_before_start));
        with_closed_rows.flat_map(|set| set.members.iter().copied()).chain(begun.map(|(index, _)| index)).any(names_it)
    }

    /// The exact images that a step's service images and build base images are pinned to. Returns `None` while any of
    /// them is unresolved. An image that no host has is omitted, because it may belong to a Dockerfile stage that is
    /// never built.
    pub(crate) fn other_contents(&self, step: usize) -> Option<ImageContents> {
        let mut contents = ImageContents::new();
        for name in self.other_images(step) {
            let image = self.images.get(&name).filter(|image| image.resolved)?;
            contents.extend(image.found.as_ref().map(|found| (name.reference, found.image)));
        }
        Some(contents)
    }

    /// Whether a step really ran with the service images and build base images that its cache key was computed from.
    /// Ancestors that are part of the key are checked too.
    pub(crate) fn had_other_images(&self, step: usize, result: &AttemptResult) -> bool {
        let had = |ancestor: usize| {
            let result = self.steps[ancestor].attempts.last().and_then(|attempt| attempt.result());
            let found = result.map_or_default(|result| result.other_images.clone());
            self.other_contents(ancestor) == Some(found)
        };
        !self.pipeline.is_extended
            || (self.other_contents(step).as_ref() == Some(&result.other_images) && self.in_key(step).skip(1).all(had))
    }

    /// The steps whose settings go into this step's cache key: the step itself, and its ancestors up to but excluding
    /// the nearest cached one. For that cached ancestor, the key only records which execution produced its files.
    fn in_key(&self, step: usize) -> impl Iterator<Item = usize> {
        let uncached_parent = |step: &usize| self.parent(*step).filter(|parent| self.planned(*parent).cached.is_none());
        std::iter::successors(Some(step), uncached_parent)
    }

    pub(super) fn must_resolve(&mut self, step: usize) -> &mut RunImage {
        match self.row_with_image(step) {
            Some(row) => self.rows.row_mut(row).image.get_or_insert_default(),
            None => self.images.entry(self.image_name(step)).or_default(),
        }
    }
}

impl JournalState {
    pub(super) fn image_resolved(
        &mut self,
        run: RunId,
        name: &ImageName,
        found: Option<&ResolvedImage>,
        row: Option<ExecutionId>,
        at: Millis,
    ) -> Checked {
        let run = self.run(run)?;
        let image = match row {
            Some(row) => {
                let row = run.find(&row).and_then(|step| run.row_with_image(step)).ok_or("no row names an image")?;
                run.rows.row_mut(row).image.get_or_insert_default()
            }
            None => run.images.entry(name.clone()).or_default(),
        };
        ensure(!image.resolved || image.found.is_some() != found.is_some(), "the image is resolved")?;
        image.resolved = true;
        image.found = found.cloned();
        image.resolved_at = at;
        Ok(())
    }
}
