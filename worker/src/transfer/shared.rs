//! The state that all of a worker's snapshot transfers share, so that they do not repeat each other's work.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use indexmap::IndexMap;
use longshore_engine::Engine;
use longshore_engine::layers::{Digest, LayerFormat};
use longshore_engine::locks::Locks;
use longshore_protocol::SnapshotId;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::manifest::PackedLayer;
use crate::remote::RemoteError;
use crate::remote::registry::{Address, Registry};
use crate::state::context::Context;

/// How many descriptors of compressed layers are cached. This many take about 2 MB. A layer that is not in the cache
/// must be compressed again to learn its hash, and a large layer is also uploaded to the coordinator again.
const PACKED_MAX: usize = 4096;

/// How long a registry client keeps its connections and its token. Then credentials and certificate authorities are
/// read again.
const CLIENT_FOR: Duration = Duration::from_mins(1);

/// How long to wait before retrying a failed pull of a base image. On a host that cannot reach a registry, each failing
/// pull can take a long time.
const PULL_AGAIN_AFTER: Duration = Duration::from_mins(10);

#[derive(Clone)]
pub(super) struct PushedManifest {
    pub(super) digest: Digest,
    pub(super) at: Instant,
    /// The coordinator has ordered the snapshot's removal.
    pub(super) released: bool,
}

pub(super) struct Shared<E> {
    pub(super) context: Arc<Context<E>>,
    /// The registry that this worker pushes to. `None` means the blob store.
    pub(super) address: Option<Address>,
    /// Locks on the layers that are being pushed, by diff id.
    pub(super) pushing: Locks<Digest>,
    /// Locks on the layers that are being fetched, by chain id or origin.
    pub(super) fetching: Locks<Digest>,
    /// The manifests of ephemeral (uncached) snapshots that the worker has pushed to the registry since it started.
    pub(super) manifests: Mutex<BTreeMap<SnapshotId, PushedManifest>>,
    /// The blobs of the layers that were pushed or fetched, oldest first. A tar is found by its layer's diff id on this
    /// Engine, and a dump by its origin.
    packed: Mutex<IndexMap<(Digest, LayerFormat), PackedLayer>>,
    client: Mutex<Option<(Instant, Arc<Registry>)>>,
    /// The base images whose pull has failed, and when.
    not_pulled: Mutex<BTreeMap<String, Instant>>,
}

impl<E: Engine> Shared<E> {
    pub(super) fn new(context: Arc<Context<E>>) -> Self {
        let parse = |text| Address::parse(text).expect("INVARIANT: checked when the worker was opened");
        let address = context.config.registry.as_deref().map(parse);
        Self {
            context,
            address,
            pushing: Locks::default(),
            fetching: Locks::default(),
            manifests: Mutex::default(),
            packed: Mutex::default(),
            client: Mutex::default(),
            not_pulled: Mutex::default(),
        }
    }

    pub(super) async fn blob_of(&self, layer: &Digest, format: LayerFormat) -> Option<PackedLayer> {
        self.packed.lock().await.get(&(layer.clone(), format)).cloned()
    }

    pub(super) async fn remember(&self, layer: &Digest, as_sent: PackedLayer) {
        let mut packed = self.packed.lock().await;
        packed.insert((layer.clone(), as_sent.blob.format()), as_sent);
        if packed.len() > PACKED_MAX {
            packed.shift_remove_index(0);
        }
    }

    pub(super) async fn is_not_pulled(&self, image: &str) -> bool {
        let mut failed = self.not_pulled.lock().await;
        failed.retain(|_, at| at.elapsed() < PULL_AGAIN_AFTER);
        failed.contains_key(image)
    }

    pub(super) async fn note_not_pulled(&self, image: String) {
        self.not_pulled.lock().await.insert(image, Instant::now());
    }

    pub(super) async fn registry(&self, address: &Address) -> Result<Arc<Registry>, RemoteError> {
        let mut client = self.client.lock().await;
        if let Some((made, registry)) = &*client
            && registry.address == *address
            && made.elapsed() < CLIENT_FOR
        {
            return Ok(Arc::clone(registry));
        }
        let access = self.context.engine.registry_access(&address.host).await;
        let registry = Arc::new(Registry::new(address.clone(), access).await?);
        *client = Some((Instant::now(), Arc::clone(&registry)));
        Ok(registry)
    }

    /// Call after a failed transfer, so that a new `docker login` takes effect immediately.
    pub(super) async fn forget_credentials(&self) {
        *self.client.lock().await = None;
    }
}
