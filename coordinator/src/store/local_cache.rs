//! The cache of `longshore run`. Each run there has a store of its own, so records are files that all runs share.

use std::path::PathBuf;
use std::{fs, io};

use longshore_core::journal::{CacheKey, CacheRecord};
use longshore_protocol::RunId;

use super::to_json;

/// Cache records as files, `KEY.json`, and the stores of the runs that have their logs. Its methods block on the disk.
#[derive(Clone, Debug)]
pub struct LocalCache {
    /// The directory of the records. It is created when the first one is written.
    pub records: PathBuf,
    /// The directory of the stores.
    pub stores: PathBuf,
}

impl LocalCache {
    /// The store of one run.
    pub fn store(&self, run: RunId) -> PathBuf {
        self.stores.join(format!("{run}.db"))
    }

    pub(crate) fn read(&self, key: &CacheKey) -> Option<CacheRecord> {
        self.usable(self.file(key))
    }

    /// Readers see the old record or the new one. Nothing is synced: a record that a crash damages is a miss.
    pub(crate) fn write(&self, record: &CacheRecord) -> io::Result<()> {
        fs::create_dir_all(&self.records)?;
        let draft = self.records.join(format!(".{}", uuid::Uuid::new_v4()));
        fs::write(&draft, to_json(record))?;
        fs::rename(draft, self.file(&record.key))
    }

    /// Removes the records that are damaged, or whose runs were deleted.
    pub fn remove_unusable(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.records).into_iter().flatten() {
            let file = entry?.path();
            if file.extension().is_some_and(|extension| extension == "json") && self.usable(file.clone()).is_none() {
                fs::remove_file(file)?;
            }
        }
        Ok(())
    }

    fn file(&self, key: &CacheKey) -> PathBuf {
        self.records.join(format!("{key}.json"))
    }

    fn usable(&self, file: PathBuf) -> Option<CacheRecord> {
        let record: CacheRecord = serde_json::from_slice(&fs::read(file).ok()?).ok()?;
        self.store(record.log.run).is_file().then_some(record)
    }
}
