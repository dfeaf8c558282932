//! What the names of a run's images stand for (P24).

use longshore_protocol::extras::Build;
use longshore_protocol::{ImageHash, RunId};

use super::check::{Checked, ensure};
use super::{Run, State};
use crate::core::journal::{ImageName, ResolvedImage};

/// An image whose name must be resolved: cache keys depend on it, or a host lacked it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RunImage {
    pub(crate) resolved: bool,
    pub(crate) found: Option<ResolvedImage>,
    /// A host could not get it, so steps go only to hosts that have it.
    pub(crate) scarce: bool,
}

impl Run {
    /// The image that a step's files start from.
    pub(crate) fn image_name(&self, step: usize) -> ImageName {
        let root = &self.pipeline.steps[self.graph.root[self.original(step)]];
        let reference = root.image.clone().expect("a step without a parent has an image");
        ImageName { reference, pool: root.spec.pool.clone() }
    }

    /// `None` if each worker may resolve the name by itself.
    pub(crate) fn image(&self, step: usize) -> Option<&RunImage> {
        if self.images.is_empty() { None } else { self.images.get(&self.image_name(step)) }
    }

    pub(crate) fn resolved_image(&self, step: usize) -> Option<&ResolvedImage> {
        self.image(step)?.found.as_ref()
    }

    /// How the image that a step's files start from is built, if it is not pulled.
    pub(crate) fn build(&self, step: usize) -> Option<&Build> {
        self.pipeline.steps[self.graph.root[self.original(step)]].spec.extras.build.as_deref()
    }

    /// What stands for a step's image in its cache key. Two builds of the same files differ, so those count instead.
    pub(crate) fn image_in_key(&self, step: usize) -> Option<ImageHash> {
        self.build(step).map(|build| build.hash(&self.tenant)).or_else(|| Some(self.resolved_image(step)?.image))
    }

    pub(super) fn resolve_for_key(&mut self, step: usize) {
        if self.build(step).is_none() {
            self.must_resolve(step);
        }
    }

    pub(super) fn must_resolve(&mut self, step: usize) -> &mut RunImage {
        self.images.entry(self.image_name(step)).or_default()
    }
}

impl State {
    pub(super) fn image_resolved(&mut self, run: RunId, name: &ImageName, found: Option<&ResolvedImage>) -> Checked {
        let image = self.run(run)?.images.get_mut(name).ok_or("the run need not resolve this image")?;
        ensure(!image.resolved || (image.found.is_some() && found.is_none()), "the image is resolved")?;
        (image.resolved, image.found) = (true, found.cloned());
        Ok(())
    }
}
