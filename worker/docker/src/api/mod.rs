//! The connection to one Docker Engine.
//!
//! 1. [`endpoint`] finds the Engine that Docker's own client would use, by its [`settings`];
//! 2. [`version`] agrees on a version of the API, and names it in each request, and [`podman`] makes up for what
//!    Podman lacks;
//! 3. [`errors`] turns what the client and the Engine say into [`EngineError`]s;
//! 4. [`boot`] detects a reboot of the Engine's host;
//! 5. [`mod@local_name`] names the images that have exchanged layers, and [`image_list`] lists images.

mod boot;
mod endpoint;
pub(crate) mod errors;
mod image_list;
mod local_name;
mod podman;
mod settings;
mod version;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bollard::errors::Error as ClientError;
use bollard::models::{
    ContainerInspectResponse, ContainerSummary, ImageDeleteResponseItem, ImageInspect, SystemInfo, Volume,
};
use bollard::query_parameters::{
    ExportImageOptions, InspectImageOptions, ListContainersOptionsBuilder, ListVolumesOptionsBuilder,
    RemoveImageOptionsBuilder, RemoveVolumeOptions, TagImageOptionsBuilder,
};
use bollard::{BollardRequest, Docker};
use bytes::Bytes;
use futures_util::Stream;
use longshore_engine::EngineError;
use longshore_protocol::WorkerId;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

pub(crate) use self::boot::{BOOT_ID, Boot};
pub(crate) use self::endpoint::{Endpoint, Environment};
pub(crate) use self::local_name::{local_name, ordinary_name};
pub(crate) use self::settings::{ProxyEnvironment, Settings, config_dir};

/// The driver name of the containerd store.
pub(crate) const CONTAINERD_DRIVER: &str = "overlayfs";

/// The timeout for connecting and making one request. It is short because a user is waiting at a prompt.
const CONNECT: Duration = Duration::from_secs(10);

/// The timeout for a query about one object, which the Engine answers from memory in milliseconds. A host that was
/// swapping, or starting a hundred containers, took seconds, but never this long.
pub(crate) const QUESTION: Duration = Duration::from_secs(30);

/// The timeout for deleting files. It allows for a slow `rm -r` of many small files on the Engine's disk.
pub(crate) const REMOVE_FILES: Duration = Duration::from_mins(10);

/// An Engine's data directory on this host.
pub(crate) struct DataRoot {
    pub(crate) path: PathBuf,
    /// Whether the layers are in this directory. The containerd store keeps them elsewhere. Volumes are always here.
    pub(crate) has_layers: bool,
}

/// A connection to an Engine. Clones share it.
#[derive(Clone)]
pub(crate) struct Api {
    client: Docker,
    /// The Engine's address, for error messages.
    address: Arc<str>,
    endpoint: Arc<Endpoint>,
    is_podman: bool,
    /// Cancelled when this process no longer uses the Engine, which ends the background tasks.
    life: CancellationToken,
    /// The id of the worker that uses this connection. It is set when the worker starts.
    worker: Arc<OnceLock<WorkerId>>,
    /// The result of [`Api::note_data_root`].
    data_root: Arc<OnceLock<Option<DataRoot>>>,
    boots: Arc<Mutex<boot::BootHistory>>,
}

impl Api {
    /// Connects, and agrees on a version of the API.
    pub(crate) async fn connect(endpoint: &Endpoint, life: CancellationToken) -> Result<Self, EngineError> {
        let address = endpoint.shown();
        let newest = *bollard::API_DEFAULT_VERSION;
        let client = version::asking(endpoint.client(newest)?);
        let answer = match tokio::time::timeout(CONNECT, client.version()).await {
            Ok(answer) => answer.map_err(|error| errors::from_client(&address, "connect", error))?,
            Err(_) => return Err(EngineError::Slow { operation: "connect", limit: CONNECT }),
        };
        let version = version::agree(&answer, newest, &address)?;
        Ok(Self {
            client: endpoint.client(version)?,
            is_podman: podman::detect(&answer, &address)?,
            address: address.into(),
            endpoint: Arc::new(endpoint.clone()),
            life,
            worker: Arc::default(),
            data_root: Arc::default(),
            boots: Arc::default(),
        })
    }

    pub(crate) fn client(&self) -> &Docker {
        &self.client
    }

    /// Whether Podman serves the API.
    pub(crate) fn is_podman(&self) -> bool {
        self.is_podman
    }

    /// Describes the Engine, with an id that stays the same.
    pub(crate) async fn info(&self) -> Result<SystemInfo, EngineError> {
        let mut info = self.limited("info", QUESTION, Box::pin(self.client.info())).await?;
        if self.is_podman {
            info.id = Some(Box::pin(self.podman_id()).await?);
        }
        Ok(info)
    }

    /// Whether the Engine has a local address, so that the file paths in its responses might exist on this host.
    pub(crate) fn is_local(&self) -> bool {
        let local = ["unix://", "tcp://localhost:", "tcp://127.0.0.1:", "tcp://[::1]:"];
        local.iter().any(|start| self.address.starts_with(start))
    }

    /// The Engine's data directory, if the Engine runs on this host. A local socket does not prove that: it may lead
    /// into a virtual machine.
    pub(crate) async fn data_root(&self) -> Result<Option<&DataRoot>, EngineError> {
        let root = match self.data_root.get() {
            Some(known) => known.as_ref(),
            None => self.note_data_root(&self.info().await?),
        };
        Ok(if root.is_some() && Box::pin(self.sees_data_root()).await? != Some(false) { root } else { None })
    }

    /// Caches what an `info` response says about the [data directory](Api::data_root), which saves a slow request later.
    pub(crate) fn note_data_root(&self, info: &SystemInfo) -> Option<&DataRoot> {
        let find = || {
            let path = info.docker_root_dir.as_ref().filter(|_| self.is_local())?;
            // A directory that this user may not search is assumed to exist.
            if !std::fs::exists(path).unwrap_or(true) {
                return None;
            }
            self.boots.lock().data_path = Some(path.into());
            let is_here = info.name.as_deref() == rustix::system::uname().nodename().to_str().ok();
            is_here.then(|| DataRoot { path: path.into(), has_layers: !uses_containerd_store(info) })
        };
        self.data_root.get_or_init(find).as_ref()
    }

    /// Sets the worker's id. Only the first call has an effect.
    pub(crate) fn set_worker(&self, worker: &WorkerId) {
        self.worker.get_or_init(|| worker.clone());
    }

    /// The worker's id, for the names of temporary containers and images. After a restart, the worker finds its
    /// leftover containers and images by this id.
    pub(crate) fn worker(&self) -> &str {
        self.worker.get().map_or("nobody", WorkerId::as_str)
    }

    pub(crate) fn life(&self) -> &CancellationToken {
        &self.life
    }

    /// Makes one API call with its own timeout. The HTTP client has only a single, very long timeout for all calls.
    pub(crate) async fn limited<T>(
        &self,
        operation: &'static str,
        limit: Duration,
        call: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, EngineError> {
        match tokio::time::timeout(limit, call).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => Err(self.error(operation, error)),
            Err(_) => Err(EngineError::Slow { operation, limit }),
        }
    }

    /// Streams the response to a request that bollard has no call for. The request is a `GET` of the encoded `path`,
    /// unless `change` makes it another.
    pub(crate) fn raw<Change>(
        &self,
        path: String,
        change: Change,
    ) -> impl Stream<Item = Result<Bytes, ClientError>> + use<Change>
    where
        Change: Fn(BollardRequest) -> BollardRequest + Send + Sync + 'static,
    {
        let client =
            self.client.clone().with_request_modifier(move |request| change(version::with_path(request, &path)));
        client.export_image("replaced", None::<ExportImageOptions>)
    }

    /// Converts the HTTP client's error for a call.
    pub(crate) fn error(&self, operation: &'static str, error: ClientError) -> EngineError {
        let error = errors::from_client(&self.address, operation, error);
        if matches!(error, EngineError::Unreachable { .. }) {
            self.note_outage();
        }
        error
    }

    /// The error for a connection that was lost.
    pub(crate) fn lost(&self, reason: impl Into<String>) -> EngineError {
        EngineError::Unreachable { address: self.address.to_string(), reason: reason.into() }
    }

    pub(crate) async fn inspect(&self, container: &str) -> Result<ContainerInspectResponse, EngineError> {
        let call = self.client.inspect_container(container, None);
        self.limited("inspect", QUESTION, call).await.map_err(|error| errors::gone(error, container))
    }

    /// Inspects an image by its id or reference. Returns `None` if the Engine does not have the image. A snapshot is
    /// also found under its [`local_name()`].
    pub(crate) async fn inspect_image(&self, reference: &str) -> Result<Option<ImageInspect>, EngineError> {
        // Try the local name first. A snapshot that becomes ordinary gets its new name before it loses that one.
        if let Some(local) = local_name::of_reference(reference)
            && let Some(found) = self.inspect_exactly(&local).await?
        {
            return Ok(Some(found));
        }
        self.inspect_exactly(reference).await
    }

    /// Inspects the image that has exactly this name.
    pub(crate) async fn inspect_exactly(&self, reference: &str) -> Result<Option<ImageInspect>, EngineError> {
        let call = async {
            let mut image = self.client.inspect_image(&self.exact(reference), None::<InspectImageOptions>).await?;
            if self.is_podman {
                Box::pin(self.complete(&mut image)).await?;
            }
            Ok(image)
        };
        match self.limited("inspect image", QUESTION, call).await {
            Ok(image) => Ok(Some(image)),
            Err(EngineError::Refused { status: 404, .. }) => Ok(None),
            Err(error) if errors::is_being_removed(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Gives an image one more name, `repository:tag`.
    pub(crate) async fn tag_image(&self, image: &str, name: &str) -> Result<(), EngineError> {
        let invalid = || errors::refused("tag", 400, format!("the name {name} has no tag"));
        let (repository, tag) = name.rsplit_once(':').ok_or_else(invalid)?;
        let options = TagImageOptionsBuilder::new().repo(&self.exact(repository)).tag(tag).build();
        self.limited("tag", QUESTION, self.client.tag_image(&self.exact(image), Some(options))).await
    }

    /// Removes a name of an image, and with its last name the image and its unnamed parents. Returns what was untagged
    /// and deleted, which is nothing if there is no such image.
    pub(crate) async fn remove_image(
        &self,
        reference: &str,
        force: bool,
    ) -> Result<Vec<ImageDeleteResponseItem>, EngineError> {
        // With force, Podman would also remove the containers that use the image.
        let options = RemoveImageOptionsBuilder::new().force(force && !self.is_podman).build();
        let reference = self.exact(reference);
        let call = self.client.remove_image(&reference, Some(options), None);
        match self.limited("remove image", REMOVE_FILES, call).await {
            Err(EngineError::Refused { status: 404, .. }) => Ok(Vec::new()),
            deleted => deleted,
        }
    }

    /// The volumes that have this text in their names.
    pub(crate) async fn list_volumes(&self, text: &str) -> Result<Vec<Volume>, EngineError> {
        let options = ListVolumesOptionsBuilder::new().filters(&HashMap::from([("name", vec![text])])).build();
        let call = Box::pin(self.client.list_volumes(Some(options)));
        Ok(self.limited("list volumes", QUESTION, call).await?.volumes.unwrap_or_default())
    }

    /// Removes a volume, and also succeeds if it does not exist. Fails with status 409 while a container uses the
    /// volume.
    pub(crate) async fn remove_volume(&self, name: &str) -> Result<(), EngineError> {
        let call = Box::pin(self.client.remove_volume(name, None::<RemoveVolumeOptions>));
        match self.limited("remove", REMOVE_FILES, call).await {
            Err(EngineError::Refused { status: 404, .. }) => Ok(()),
            answer => answer,
        }
    }

    /// Lists the containers, running or not, that match a filter, which is given as a name and a value. The Engine
    /// treats a container name as a pattern that may match anywhere, so the caller must check the names.
    pub(crate) async fn list_containers(
        &self,
        filter: Option<(&str, &str)>,
    ) -> Result<Vec<ContainerSummary>, EngineError> {
        let mut options = ListContainersOptionsBuilder::new().all(true);
        if let Some((name, value)) = filter {
            options = options.filters(&HashMap::from([(name, vec![value])]));
        }
        let call = self.client.list_containers(Some(options.build()));
        self.limited("list containers", QUESTION, call).await
    }
}

/// Whether an Engine keeps its images in containerd, and not with a storage driver of its own.
pub(crate) fn uses_containerd_store(info: &SystemInfo) -> bool {
    info.driver_status.iter().flatten().flatten().any(|word| word.starts_with("io.containerd."))
}

/// The Engine's id, version and storage driver. What a worker has found out about an Engine holds while these stay.
pub(crate) fn identity_of(info: &SystemInfo) -> String {
    [&info.id, &info.server_version, &info.driver].map(|text| text.as_deref().unwrap_or_default()).join(" ")
}
