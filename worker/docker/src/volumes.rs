//! The volumes that a sandbox's containers share. Like its services, they are named after its main container.

use std::time::Duration;

use bollard::models::{Mount, MountType, MountVolumeOptions};
use bollard::query_parameters::UploadToContainerOptionsBuilder;
use longshore_engine::scratch::CHUNK_BYTES;
use longshore_engine::{ContainerName, EngineError};
use longshore_protocol::features::VolumeMount;
use tokio::io::AsyncRead;
use tokio_util::io::ReaderStream;

use crate::api::{Api, QUESTION};
use crate::images::{EMPTY_IMAGE, ensure_empty_image, with_unstarted};

/// The timeout for filling a volume. It allows for 100 GB at 30 MB a second.
const FILL: Duration = Duration::from_hours(1);

/// A container that has a single file of a volume also has the whole volume here, so that no prune removes it.
const HELD_AT: &str = "/dev/longshore-volumes";

pub(super) async fn fill(
    api: &Api,
    sandbox: &ContainerName,
    volume: usize,
    tar: impl AsyncRead + Send + Unpin + 'static,
) -> Result<(), EngineError> {
    ensure_empty_image(api).await?;
    let upload = async |api: Api, container: String| {
        let options = UploadToContainerOptionsBuilder::new().path("/files").build();
        let body = bollard::body_try_stream(ReaderStream::with_capacity(tar, CHUNK_BYTES));
        api.limited("inject", FILL, api.client().upload_to_container(&container, Some(options), body)).await
    };
    with_unstarted(api, EMPTY_IMAGE, vec![mount(&name_of(sandbox, volume), "/files")], upload).await
}

/// The Engine copies the files when it creates a container.
pub(super) async fn seed(
    api: &Api,
    sandbox: &ContainerName,
    volume: usize,
    image: &str,
    path: &str,
) -> Result<(), EngineError> {
    with_unstarted(api, image, vec![mount(&name_of(sandbox, volume), path)], async |_, _| Ok(())).await
}

/// The mounts for one of a sandbox's containers.
pub(super) async fn mounts(
    api: &Api,
    container: &ContainerName,
    wanted: &[VolumeMount],
) -> Result<Vec<Mount>, EngineError> {
    let sandbox = ContainerName::of_service(container.as_str()).unwrap_or_else(|| container.clone());
    let mut mounts = Vec::new();
    for (index, VolumeMount { volume, path, is_read_only, files, file }) in wanted.iter().enumerate() {
        let name = name_of(&sandbox, *volume);
        let mut own = Mount { read_only: Some(*is_read_only), ..mount(&name, path) };
        if files.is_some() {
            // This fails if the volume is gone. The Engine would create an empty one.
            let directory = api.limited("inspect", QUESTION, api.client().inspect_volume(&name)).await?.mountpoint;
            if let Some(file) = file {
                mounts.push(Mount { read_only: Some(true), ..mount(&name, &format!("{HELD_AT}/{index}")) });
                own = Mount { typ: Some(MountType::BIND), source: Some(format!("{directory}/{file}")), ..own };
            } else {
                own.volume_options = Some(MountVolumeOptions { no_copy: Some(true), ..Default::default() });
            }
        }
        mounts.push(own);
    }
    Ok(mounts)
}

/// Call this once all of the sandbox's containers are removed.
pub(super) async fn remove(api: &Api, sandbox: &ContainerName) -> Result<(), EngineError> {
    let prefix = sandbox.service("");
    for volume in api.list_volumes(&prefix).await?.iter().filter(|volume| volume.name.starts_with(&prefix)) {
        api.remove_volume(&volume.name).await?;
    }
    Ok(())
}

/// The sandboxes that have volumes, whether or not their containers exist.
pub(super) async fn owners(api: &Api) -> Result<Vec<ContainerName>, EngineError> {
    Ok(api
        .list_volumes("longshore.")
        .await?
        .iter()
        .filter_map(|volume| ContainerName::of_service(&volume.name))
        .collect())
}

fn name_of(sandbox: &ContainerName, volume: usize) -> String {
    sandbox.service(&volume.to_string())
}

fn mount(volume: &str, at: &str) -> Mount {
    Mount {
        typ: Some(MountType::VOLUME),
        source: Some(volume.to_owned()),
        target: Some(at.to_owned()),
        ..Mount::default()
    }
}
