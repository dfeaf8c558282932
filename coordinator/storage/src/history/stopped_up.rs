//! Changes the store of `longshore up` while no coordinator has the store open.

use std::path::Path;
use std::{fs, io};

use crate::store::sqlite::SqliteStore;
use longshore_protocol::files::unless_missing;
use longshore_protocol::process::blocking;
use longshore_protocol::{Epoch, RunId};

use super::History;
use crate::blobs::link_all;
use crate::store::batch::Batch;
use crate::store::{Store as _, StoreError};

/// The store of a `longshore up` that is not running. The caller must hold that command's lock while this value exists.
#[derive(Debug)]
pub struct StoppedUp(History);

impl StoppedUp {
    /// Moves the blobs, pins and cache records that were private to `longshore up` before format 6 into the shared
    /// directories. If the move is interrupted, the next call repeats it.
    pub async fn open(history: &History) -> Result<Self, StoreError> {
        let old = history.up_dir().join(".old-blobs");
        if let Some(blobs) = history.blobs_of_format_4() {
            share_tables(history).await?;
            let shared = history.blobs();
            let old = old.clone();
            blocking(move || {
                link_all(&blobs, &shared)?;
                remove_dir(&old)?;
                // Rename atomically, because readers use this directory for as long as it exists.
                fs::rename(blobs, old)
            })
            .await?;
        }
        blocking(move || remove_dir(&old)).await?;
        Ok(Self(history.clone()))
    }

    /// Becomes the store's only writer. Returns `None` until the previous writer's epoch has expired, which takes three
    /// seconds after that process was killed (P21).
    pub async fn writer(&self) -> Result<Option<UpWriter>, StoreError> {
        let store = SqliteStore::open(&self.0.up_store()).await?;
        Ok(store.take_epoch("longshore gc").await?.map(|epoch| UpWriter { store, epoch }))
    }
}

/// Deletes runs from the store of a [`StoppedUp`].
#[derive(Debug)]
pub struct UpWriter {
    store: SqliteStore,
    epoch: Epoch,
}

impl UpWriter {
    /// Deletes a run from the store. Returns `false` if the run has not finished.
    pub async fn delete(&self, run: RunId) -> Result<bool, StoreError> {
        let batch = Batch { deleted: vec![run], ..Batch::default() };
        while let Some((_, true)) = self.store.summary(run).await? {
            self.store.save(self.epoch, &batch).await?;
        }
        Ok(self.store.summary(run).await?.is_none())
    }

    /// Closes the store, so that the next writer can start at once.
    pub async fn close(self) {
        if let Err(error) = self.store.release_epoch(self.epoch).await {
            tracing::warn!(%error, "cannot release the leader's lease (epoch); it will expire by itself");
        }
        self.store.close().await;
    }
}

async fn share_tables(history: &History) -> Result<(), StoreError> {
    if !history.up_store().exists() {
        return Ok(());
    }
    let store = SqliteStore::open_to_read(&history.up_store())?;
    let read = tokio::try_join!(store.pinned(), store.all_cache_records());
    store.close().await;
    let (pins, records) = read?;
    let history = history.clone();
    let write = move || {
        pins.into_iter().try_for_each(|run| history.pin(run, true))?;
        let mut new = records.iter().filter(|record| !history.record_file(&record.key).exists());
        new.try_for_each(|record| history.write_record(record))
    };
    Ok(blocking(write).await?)
}

fn remove_dir(dir: &Path) -> io::Result<()> {
    unless_missing(fs::remove_dir_all(dir)).map(drop)
}
