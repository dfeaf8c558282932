//! Tracks the sandboxes that are running on this worker (P34), and whether the worker needs a connection to the
//! coordinator for their API calls.

use std::collections::BTreeMap;
use std::sync::Arc;

use longshore_engine::{Calls, ContainerName};
use longshore_protocol::link::Reach;
use longshore_protocol::process::watch;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::disk::records::AttemptKey;
use crate::egress::Server;

#[derive(Default)]
pub(crate) struct Sandboxes {
    /// The sandboxes, by attempt. An entry is `None` until its sandbox is ready for calls.
    all: Mutex<BTreeMap<AttemptKey, Option<Arc<Served>>>>,
    changed: watch::Sender<()>,
    /// Cancelled when the first sandbox arrives. A worker that never has a sandbox does not open the connection that
    /// carries sandbox calls from the coordinator.
    pub(crate) wanted: CancellationToken,
}

/// A running sandbox, or one of its services, that is ready for API calls.
pub(crate) struct Served {
    pub(crate) container: ContainerName,
    pub(crate) calls: tokio::sync::Mutex<Calls>,
    /// The network access that the coordinator last granted to the sandbox. `None` if the coordinator has sent no rules
    /// since the worker started.
    pub(crate) reach: watch::Sender<Option<Reach>>,
    /// Whether the container has no [`Server`] yet, and may get one. This is locked while one is opened.
    pub(crate) lacks_network: tokio::sync::Mutex<bool>,
    /// The server of a sandbox that started without a network. Its task takes it at the next change of `reach`.
    pub(crate) later_server: Mutex<Option<Box<Server>>>,
    /// Cancelled when the sandbox no longer accepts calls.
    pub(crate) ended: CancellationToken,
    pub(crate) services: BTreeMap<String, Arc<Served>>,
}

impl Served {
    pub(crate) fn with_services(&self) -> Vec<&Self> {
        std::iter::once(self).chain(self.services.values().map(Arc::as_ref)).collect()
    }
}

impl Sandboxes {
    /// Registers a sandbox that is starting. Calls to it wait until it is ready or [removed](Self::remove).
    pub(crate) fn expect(&self, key: AttemptKey) {
        self.all.lock().insert(key, None);
        self.wanted.cancel();
    }

    pub(crate) fn serve(&self, key: AttemptKey, served: Arc<Served>) {
        self.all.lock().entry(key).and_modify(|entry| *entry = Some(served));
        self.changed.send_replace(());
    }

    /// Finds a sandbox, and waits for it if it is expected but not ready yet. Returns `None` if it is not on this
    /// worker.
    pub(crate) async fn find(&self, key: AttemptKey) -> Option<Arc<Served>> {
        let mut changed = self.changed.subscribe();
        loop {
            let found = self.all.lock().get(&key)?.clone();
            if found.is_some() {
                return found;
            }
            changed.changed().await.ok()?;
        }
    }

    /// How many sandboxes are running, and have therefore released their slots.
    pub(crate) fn running(&self) -> usize {
        self.all.lock().values().flatten().count()
    }

    /// Unregisters a sandbox that has ended, or that keeps running while the worker restarts.
    pub(crate) fn remove(&self, key: AttemptKey) {
        self.all.lock().remove(&key).flatten().inspect(|served| served.ended.cancel());
        self.changed.send_replace(());
    }
}
