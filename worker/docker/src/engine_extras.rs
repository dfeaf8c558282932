//! The traits [`Services`] and [`Keeps`].

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use bollard::query_parameters::{ListVolumesOptionsBuilder, RemoveImageOptions, RemoveVolumeOptions};
use longshore_engine::{ContainerName, EngineError, Image, Keeps, Kept, Probed, ServiceExit, Services};
use longshore_protocol::extras::{Build, Probe, Service};
use tokio::io::AsyncRead;
use tokio::sync::mpsc;

use super::api::QUESTION;
use super::{DockerEngine, snapshots};

/// A slow `rm -r` of many small files on the Engine's disk.
const REMOVE: Duration = Duration::from_mins(10);

impl Services for DockerEngine {
    async fn start_service(&self, step: &ContainerName, service: &Service) -> Result<(), EngineError> {
        Box::pin(self.parts.services.start(step, service)).await
    }

    async fn probe_service(&self, step: &ContainerName, service: &str, probe: &Probe) -> Result<Probed, EngineError> {
        Box::pin(self.parts.services.probe(step, service, probe)).await
    }

    async fn service_exit(&self, step: &ContainerName, service: &str) -> Result<Option<ServiceExit>, EngineError> {
        self.parts.services.exit(step, service).await
    }

    async fn service_log(&self, step: &ContainerName, service: &str, bytes_max: usize) -> Result<Vec<u8>, EngineError> {
        self.parts.services.log(step, service, bytes_max).await
    }

    async fn remove_services(&self, step: &ContainerName) -> Result<(), EngineError> {
        self.parts.services.remove(step).await
    }
}

impl Keeps for DockerEngine {
    async fn build_image(
        &self,
        reference: &str,
        build: &Build,
        parents: &BTreeMap<String, String>,
        context: impl AsyncRead + Send + Unpin + 'static,
        progress: mpsc::Sender<String>,
    ) -> Result<Image, EngineError> {
        let scratch = self.parts.supervisors.duty().map_or_else(std::env::temp_dir, |duty| duty.dir.clone());
        Box::pin(self.parts.builds.build(reference, build, parents, context, scratch, &progress)).await
    }

    async fn kept(&self) -> Result<Vec<Kept>, EngineError> {
        let api = &self.parts.api;
        let options = ListVolumesOptionsBuilder::new().filters(&HashMap::from([("name", vec![Kept::CACHE_PREFIX])]));
        let volumes = api.limited("list volumes", QUESTION, api.client().list_volumes(Some(options.build()))).await?;
        let images = snapshots::images(api, Build::REPOSITORY).await?;
        let volumes = volumes.volumes.into_iter().flatten().map(|volume| volume.name);
        let names = volumes.chain(images.into_iter().flat_map(|image| image.repo_tags));
        Ok(names.filter_map(|name| Kept::parse(&name)).collect())
    }

    async fn remove_kept(&self, kept: &Kept) -> Result<bool, EngineError> {
        let (api, client) = (&self.parts.api, self.parts.api.client());
        let call = async {
            match kept {
                Kept::Cache(name) => client.remove_volume(name, None::<RemoveVolumeOptions>).await,
                Kept::Image(name) => client.remove_image(name, None::<RemoveImageOptions>, None).await.map(drop),
            }
        };
        match api.limited("remove", REMOVE, call).await {
            Ok(()) | Err(EngineError::Refused { status: 404, .. }) => Ok(true),
            Err(EngineError::Refused { status: 409, .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
