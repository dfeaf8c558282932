//! Containers that are created but never started. They are used to make the Engine sync its disk, and to read files.

use std::io::{self, Read};
use std::time::Duration;

use bollard::errors::Error as ClientError;
use bollard::models::{ContainerCreateBody, HostConfig, Mount};
use bollard::query_parameters::{CreateContainerOptionsBuilder, RemoveContainerOptionsBuilder};
use bytes::Bytes;
use futures_util::stream::{BoxStream, TryStreamExt as _};
use longshore_engine::EngineError;
use longshore_protocol::process::blocking;
use tokio_util::io::{StreamReader, SyncIoBridge};
use uuid::Uuid;

use crate::api::{Api, errors};

/// The timeout for syncing the Engine's disk. A sync also writes what all other steps have left in the page cache:
/// gigabytes, perhaps to a slow disk.
pub(super) const SYNC: Duration = Duration::from_mins(10);

/// The timeout for reading a tar. It allows for 100 GB at 30 MB a second.
const READ: Duration = Duration::from_hours(1);

/// Creates a container, calls `work` with its name, and removes it.
pub(crate) async fn with_unstarted<T, Work>(
    api: &Api,
    image: &str,
    mounts: Vec<Mount>,
    work: impl FnOnce(Api, String) -> Work + Send + 'static,
) -> Result<T, EngineError>
where
    T: Send + 'static,
    Work: Future<Output = Result<T, EngineError>> + Send,
{
    let name = format!("longshore.{}.sync.{}", api.worker(), Uuid::new_v4().simple());
    let body = ContainerCreateBody {
        image: Some(api.exact(image)),
        entrypoint: Some(vec!["never".to_owned()]),
        network_disabled: Some(true),
        host_config: Some(HostConfig { mounts: Some(mounts), ..HostConfig::default() }),
        ..ContainerCreateBody::default()
    };
    let api = api.clone();
    // The container is created and used in its own task, so that the container is removed even if the caller is
    // cancelled.
    let task = tokio::spawn(async move {
        let options = CreateContainerOptionsBuilder::new().name(&name).build();
        let answer = match api.limited("sync", SYNC, api.client().create_container(Some(options), body)).await {
            Ok(_) => work(api.clone(), name.clone()).await,
            Err(error) => Err(error),
        };
        let removal = api.client().remove_container(&name, Some(RemoveContainerOptionsBuilder::new().v(true).build()));
        if let Err(error) = api.limited("remove", SYNC, removal).await {
            tracing::debug!(container = name, %error, "a container that never started was not removed");
        }
        answer
    });
    task.await.map_err(|error| errors::refused("sync", 500, error.to_string()))?
}

/// Streams a tar from the Engine to a function that reads it with blocking I/O.
pub(crate) async fn read_tar<T: Send + 'static>(
    chunks: BoxStream<'static, Result<Bytes, ClientError>>,
    read: impl FnOnce(&mut dyn Read) -> io::Result<T> + Send + 'static,
) -> Result<T, EngineError> {
    let mut tar = SyncIoBridge::new(StreamReader::new(chunks.map_err(io::Error::other)));
    let found = tokio::time::timeout(READ, blocking(move || read(&mut tar))).await;
    let found = found.map_err(|_| EngineError::Slow { operation: "export", limit: READ })?;
    found.map_err(|error| errors::refused("export", 500, error.to_string()))
}
