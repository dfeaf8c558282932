//! A copy of all that a coordinator has stored, in one directory: its [`Manifest`], its database, and its [`files`].
//!
//! The database is copied first. So the files include all that it names, except for runs that were deleted in between.
//! [`restore()`] puts a copy back.

mod files;
mod restore;

use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use crate::store::postgres::PostgresStore;
use crate::store::sqlite::SqliteStore;
use longshore_protocol::process::wall_ms;
use serde::{Deserialize, Serialize};

pub use self::files::Copied;
pub use self::restore::{Credential, RestoreOptions, Restored, restore};
use crate::blobs::{self, Bucket, unless_missing};
use crate::store::postgres::PostgresAddress;
use crate::store::{Store as _, StoreError, postgres_dump};

/// The name of a coordinator's SQLite file in its directory.
pub const SQLITE_FILE: &str = "coordinator.db";

/// The name of its blob directory there.
pub const BLOB_DIR: &str = "blobs";

const MANIFEST: &str = "backup.json";
const LOCK: &str = "backup.lock";

/// The layout of a backup's directory.
const LAYOUT: u32 = 1;

/// Where a coordinator keeps its state.
#[derive(Clone, Debug)]
pub struct Place {
    /// `--state`
    pub dir: PathBuf,
    /// `--database`
    pub postgres: Option<PostgresAddress>,
    /// `--blobs`
    pub bucket: Option<Bucket>,
}

/// Why a backup or a restore did not happen.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// It was asked for something that would be wrong. Nothing was changed.
    #[error("{reason}")]
    Refused {
        /// What is wrong.
        reason: String,
        /// What to do.
        hint: &'static str,
    },
    /// The database failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A disk or the bucket failed.
    #[error("{0}")]
    Files(#[from] io::Error),
}

/// It is replaced last, in one step. So a backup that breaks off leaves the one before it.
#[derive(Debug, Serialize, Deserialize)]
struct Manifest {
    layout: u32,
    /// `None` until the first backup is complete.
    database: Option<Dump>,
    source: Source,
}

/// Whose backup it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Source {
    /// The database's id. Those of 0.1.0 have none.
    id: Option<String>,
    bucket: Option<String>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Dump {
    at_ms: u64,
    /// The version of its tables; `None` for SQLite, whose file says it.
    postgres: Option<usize>,
    /// How many files came with it.
    files: u64,
}

/// Writes a backup to a new or empty directory, or brings the one that is there up to date. The coordinator may run.
pub async fn backup(from: &Place, to: &Path) -> Result<Copied, BackupError> {
    let sqlite = from.dir.join(SQLITE_FILE);
    if from.postgres.is_none() && !sqlite.is_file() {
        return Err(refused(
            format!("{} does not exist", sqlite.display()),
            "give the coordinator's --state and --database",
        ));
    }
    let source = Source::of(from).await?;
    // With a bucket, the directory is there too, but has no owner.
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
    files::sync(to)?;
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

/// Makes sure that the directory is this database's: files in it will be deleted. Returns its lock.
fn begin(dir: &Path, state: &Path, source: &Source) -> Result<fs::File, BackupError> {
    // It has logs, sources and the keys of webhooks.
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
        return Err(refused(format!("{} has files, and is no backup", dir.display()), "name a new directory"));
    }
    let locked = lock(dir, fs::File::try_lock)?;
    if let Some(Manifest { database, source: earlier, .. }) = Manifest::read(dir)? {
        // As after a lost disk, when the coordinator has begun anew and this is the only copy.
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
    // A file: NFS locks only what is open for writing. A backup that cannot be written is not being written.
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
            refused(format!("{} is damaged, or of a newer Longshore", file.display()), "use the version that wrote it")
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
