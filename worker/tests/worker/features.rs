//! Helpers for the tests of outputs, secrets, services and caches.

use std::collections::BTreeMap;
use std::io::read_to_string;

use longshore_protocol::event::Finished;
use longshore_protocol::features::OutputFiles;
use longshore_protocol::job::Job;
use longshore_protocol::{BlobHash, Outcome};

use crate::fleet::Fleet;

/// The job with these features, written as in `docs/internals/messages.md`.
pub(crate) fn with(mut job: Job, features: serde_json::Value) -> Job {
    job.spec.features = serde_json::from_value(features).unwrap();
    job
}

pub(crate) fn assert_error(finished: &Finished, part: &str) {
    let outcome = &finished.result.outcome;
    assert!(matches!(outcome, Outcome::Error { reason } if reason.contains(part)), "no `{part}` in: {outcome}");
}

pub(crate) fn files_of(finished: &Finished) -> &OutputFiles {
    let files = finished.result.outputs.as_ref().and_then(|outputs| outputs.files.as_ref());
    files.unwrap_or_else(|| panic!("no files: {finished:?}"))
}

/// The files of a tar, as text.
pub(crate) fn unpack(tar: &[u8]) -> BTreeMap<String, String> {
    let mut archive = tar::Archive::new(tar);
    let files = archive.entries().unwrap().map(Result::unwrap).filter(|entry| entry.header().entry_type().is_file());
    files.map(|entry| (entry.path().unwrap().display().to_string(), read_to_string(entry).unwrap())).collect()
}

impl Fleet {
    /// An attempt's output files, read from the blob directory.
    pub(crate) fn handed_out(&self, finished: &Finished) -> BTreeMap<String, String> {
        let OutputFiles { blob, bytes, files } = files_of(finished);
        let tar = std::fs::read(self.blobs().join(&blob.as_str()[..2]).join(blob.as_str())).unwrap();
        let unpacked = unpack(&tar);
        assert_eq!((&BlobHash::of(&tar), tar.len() as u64, unpacked.len() as u64), (blob, *bytes, *files));
        unpacked
    }
}

pub(crate) fn texts(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
}
