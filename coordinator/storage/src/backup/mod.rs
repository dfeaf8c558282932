//! A copy of all that a coordinator has stored, in one directory: its [`Manifest`], its database, and its [`files`].
//!
//! The database is copied first. So the files include everything that the database refers to, except for runs that were
//! deleted in between. [`restore()`] restores a backup.

mod files;
mod restore;

use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use crate::store::postgres::PostgresStore;
use crate::store::sqlite::SqliteStore;
use futures_util::future::BoxFuture;
use longshore_protocol::files::unless_missing;
use longshore_protocol::process::wall_ms;
use serde::{Deserialize, Serialize};

pub use self::files::Copied;
pub use self::restore::{Credential, RestoreOptions, Restored, restore};
use crate::blobs::{self, Bucket};
use crate::store::postgres::PostgresAddress;
use crate::store::{Store as _, StoreError, postgres_dump};

/// The name of a coordinator's SQLite file in its directory.
pub const SQLITE_FILE: &str = "coordinator.db";

/// The name of the blob directory inside a coordinator's state directory.
pub const BLOB_DIR: &str = "blobs";

const MANIFEST: &str = "backup.json";
const LOCK: &str = "backup.lock";

/// The version of the backup directory's layout.
const LAYOUT: u32 = 1;

/// Where a coordinator keeps its state.
#[derive(Clone, Debug)]
pub struct Place {
    /// The state directory (`--state`).
    pub dir: PathBuf,
    /// The Postgres database (`--database`), if SQLite is not used.
    pub postgres: Option<PostgresAddress>,
    /// The S3 bucket (`--blobs`), if blobs are not in the state directory.
    pub bucket: Option<Bucket>,
}

/// Why a backup or a restore did not happen.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The request was refused as unsafe or invalid. Nothing was changed.
    #[error("{reason}")]
    Refused {
        /// What is wrong.
        reason: String,
        /// What the operator can do about the refusal.
        hint: &'static str,
    },
    /// The database failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A disk or the bucket failed.
    #[error("{0}")]
    Files(#[from] io::Error),
}

/// Describes a backup. The manifest is replaced last, atomically, so an interrupted backup leaves the previous one
/// valid.
#[derive(Debug, Serialize, Deserialize)]
struct Manifest {
    layout: u32,
    /// `None` until the first backup is complete.
    database: Option<Dump>,
    source: Source,
}

/// Identifies the database from which a backup was made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Source {
    /// The database's id. Databases of version 0.1.0 have none.
    id: Option<String>,
    bucket: Option<String>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Dump {
    at_ms: u64,
    /// The version of the Postgres schema. `None` for SQLite, whose file records its own version.
    postgres: Option<usize>,
    /// How many files were backed up together with this dump.
    files: u64,
}

/// Writes a backup to a new or empty directory, or updates the backup that is there. The coordinator may keep running.
pub fn backup<'a>(from: &'a Place, to: &'a Path) -> BoxFuture<'a, Result<Copied, BackupError>> {
    Box::pin(write_backup(from, to))
}

async fn write_backup(from: &Place, to: &Path) -> Result<Copied, BackupError> {
    let sqlite = from.dir.join(SQLITE_FILE);
    if from.postgres.is_none() && !sqlite.is_file() {
        return Err(refused(
            format!("{} does not exist", sqlite.display()),
            "give the coordinator's --state and --database",
        ));
    }
    let source = Source::of(from).await?;
    // Check that the blobs really are in this directory. A coordinator with a bucket also has a blob directory, but
    // without the file `owner`, which names the database.
    let blobs = from.dir.join(BLOB_DIR);
    if from.bucket.is_none() && !(if source.id.is_some() { blobs.join(blobs::OWNER) } else { blobs }).exists() {
        return Err(refused(
            format!("{} has no blobs", from.dir.display()),
            "give the coordinator's --state and --blobs",
        ));
    }
    let _only_one = begin(to, &from.dir, &source)?;
    let mut dump = Dump { at_ms: wall_ms(), postgres: None, files: 0 };
    let dir = dump.dir(to);
    fs::create_dir(&dir).map_err(at(&dir))?;
    if let Some(address) = &from.postgres {
        dump.postgres = Some(postgres_dump::dump(address, &dir).await?);
    } else {
        let store = SqliteStore::open_to_read(&sqlite)?;
        store.dump(&dir.join(SQLITE_FILE)).await?;
        store.close().await;
    }
    let (copied, names) = files::save(from, &to.join(BLOB_DIR)).await?;
    crate::flush::file_system(to)?;
    dump.files = copied.files;
    Manifest { layout: LAYOUT, database: Some(dump), source }.write(to)?;
    files::remove_others(&to.join(BLOB_DIR), &names)?;
    for entry in fs::read_dir(to)? {
        let old = entry?.path();
        if old != dir && old.file_name().is_some_and(|name| name.to_string_lossy().starts_with(Dump::PREFIX)) {
            fs::remove_dir_all(&old).map_err(at(&old))?;
        }
    }
    Ok(copied)
}

/// Checks that the backup directory belongs to this database, because files in it will be deleted. Returns the
/// directory's lock.
fn begin(dir: &Path, state: &Path, source: &Source) -> Result<fs::File, BackupError> {
    // The directory is private because it contains logs, sources and webhook keys.
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(at(dir))?;
    if state.join(BLOB_DIR).canonicalize().is_ok_and(|blobs| dir.canonicalize().is_ok_and(|dir| dir.starts_with(blobs)))
    {
        return Err(refused(
            format!("{} is among the files to copy", dir.display()),
            "name a directory on another disk",
        ));
    }
    let is_foreign = |entry: fs::DirEntry| ![LOCK, "lost+found"].iter().any(|name| entry.file_name() == *name);
    if !dir.join(MANIFEST).exists() && fs::read_dir(dir)?.flatten().any(is_foreign) {
        return Err(refused(format!("{} has files, and is not a backup", dir.display()), "name a new directory"));
    }
    let locked = lock(dir, fs::File::try_lock)?;
    if let Some(Manifest { database, source: earlier, .. }) = Manifest::read(dir)? {
        // Refuse to overwrite the backup of another database. This happens after a lost disk: the coordinator has a new
        // database, and this backup is the only copy of the old one.
        if database.is_some() && earlier.id.is_some() && earlier != *source {
            let reason = format!("{} has the backup of another database or bucket", dir.display());
            return Err(refused(reason, "restore it, or name a new directory"));
        }
        return Ok(locked);
    }
    Manifest { layout: LAYOUT, database: None, source: source.clone() }.write(dir)?;
    Ok(locked)
}

fn lock(dir: &Path, how: fn(&fs::File) -> Result<(), fs::TryLockError>) -> Result<fs::File, BackupError> {
    let unusable = |error| refused(at(dir)(error), "name the directory of `longshore backup`");
    // Lock a file, not the directory, because NFS only locks what is open for writing. If the lock file cannot be
    // opened, lock the directory instead. That is enough for a read-only backup, which cannot change.
    let file = fs::File::options().read(true).append(true).create(true).open(dir.join(LOCK));
    let file = file.or_else(|_| fs::File::open(dir)).map_err(unusable)?;
    match how(&file) {
        Ok(()) => Ok(file),
        Err(fs::TryLockError::Error(error)) => Err(unusable(error)),
        Err(fs::TryLockError::WouldBlock) => {
            Err(refused(format!("another backup or restore uses {}", dir.display()), "wait until it has ended"))
        }
    }
}

impl Source {
    async fn of(place: &Place) -> Result<Self, StoreError> {
        let id = match &place.postgres {
            Some(address) => PostgresStore::as_it_is(address).id_if_any().await,
            None => SqliteStore::open_to_read(&place.dir.join(SQLITE_FILE))?.id_if_any().await,
        };
        Ok(Self { id: id?, bucket: place.bucket.as_ref().map(|bucket| bucket.url().to_owned()) })
    }
}

impl Manifest {
    fn read(dir: &Path) -> Result<Option<Self>, BackupError> {
        let file = dir.join(MANIFEST);
        let Some(json) = unless_missing(fs::read(&file)).map_err(at(&file))? else { return Ok(None) };
        let known = serde_json::from_slice(&json).ok().filter(|manifest: &Self| manifest.layout == LAYOUT);
        let unknown = || {
            refused(
                format!("{} is damaged, or was written by a newer Longshore", file.display()),
                "use the version that wrote it",
            )
        };
        known.map(Some).ok_or_else(unknown)
    }

    fn write(&self, dir: &Path) -> io::Result<()> {
        let mut file = tempfile::NamedTempFile::new_in(dir).map_err(at(dir))?;
        file.write_all(&serde_json::to_vec(self)?)?;
        file.as_file().sync_all()?;
        file.persist(dir.join(MANIFEST))?;
        fs::File::open(dir)?.sync_all()
    }
}

impl Dump {
    const PREFIX: &str = "database-";

    fn dir(self, backup: &Path) -> PathBuf {
        backup.join(format!("{}{}", Self::PREFIX, self.at_ms))
    }
}

fn refused(reason: impl fmt::Display, hint: &'static str) -> BackupError {
    BackupError::Refused { reason: reason.to_string(), hint }
}

/// Names the file in an error.
fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
