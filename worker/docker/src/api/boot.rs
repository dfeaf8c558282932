//! Identifies the current boot of the Docker Engine's host, so that a worker can detect a power cut there.
//!
//! Docker's API does not report the kernel's boot id. But the Engine creates its default bridge network again each time
//! it starts, so a worker on another machine uses that network's id instead.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::LazyLock;

use bollard::query_parameters::ListNetworksOptionsBuilder;
use longshore_engine::EngineError;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Api, QUESTION};

/// The random id that the kernel of the worker's own machine generates at each boot.
pub(crate) static BOOT_ID: LazyLock<String> =
    LazyLock::new(|| std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned());

/// One boot of the Engine's host.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Boot {
    /// The kernel's boot id. Only a worker on the Engine's host knows it.
    #[serde(rename = "boot")]
    kernel: Option<String>,
    /// An id that changes whenever the Engine starts.
    #[serde(default)]
    engine_start: String,
}

impl Boot {
    /// Whether the host has certainly not rebooted between the two observations.
    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        match (&self.kernel, &other.kernel) {
            (Some(one), Some(other)) => one == other,
            _ => self.engine_start == other.engine_start,
        }
    }
}

/// What a connection remembers about the boots of a remote Engine.
#[derive(Default)]
pub(super) struct BootHistory {
    /// The Engine's data directory, if the Engine has a local address and that path exists here.
    pub(super) data_path: Option<PathBuf>,
    /// The result of [`Api::sees_data_root`], once it is certain.
    is_own_path: Option<bool>,
    /// A random id for the time since the Engine was last unreachable.
    contact: Option<Uuid>,
    recovered: Option<Boot>,
}

impl Api {
    /// Asks the Engine which boot its host is in.
    pub(crate) async fn boot(&self) -> Result<Boot, EngineError> {
        let kernel = self.data_root().await?.map(|_| BOOT_ID.clone());
        let engine_start = match self.network_id("bridge").await? {
            Some(id) => id,
            None if kernel.is_some() || self.sees_data_root().await? == Some(true) => BOOT_ID.clone(),
            None => self.boots.lock().contact.get_or_insert_with(Uuid::new_v4).to_string(),
        };
        Ok(Boot { kernel, engine_start })
    }

    /// Records that the Engine did not respond. An Engine without a default bridge is then assumed to have restarted.
    pub(super) fn note_outage(&self) {
        self.boots.lock().contact = None;
    }

    /// The last boot of a remote Engine after which the worker has removed all damaged files.
    pub(crate) fn recovered_boot(&self) -> Option<Boot> {
        self.boots.lock().recovered.clone()
    }

    pub(crate) fn set_recovered_boot(&self, boot: Boot) {
        self.boots.lock().recovered = Some(boot);
    }

    /// Whether this worker sees the Engine's own data directory, as in a container on the Engine's host. Behind
    /// a forwarded socket the same path may belong to another Engine, which lacks the random id of this one's network.
    /// `None` if the worker cannot tell, for example because it may not read the directory.
    pub(super) async fn sees_data_root(&self) -> Result<Option<bool>, EngineError> {
        if let Some(known) = self.boots.lock().is_own_path {
            return Ok(Some(known));
        }
        let Some(path) = self.boots.lock().data_path.clone() else { return Ok(None) };
        let Ok(networks) = tokio::fs::read(path.join("network/files/local-kv.db")).await else { return Ok(None) };
        let is_own = self.network_id("none").await?.map(|id| String::from_utf8_lossy(&networks).contains(&id));
        self.boots.lock().is_own_path = is_own;
        Ok(is_own)
    }

    /// The id of a network. `None` if the Engine does not have it, or a socket proxy forbids the request.
    async fn network_id(&self, name: &str) -> Result<Option<String>, EngineError> {
        let options = ListNetworksOptionsBuilder::new().filters(&HashMap::from([("name", vec![name])])).build();
        let networks =
            match self.limited("list networks", QUESTION, Box::pin(self.client.list_networks(Some(options)))).await {
                Err(EngineError::Refused { status: 403 | 404, .. }) => Vec::new(),
                networks => networks?,
            };
        Ok(networks.into_iter().find(|network| network.name.as_deref() == Some(name)).and_then(|found| found.id))
    }
}
