//! Decides which copy of an image a run accepts, and when the run must pin the image for all its steps (P24).

use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::pull::{ImageKey, ImageRules, PinnedImage, PullPolicy};

use super::Core;
use crate::fleet::Presence;
use crate::journal::ImageName;
use crate::state::{Run, is_of_row};

/// In a pipeline with more steps than this, every image counts as shared: a search for each step would take quadratic
/// time.
const SEARCHED_STEPS_MAX: usize = 1024;

impl Run {
    /// The rules that tell a step's worker which copies of its images to use.
    pub(super) fn image_rules(&self, step: usize) -> ImageRules {
        let pin = |name: ImageName| {
            let found = self.image_named(step, &name)?.found.as_ref()?;
            Some((
                name.reference,
                PinnedImage { image: found.image, digest: found.digest.clone(), id: found.id.clone() },
            ))
        };
        let pinned = self.pulled_images(step).filter_map(pin).collect();
        let unresolved = self.unresolved_images(step).map(|name| name.reference).collect();
        ImageRules { pinned, unresolved, ..self.rules_with(self.planned(step).spec.features.pull) }
    }

    /// The image rules for a pull policy. A policy in the pipeline takes precedence over `--no-cache`.
    fn rules_with(&self, in_pipeline: Option<PullPolicy>) -> ImageRules {
        let policy = in_pipeline.or(self.pipeline.no_cache.then_some(PullPolicy::Always));
        ImageRules {
            policy,
            required: in_pipeline.is_some_and(|policy| policy != PullPolicy::Missing),
            ..ImageRules::default()
        }
    }

    /// The `pull` of each planned step that uses an image.
    fn policies_for(&self, name: &ImageName) -> impl Iterator<Item = Option<PullPolicy>> {
        let users = self.pipeline.steps.iter().filter(|step| {
            let mut images = step.image.iter().chain(step.spec.features.other_images());
            images.any(|image| *image == name.reference) && step.spec.pool == name.pool
        });
        users.map(|step| step.spec.features.pull)
    }
}

impl Core {
    /// Whether the run must resolve one of a step's images so that all of its steps get the same content. An image that
    /// is used only by one step without children is left to that step's worker, which saves a pull on a second host.
    pub(super) fn must_pin(&self, run: &Run, step: usize, name: &ImageName) -> bool {
        let own = run.planned(step).spec.features.pull;
        if own.or_else(|| self.slots.default_policy(&name.pool)).is_none() {
            return false;
        }
        // Resolving is also how an image is pulled without holding a slot.
        let is_new = || self.hosts_with(ImageKey::of(&name.reference), Presence::Here, run, step).next().is_none();
        if run.seeks_its_image(step) && is_new() {
            return true;
        }
        // P20: pin the image of a step with children, because a rebuild of the step's files may run on another host, or
        // after the tag has moved.
        let may_be_rebuilt = run.steps[step].children > 0;
        // Pin the images of services and builds if the pool has several workers. A service or a build whose image is
        // missing ends as an `error`, and no other host would be tried after that.
        let may_be_elsewhere =
            self.slots.of_pool(&name.pool).workers > 1 && run.other_images(step).any(|it| it == *name);
        may_be_rebuilt
            || may_be_elsewhere
            || is_of_row(step)
            || run.rows.name_images
            || run.pipeline.steps.len() > SEARCHED_STEPS_MAX
            || run.policies_for(name).nth(1).is_some()
    }

    /// The rules for resolving one of a step's images: the strictest policy of the steps that use the image, or else of
    /// the pool's workers.
    pub(super) fn rules_to_resolve(&self, run: &Run, step: usize, name: &ImageName) -> ImageRules {
        let own = run.planned(step).spec.features.pull;
        let of_steps = run.policies_for(name).chain([own]).map(|policy| run.rules_with(policy));
        let default = self.slots.default_policy(&name.pool);
        of_steps.fold(ImageRules::default(), |all, one| ImageRules {
            policy: all.policy.into_iter().chain(one.policy.or(default)).min(),
            required: all.required || one.required,
            ..all
        })
    }

    /// P28: the capabilities that a step's worker needs in order to obey the run's pins. Workers of 0.1.0 ignore all
    /// pins, and workers up to 0.3.0 ignore those of service images and build bases. Nothing is needed unless the pool
    /// is being upgraded and a newer worker could take the step.
    pub(super) fn needed_for_pins(&self, run: &Run, step: usize) -> Capabilities {
        let spec = &run.planned(step).spec;
        if run.images.is_empty() || !self.slots.of_pool(&spec.pool).is_partly_upgraded() {
            return Capabilities::NONE;
        }
        let needed = run.pipeline.needs_for_pins;
        let mut newer = self.slots.able(&spec.pool, needed.into());
        let can_take = newer.any(|(_, worker)| worker.slots > 0 && worker.capacity.gpus >= spec.features.shape.gpus);
        if can_take { needed } else { Capabilities::NONE }
    }
}
