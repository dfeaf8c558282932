//! The leader's copy of all records. A call reads no store.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::process::{wall_ms, watch};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::record::{ENDED_MS, Phase, Record, State};
use super::{SandboxError, Sandboxes};
use crate::api::ApiError;
use crate::store::documents::{Document, DocumentChanges, DocumentRange, Kind};
use crate::store::{Store, StoreError};

/// A coordinator leads 3 s after the one before was killed.
const LOAD_WAIT: Duration = Duration::from_secs(8);

const PAGE: u32 = 1000;

#[derive(Default)]
pub(super) struct Table {
    all: Mutex<BTreeMap<String, Arc<Sandbox>>>,
    /// Whether `all` is of this term.
    is_loaded: watch::Sender<bool>,
}

pub(crate) struct Sandbox {
    record: watch::Sender<Arc<Record>>,
    /// Held while its record changes, and with it what its supervisor knows.
    pub(super) turn: tokio::sync::Mutex<()>,
}

impl Sandbox {
    fn new(record: Record) -> Arc<Self> {
        Arc::new(Self { record: watch::Sender::new(Arc::new(record)), turn: tokio::sync::Mutex::default() })
    }

    pub(crate) fn record(&self) -> Arc<Record> {
        Arc::clone(&self.record.borrow())
    }

    /// Says how it has ended, if it has.
    pub(crate) fn check_exists(&self) -> Result<(), SandboxError> {
        let record = self.record();
        if record.phase(wall_ms()) == Phase::Ended { Err(SandboxError::unusable(&record)) } else { Ok(()) }
    }

    /// Likewise if it is paused.
    pub(crate) fn check_runs(&self) -> Result<(), SandboxError> {
        let record = self.record();
        if record.phase(wall_ms()) == Phase::Running { Ok(()) } else { Err(SandboxError::unusable(&record)) }
    }

    /// Waits until its record says that it has ended.
    pub(super) async fn ended(&self) {
        drop(self.record.subscribe().wait_for(|record| matches!(record.state, State::Ended(_))).await);
    }
}

impl Table {
    pub(super) async fn load(&self, store: &dyn Store) -> Result<(), StoreError> {
        let records = stored(store).await?;
        *self.all.lock() = records.into_iter().map(|record| (record.id.clone(), Sandbox::new(record))).collect();
        self.is_loaded.send_replace(true);
        Ok(())
    }

    /// The term has ended.
    pub(super) fn unload(&self) {
        self.is_loaded.send_replace(false);
        self.all.lock().clear();
    }

    pub(super) async fn loaded(&self) -> Result<(), ApiError> {
        let mut is_loaded = self.is_loaded.subscribe();
        timeout(LOAD_WAIT, async { drop(is_loaded.wait_for(|it| *it).await) }).await.map_err(|_| ApiError::NotLeading)
    }

    /// Waits until the term has ended.
    pub(super) async fn unloaded(&self) {
        drop(self.is_loaded.subscribe().wait_for(|it| !*it).await);
    }

    /// Oldest first.
    pub(super) fn all(&self) -> Vec<Arc<Sandbox>> {
        self.all.lock().values().cloned().collect()
    }

    /// Its document expires by itself.
    pub(super) fn forget(&self, id: &str) {
        self.all.lock().remove(id);
    }
}

impl Sandboxes {
    /// Whoever its tenant is. It may have ended.
    pub(crate) async fn find(&self, id: &str) -> Result<Arc<Sandbox>, SandboxError> {
        self.table.loaded().await?;
        self.table.all.lock().get(id).cloned().ok_or_else(|| SandboxError::Unknown(id.to_owned()))
    }

    /// Another tenant's does not exist.
    pub(crate) async fn find_of(&self, tenant: &str, id: &str) -> Result<Arc<Sandbox>, SandboxError> {
        Some(self.find(id).await?)
            .filter(|it| it.record().tenant == tenant)
            .ok_or_else(|| SandboxError::Unknown(id.to_owned()))
    }

    /// Of all tenants, oldest first.
    pub(crate) async fn all(&self) -> Result<Vec<Arc<Sandbox>>, SandboxError> {
        self.table.loaded().await?;
        Ok(self.table.all())
    }

    pub(super) async fn insert(&self, record: Record) -> Result<Arc<Sandbox>, SandboxError> {
        self.api.save(document(&record)).await?;
        let (id, sandbox) = (record.id.clone(), Sandbox::new(record));
        self.table.all.lock().insert(id, Arc::clone(&sandbox));
        Ok(sandbox)
    }

    /// Stores a change, and `also` in the same transaction. The caller has the sandbox's turn.
    pub(super) async fn update(
        &self,
        sandbox: &Sandbox,
        record: Record,
        mut also: DocumentChanges,
    ) -> Result<(), SandboxError> {
        also.extend(document(&record));
        self.api.save(also).await?;
        sandbox.record.send_replace(Arc::new(record));
        Ok(())
    }
}

fn document(record: &Record) -> DocumentChanges {
    let expires_at_ms = matches!(record.state, State::Ended(_)).then_some(record.until_ms + ENDED_MS);
    [((Kind::Sandbox, record.id.clone()), Some(Document::of(record, expires_at_ms)))].into()
}

/// The records in a store, oldest first.
pub(crate) async fn stored(store: &dyn Store) -> Result<Vec<Record>, StoreError> {
    read_pages(store, (Kind::Sandbox, ""), |record: &Record| record.id.clone()).await
}

/// All documents of a kind whose ids have a prefix. `rest_of_id` gives what follows that.
pub(super) async fn read_pages<T: DeserializeOwned>(
    store: &dyn Store,
    (kind, prefix): (Kind, &str),
    rest_of_id: impl Fn(&T) -> String,
) -> Result<Vec<T>, StoreError> {
    let mut all: Vec<T> = Vec::new();
    loop {
        let after = all.last().map(&rest_of_id).unwrap_or_default();
        let page: Vec<T> = store.read_all(DocumentRange { kind, prefix, after: &after, limit: PAGE }).await?;
        let is_last = page.len() < PAGE as usize;
        all.extend(page);
        if is_last {
            return Ok(all);
        }
    }
}

/// Any text as a part of a document's id.
pub(super) fn id_part(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex()[..32].to_owned()
}
