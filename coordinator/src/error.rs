//! Why a coordinator cannot start or continue.

use std::net::SocketAddr;
use std::path::PathBuf;

use longshore_storage::blobs::BlobError;
use longshore_storage::store::StoreError;

/// Why a coordinator cannot start or continue.
#[derive(Debug, thiserror::Error)]
pub enum CoordinatorError {
    /// The listen address is not loopback and no token is configured, so anybody who reaches the port could run
    /// commands on the fleet.
    #[error(
        "refusing to listen on {address} without a token: anybody who reaches it could run commands on the fleet; \
         set a bearer token, or listen on a loopback address such as 127.0.0.1"
    )]
    OpenToAnybody {
        /// The address to listen on.
        address: SocketAddr,
    },
    /// The port is taken or forbidden.
    #[error("cannot listen on {address}: {error}")]
    Listen {
        /// The address to listen on.
        address: SocketAddr,
        /// The system's error.
        error: std::io::Error,
    },
    /// The store cannot be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The blob directory cannot be used.
    #[error(transparent)]
    Blobs(#[from] BlobError),
    /// The directory for the database's blobs and logs cannot be used.
    #[error("cannot use the directory {dir}: {error}")]
    Directory {
        /// The directory.
        dir: PathBuf,
        /// The system's error.
        error: std::io::Error,
    },
    /// The directory is not the one that this database's other coordinators share, so their blobs and logs would be
    /// missing.
    #[error(
        "{dir} is not the directory that the coordinators of this database share, so blobs and sealed logs would be \
         missing after a takeover; mount the shared directory here and name it with --state (if it is lost for good, \
         run `DELETE FROM directory` in the database, and this directory takes its place)"
    )]
    OtherDirectory {
        /// The directory that was given.
        dir: PathBuf,
    },
    /// The bucket is not the one in which this database's other coordinators store blobs and logs.
    #[error(
        "the coordinators of this database keep blobs and sealed logs elsewhere than in {url}; to move them, stop all \
         coordinators, copy the files there and run `DELETE FROM directory` in the database"
    )]
    OtherBucket {
        /// The bucket that was given.
        url: String,
    },
    /// The journal cannot be replayed: a damaged file or a bug. Nothing was changed.
    #[error("{0}")]
    Journal(String),
}
