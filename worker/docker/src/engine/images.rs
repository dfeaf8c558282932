//! Implements the traits [`Images`] and [`HostCaches`] for a Docker Engine.

use std::collections::BTreeMap;

use longshore_engine::layers::Layered;
use longshore_engine::{EngineError, Entrypoint, HostCache, HostCaches, Image, Images};
use longshore_protocol::features::Build;
use tokio::io::AsyncRead;
use tokio::sync::mpsc;

use crate::api::errors::lacks_layer;
use crate::{DockerEngine, recovery, stacks};

impl Images for DockerEngine {
    async fn ensure_image(&self, reference: &str) -> Result<Image, EngineError> {
        recovery::before_use(&self.parts).await?;
        self.parts.images.ensure(reference).await
    }

    async fn refresh_image(&self, reference: &str) -> Result<Image, EngineError> {
        recovery::before_use(&self.parts).await?;
        self.parts.images.refresh(reference).await
    }

    async fn is_from_registry(&self, reference: &str) -> Result<bool, EngineError> {
        self.parts.images.is_from_registry(reference).await
    }

    async fn registry_digest(&self, reference: &str) -> Result<String, EngineError> {
        Box::pin(self.parts.images.registry_digest(reference)).await
    }

    async fn entrypoint(&self, image: &str) -> Result<Entrypoint, EngineError> {
        let config = Box::pin(self.parts.snapshots.resolve(image)).await?.0.config.unwrap_or_default();
        Ok(Entrypoint {
            program: config.entrypoint.unwrap_or_default(),
            default_arguments: config.cmd.unwrap_or_default(),
        })
    }

    async fn find_image(&self, reference: &str) -> Result<Option<Layered>, EngineError> {
        recovery::before_use(&self.parts).await?;
        // Report an image that has lost a layer as missing, because it can be neither pushed nor run.
        let found = match self.parts.snapshots.stack(reference).await? {
            Some(stack) => Box::pin(stacks::describe(&self.parts, &stack)).await,
            None => self.parts.images.find(reference).await,
        };
        match found {
            Err(error) if lacks_layer(&error) => Ok(None),
            Ok(Some(image)) => Ok(self.parts.storage.lost(&image.layers).await?.is_none().then_some(image)),
            found => found,
        }
    }

    async fn build_image(
        &self,
        reference: &str,
        build: &Build,
        parents: &BTreeMap<String, String>,
        context: impl AsyncRead + Send + Unpin + 'static,
        progress: mpsc::Sender<String>,
    ) -> Result<Image, EngineError> {
        recovery::before_use(&self.parts).await?;
        Box::pin(self.parts.builds.build(reference, build, parents, context, &self.parts.supervisors, &progress)).await
    }
}

impl HostCaches for DockerEngine {
    async fn host_caches(&self) -> Result<Vec<HostCache>, EngineError> {
        let api = &self.parts.api;
        let volumes = api.list_volumes(HostCache::CACHE_PREFIX).await?;
        let images = api.list_images(Build::REPOSITORY).await?;
        let volumes = volumes.into_iter().map(|volume| volume.name);
        let names = volumes.chain(images.into_iter().flat_map(|image| image.repo_tags));
        Ok(names.filter_map(|name| HostCache::parse(&name)).collect())
    }

    fn take_pulled(&self) -> Vec<HostCache> {
        self.parts.images.take_pulled()
    }

    async fn remove_host_cache(&self, cache: &HostCache) -> Result<bool, EngineError> {
        let api = &self.parts.api;
        let name = match HostCache::parse_pulled(cache.name()) {
            Some((reference, hash))
                if self.parts.images.find(reference).await?.is_some_and(|it| it.image.hash == hash) =>
            {
                reference
            }
            Some(_) => return Ok(true),
            None => cache.name(),
        };
        let removal = async {
            match cache {
                HostCache::Volume(_) => {
                    api.remove_volume(name).await?;
                    recovery::caches::forget(api, name).await
                }
                // Remove the image by name and without force. If somebody has given the image a second name, the Engine
                // then removes only our name and keeps the image.
                HostCache::Image(_) | HostCache::Pulled(_) => api.remove_image(name, false).await.map(drop),
            }
        };
        match removal.await {
            Ok(()) | Err(EngineError::Refused { status: 404, .. }) => Ok(true),
            Err(EngineError::Refused { status: 409, .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
