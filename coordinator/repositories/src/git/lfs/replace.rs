//! Replaces the Git LFS pointers in a checkout with the content of their objects.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use longshore_inputs::sources::Unfetched;
use longshore_protocol::process::blocking;
use tokio::time::Instant;

use super::pointer::{Failures, Pointer};
use super::server;
use super::store::Store;
use crate::git::command::{GitError, Remote};
use crate::git::files::Files;
use crate::git::listing::Size;
use crate::git::mirror::Mirror;

/// How long a commit waits for an unreachable LFS server. The wait is limited because a firewall may block the server
/// permanently, and the branch's later commits are waiting too.
const OUTAGE_MAX: Duration = Duration::from_mins(10);

#[derive(Default)]
pub(in crate::git) struct Lfs {
    /// For each remote whose downloads are currently failing, the time of the first failure. The key is the remote's
    /// name.
    outages: BTreeMap<String, Instant>,
}

impl Lfs {
    /// Replaces the Git LFS pointer files in `dir` with their content, and adds the new bytes to `size`. `files` lists
    /// the directory's files, and stays accurate even after an error.
    pub(in crate::git) async fn replace_pointers(
        &mut self,
        mirror: &Mirror,
        remote: &Remote,
        files: &mut Files,
        dir: &Path,
        scratch: &Path,
        size: &mut Size,
    ) -> Result<Unfetched, GitError> {
        let mut unfetched = Unfetched::new();
        let pointers: Vec<_> = files.written.values().filter_map(|file| file.pointer.as_deref().cloned()).collect();
        if pointers.is_empty() {
            return Ok(unfetched);
        }
        let store = Store::of(mirror);
        let bytes = pointers.iter().map(|pointer| pointer.size).fold(0, u64::saturating_add);
        let failures = match size.check_room(bytes, mirror.bytes_max) {
            Ok(()) => self.fetch(remote, &store, pointers.into_iter().collect()).await?,
            Err(error) => all_failed(pointers, &error.to_string()),
        };
        for (path, file) in &mut files.written {
            let Some(pointer) = file.pointer.clone() else { continue };
            let path = dir.join(path);
            if let Some(reason) = failures.get(&pointer) {
                unfetched.insert(path, reason.clone());
                continue;
            }
            let bytes = pointer.size;
            let store = store.clone();
            let scratch = scratch.to_owned();
            blocking(move || store.copy_over(&pointer, &path, &scratch)).await?;
            size.bytes = size.bytes - file.bytes + bytes;
            file.bytes = bytes;
            file.pointer = None;
        }
        Ok(unfetched)
    }

    async fn fetch(
        &mut self,
        remote: &Remote,
        store: &Store,
        mut wanted: BTreeSet<Pointer>,
    ) -> Result<Failures, GitError> {
        let with_extension = wanted.extract_if(.., |pointer| pointer.has_extension).collect();
        let mut failures = all_failed(with_extension, "its pointer needs an extension of Git LFS");
        let own_store = store.clone();
        let missing = blocking(move || own_store.make_room_for(&wanted)).await?;
        if missing.is_empty() {
            return Ok(failures);
        }
        let name = remote.address.name();
        match server::download(remote, &missing, store).await {
            Err(GitError::Unavailable(reason)) => {
                if self.outages.entry(name).or_insert_with(Instant::now).elapsed() < OUTAGE_MAX {
                    return Err(GitError::Unavailable(format!("Git LFS: {reason}")));
                }
                failures.extend(all_failed(missing, &reason));
            }
            answered => {
                self.outages.remove(&name);
                failures.extend(answered.unwrap_or_else(|error| all_failed(missing, &error.to_string())));
            }
        }
        Ok(failures)
    }
}

fn all_failed(pointers: Vec<Pointer>, reason: &str) -> Failures {
    pointers.into_iter().map(|pointer| (pointer, reason.to_owned())).collect()
}
