//! Reaches the store of layers, which is a volume that all workers of an Engine share
//! (`docs/internals/decisions/roots.md`). A process with root's rights opens it, and any other asks the *mounter*, a
//! [helper](super::helper) that also gives containers their [roots](super::roots).

use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use futures_util::TryFutureExt as _;
use longshore_engine::EngineError;
use longshore_protocol::process::blocking;
use longshore_supervisor::overlay::{IdleConnections, LayerStore, check_rights, helper};
use parking_lot::Mutex;
use rustix::fs::{Access as Right, access};
use tokio::sync::OnceCell;

use super::errors::broken;
use super::files::Files;
use super::helper::{BASES, Helper, Role, STORE_VOLUME};
use super::supervisors::Supervisors;
use crate::api::{QUESTION, errors};

#[derive(Default)]
pub(super) struct Mounter {
    pub(super) helper: Helper,
    /// Where its program and its socket are. Without these, it cannot start.
    pub(super) files: OnceLock<Arc<Files>>,
    /// Whether it outlives the worker's end, until [`Supervisors::close_store`].
    is_kept: AtomicBool,
    access: Mutex<(Access, IdleConnections)>,
    /// Whether the store had layers when the mounter first failed to start.
    had_layers: OnceCell<bool>,
}

#[derive(Clone, Default)]
enum Access {
    #[default]
    Unknown,
    /// This process can work in the volume's directory.
    Own(PathBuf),
    ByMounter,
}

impl Supervisors {
    /// Lets the mounter start without a worker, and keeps it until [`close_store`](Self::close_store).
    pub(crate) fn open_store(&self, dir: &Path) {
        self.mounter.files.get_or_init(|| Arc::new(Files::of_helpers(dir)));
        self.mounter.is_kept.store(true, Ordering::Relaxed);
    }

    pub(crate) async fn close_store(&self) {
        self.mounter.is_kept.store(false, Ordering::Relaxed);
        self.end_mounter().await;
    }

    pub(super) async fn end_mounter(&self) {
        if let Some(files) = self.mounter.files.get().filter(|_| !self.mounter.is_kept.load(Ordering::Relaxed)) {
            self.mounter.helper.end(&self.api, files).await;
        }
    }

    /// Starts the mounter unless it is running, which creates the store if there is none.
    pub(crate) async fn start_mounter(&self) -> Result<(), EngineError> {
        if self.mounter.helper.is_running() {
            return Ok(());
        }
        self.claim_mounter(helper::claim_store).await.map(drop)
    }

    pub(super) async fn claim_mounter<T>(&self, open: fn(UnixStream) -> io::Result<T>) -> Result<T, EngineError> {
        let files = self.mounter.files.get().ok_or_else(|| broken("the mounter", "containers have no supervisor"))?;
        Box::pin(self.mounter.helper.claim(&self.api, files, Role::Mounter, open)).await
    }

    /// Whether this process has found a store, so that asking it makes no call to the Engine.
    pub(crate) fn knows_store(&self) -> bool {
        matches!(self.mounter.access.lock().0, Access::Own(_)) || self.mounter.helper.is_running()
    }

    /// Makes one call to the store, which must exist.
    pub(crate) async fn in_store<T: Send + 'static>(
        &self,
        call: impl FnOnce(LayerStore) -> io::Result<T> + Send + 'static,
    ) -> Result<T, EngineError> {
        self.in_any_store(call).await?.ok_or_else(|| broken("the mounter", "the store of layers is out of reach"))
    }

    /// Like [`in_store`](Self::in_store), but returns `None` if this worker has no store.
    pub(crate) async fn in_any_store<T: Send + 'static>(
        &self,
        call: impl FnOnce(LayerStore) -> io::Result<T> + Send + 'static,
    ) -> Result<Option<T>, EngineError> {
        let Some(store) = Box::pin(self.store()).await? else { return Ok(None) };
        blocking(move || call(store)).await.map(Some).map_err(|error| failed(&error))
    }

    /// Like [`in_store`](Self::in_store), for a call that only the mounter can answer.
    pub(crate) async fn in_mounter<T: Send + 'static>(
        &self,
        call: impl FnOnce(LayerStore) -> io::Result<T> + Send + 'static,
    ) -> Result<T, EngineError> {
        let store = self.claim_mounter(helper::claim_store).await?;
        blocking(move || call(store)).await.map_err(|error| failed(&error))
    }

    /// The directory of the store's volume on the Engine's host, if there is such a volume.
    pub(crate) async fn store_directory(&self) -> Result<Option<PathBuf>, EngineError> {
        match self.api.limited("inspect volume", QUESTION, self.api.client().inspect_volume(STORE_VOLUME)).await {
            Err(EngineError::Refused { status: 404, .. }) => Ok(None),
            volume => Ok(Some(volume?.mountpoint.into())),
        }
    }

    async fn store(&self) -> Result<Option<LayerStore>, EngineError> {
        let known = self.mounter.access.lock().clone();
        let (access, idle) = match &known.0 {
            Access::Own(directory) if directory.exists() => known,
            // The mounter's container keeps the volume from being removed.
            Access::ByMounter if self.mounter.helper.is_running() => known,
            _ => (self.find_access().await?, IdleConnections::default()),
        };
        *self.mounter.access.lock() = (access.clone(), idle.clone());
        let store = match (idle.take(), access) {
            (Some(store), _) => return Ok(Some(store)),
            (None, Access::Own(directory)) => Some(LayerStore::own(directory).map_err(|error| failed(&error))?),
            (None, Access::ByMounter) if self.mounter.files.get().is_some() => self.store_by_mounter().await?,
            (None, Access::ByMounter | Access::Unknown) => None,
        };
        Ok(store.map(|store| idle.adopt(store)))
    }

    /// Where no mounter can run, the store is empty, and steps must still run. But a store with layers must not look
    /// empty after a passing fault, because the coordinator would give up its snapshots.
    async fn store_by_mounter(&self) -> Result<Option<LayerStore>, EngineError> {
        let status = match self.claim_mounter(helper::claim_store).await {
            Err(EngineError::Refused { status, .. }) if !self.mounter.helper.has_worked() => status,
            claimed => return claimed.map(Some),
        };
        let has_layers = || self.api.list_images(BASES).map_ok(|bases| !bases.is_empty());
        if status < 500 || self.is_hopeless() || !*self.mounter.had_layers.get_or_try_init(has_layers).await? {
            return Ok(None);
        }
        tracing::warn!("no snapshot can be used until the mounter starts, or they are deleted with {STORE_VOLUME}");
        self.mounter.helper.expect_to_work().await;
        self.claim_mounter(helper::claim_store).await.map(Some)
    }

    async fn find_access(&self) -> Result<Access, EngineError> {
        if !self.api.is_local() {
            return Ok(Access::Unknown);
        }
        let directory = match self.store_directory().await {
            // A proxy in front of the Engine's socket may forbid volumes.
            Ok(None) | Err(EngineError::Refused { status: 403, .. }) => return Ok(Access::Unknown),
            directory => directory?.unwrap_or_default(),
        };
        let is_allowed = self.duty().is_none_or(|duty| !duty.only_by_mounter) && check_rights().is_ok();
        let is_own = is_allowed && self.api.data_root().await?.is_some() && access(&directory, Right::WRITE_OK).is_ok();
        Ok(if is_own { Access::Own(directory) } else { Access::ByMounter })
    }
}

pub(super) fn failed(error: &io::Error) -> EngineError {
    errors::refused("layers", 500, error.to_string())
}
