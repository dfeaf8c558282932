//! The rules of this crate, tested without any service.
//!
//! | folder | what it tests | against |
//! |---|---|---|
//! | `git` | mirrors and checkouts | repositories in a temporary directory |
//! | `forges` | the clients for Gitea and GitHub | the fake Git host |
//! | `service` | connecting, deliveries, events and sign-in | the fake Git host and a fleet in memory |

#![allow(clippy::unwrap_used, reason = "in a test a panic is the message")]

/// Asserts that a result is an error that fits a pattern, and whose message contains some words.
macro_rules! assert_fails {
    ($result:expr, $pattern:pat, $words:expr) => {
        match $result {
            Err(error @ $pattern) => assert!(error.to_string().contains($words), "`{error}` lacks `{}`", $words),
            Err(error) => panic!("{error:?} is not {}", stringify!($pattern)),
            Ok(_) => panic!("no error, but {} with `{}` was expected", stringify!($pattern), $words),
        }
    };
}

mod forges;
mod git;
mod service;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use longshore_coordinator_repositories::Repositories;
use longshore_documents::secrets::{SecretSource, SecretsKey};
use longshore_service::Service;
use longshore_storage::blobs::Blobs;
use longshore_storage::logs::chunks::ChunkFiles;
use longshore_storage::store::sqlite::SqliteStore;

/// The service of a coordinator that only reads a database.
fn reading(database: &Path) -> Repositories {
    let store = Arc::new(SqliteStore::open_to_read(database).unwrap());
    let service = Service::new(store, Blobs::without_uploads(database), ChunkFiles::in_blobs(database));
    Repositories::new(Arc::new(service.with_secrets(Arc::new(SecretSource::Stored(secrets_key())))), None)
}

fn secrets_key() -> SecretsKey {
    SecretsKey::new(&[b'k'; 32]).unwrap()
}

/// Moves tokio's clock ahead. The clock keeps running afterwards, because a paused one would time real requests out.
async fn skip_time(duration: Duration) {
    tokio::time::pause();
    tokio::time::advance(duration).await;
    tokio::time::resume();
}
