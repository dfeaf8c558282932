//! Checks that all coordinators of one database share the same directory for blobs and finished logs. With separate
//! directories, those files would be missing after a failover.

use std::io::ErrorKind;
use std::path::Path;

use longshore_protocol::process::random;
use longshore_storage::blobs::{Bucket, SHARED_BY};
use longshore_storage::store::postgres::PostgresStore;
use tokio::fs::OpenOptions;
use tokio::io::AsyncWriteExt;
use uuid::Uuid;

use crate::error::CoordinatorError;

/// Rejects a directory or bucket other than the one that the database's first coordinator used.
pub(crate) async fn check(store: &PostgresStore, dir: &Path, bucket: Option<&Bucket>) -> Result<(), CoordinatorError> {
    if let Some(url) = bucket.map(Bucket::url) {
        let is_shared = store.shared_marker(url).await? == url;
        return if is_shared { Ok(()) } else { Err(CoordinatorError::OtherBucket { url: url.to_owned() }) };
    }
    let marker = marker(dir).await.map_err(|error| CoordinatorError::Directory { dir: dir.to_owned(), error })?;
    if store.shared_marker(&marker).await? == marker {
        return Ok(());
    }
    Err(CoordinatorError::OtherDirectory { dir: dir.to_owned() })
}

/// Reads the directory's marker file, and creates it if it is missing. The file contains a random id, which the
/// database also stores in order to recognise the directory.
async fn marker(dir: &Path) -> std::io::Result<String> {
    tokio::fs::create_dir_all(dir).await?;
    let file = dir.join(SHARED_BY);
    match tokio::fs::read_to_string(&file).await {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        found => return found,
    }
    // Write the marker file under a temporary name, and then hard-link it into place. A crash then cannot leave a
    // half-written marker, and if two processes race, only one creates the marker.
    let new = Uuid::from_u64_pair(random(), random()).to_string();
    let draft = dir.join(format!("{SHARED_BY}.{new}"));
    let mut open = OpenOptions::new().write(true).create_new(true).open(&draft).await?;
    open.write_all(new.as_bytes()).await?;
    open.sync_all().await?;
    let linked = tokio::fs::hard_link(&draft, &file).await;
    tokio::fs::remove_file(&draft).await?;
    match linked {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => tokio::fs::read_to_string(&file).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn processes_that_share_a_directory_read_the_same_marker() {
        let dir = tempfile::tempdir().unwrap();
        let (one, other) = tokio::join!(marker(dir.path()), marker(dir.path()));
        let one = one.unwrap();
        assert_eq!(one, other.unwrap());
        assert_eq!(one, marker(dir.path()).await.unwrap());
        assert_ne!(one, marker(&dir.path().join("another")).await.unwrap());
    }
}
