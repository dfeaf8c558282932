//! Pushes an ordinary image to a user's registry. The tags move last, and only once all blobs are there.

use std::sync::Arc;

use bytes::Bytes;
use longshore_engine::Engine;
use longshore_engine::layers::{Digest, Layered, Route};

use super::manifest::{CONFIG_TYPE, Descriptor, Manifest};
use super::pack::Source;
use super::progress::{Progress, TransferError};
use super::target::Target;
use super::upload::upload;
use crate::remote::Content;
use crate::remote::registry::Registry;
use crate::state::context::Context;

pub(crate) struct Publication<'a> {
    pub(crate) registry: Arc<Registry>,
    pub(crate) image: Layered,
    /// Replaces the image's own configuration.
    pub(crate) config: Bytes,
    pub(crate) tags: &'a [String],
}

impl Publication<'_> {
    /// Returns the digest of the manifest, which is the same whenever the same image is pushed.
    pub(crate) async fn push<E: Engine>(&self, context: &Context<E>) -> Result<Digest, TransferError> {
        let mut progress = Progress::default();
        let mut route = Route::Quick;
        loop {
            match self.push_once(context, route, &mut progress).await {
                Err(TransferError::Damaged(_)) if route == Route::Quick => route = Route::Slow,
                Err(error) => progress.retry(error).await?,
                pushed => return pushed,
            }
        }
    }

    async fn push_once<E: Engine>(
        &self,
        context: &Context<E>,
        route: Route,
        progress: &mut Progress,
    ) -> Result<Digest, TransferError> {
        let target = Target::Registry(Arc::clone(&self.registry));
        let scratch = context.disk.dir();
        // The configuration goes first, so that a wrong login shows before any layer is compressed.
        let config = Descriptor::of(CONFIG_TYPE, &self.config);
        target.put(&config, &Content::Memory(self.config.clone()), progress).await?;
        let mut tars = context.engine.read_layers(&self.image, route, scratch).await?.into_iter();
        let mut layers = Vec::new();
        for layer in &self.image.layers {
            let tar = tars
                .next()
                .ok_or_else(|| TransferError::Damaged(format!("the Engine did not export layer {layer}")))?;
            layers.push(upload(&target, tar, Source::Tar(layer), scratch, progress).await?.blob);
        }
        let manifest = Manifest { config, layers }.encode(None);
        for tag in self.tags {
            self.registry.put_manifest(tag, &Content::Memory(manifest.clone())).await?;
        }
        Ok(Digest::of(&manifest))
    }
}
