//! Replaces a coordinator's state with a backup, and reports what was restored.

use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::store::postgres::PostgresStore;
use crate::store::sqlite::SqliteStore;
use futures_util::future::LocalBoxFuture;
use longshore_core::view::RunSummary;
use longshore_protocol::files::unless_missing;
use longshore_protocol::process::wall_ms;
use serde::Serialize;
use serde_json::Value;
use walkdir::WalkDir;

use super::files::{self, Copied};
use super::{BLOB_DIR, BackupError, Manifest, Place, SQLITE_FILE, at, lock, refused};
use crate::blobs::walk_failure;
use crate::store::contents::{Adjustment, Contents, Credentials};
use crate::store::documents::Kind;
use crate::store::{Store, postgres_dump};

/// How much a restore raises the leader epoch. It must be raised because workers ignore a leader whose epoch is lower
/// than one they have seen (P21). The restore adds a further 1 for each second since the backup, so that restoring the
/// same backup again gives a higher epoch.
const EPOCHS_SKIPPED: u64 = 1000;

/// The risky actions that the operator allows a restore to take.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoreOptions {
    /// Allows replacing a database that has runs, or cannot be read.
    pub replace: bool,
    /// Restores the backup's credentials, although the replaced database has newer ones.
    pub old_credentials: bool,
}

/// What a restore did.
#[derive(Clone, Debug, Serialize)]
pub struct Restored {
    /// When the backup was made, in milliseconds since the Unix epoch.
    pub backup_at_ms: u64,
    /// How many runs were restored.
    pub runs: u64,
    /// The runs that were open at the time of the backup. Steps that have ended since then will run again.
    pub open_runs: Vec<RunSummary>,
    /// The blobs and log chunks that were restored.
    #[serde(flatten)]
    pub copied: Copied,
    /// How many files of the backup are damaged or missing. These files were not restored.
    pub lost_files: u64,
    /// Whether the credentials are still those of the replaced database.
    pub kept_credentials: bool,
    /// Credentials that are valid again, although they may have been revoked or changed since the backup.
    pub revived: Vec<Credential>,
    /// Credentials that are in the backup but were not restored, because they have been revoked or changed since.
    pub not_revived: Vec<Credential>,
    /// Where the replaced SQLite file is now.
    pub replaced: Option<PathBuf>,
}

/// A token, secret, webhook or repository, without its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Credential {
    /// `token`, `secret`, `webhook`, `repository` or `sign_in_app`.
    pub kind: String,
    /// The identifier with which the operator can remove the credential: the name of a secret, and otherwise the id.
    pub id: String,
    /// The description of a token, or the name of a repository or a Git host.
    pub name: Option<String>,
    /// The tenant that owns the credential.
    pub tenant: Option<String>,
}

/// Restores a backup. All coordinators must be stopped first. Files are restored first, so an interrupted restore
/// leaves the database unchanged.
pub fn restore<'a>(
    from: &'a Path,
    to: &'a Place,
    options: RestoreOptions,
) -> LocalBoxFuture<'a, Result<Restored, BackupError>> {
    Box::pin(restore_backup(from, to, options))
}

async fn restore_backup(from: &Path, to: &Place, options: RestoreOptions) -> Result<Restored, BackupError> {
    let no_backup =
        || refused(format!("{} has no complete backup", from.display()), "name the directory of `longshore backup`");
    Manifest::read(from)?.ok_or_else(no_backup)?;
    let _unchanged = lock(from, fs::File::try_lock_shared)?;
    let dump = Manifest::read(from)?.and_then(|manifest| manifest.database).ok_or_else(no_backup)?;
    match (dump.postgres, &to.postgres) {
        (Some(_), None) => return Err(refused("this is a backup of Postgres", "give --database")),
        (None, Some(_)) => {
            return Err(refused("this is a backup of SQLite", "leave out --database and LONGSHORE_DATABASE"));
        }
        _ => {}
    }
    let current = current(to, options).await?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&to.dir).map_err(at(&to.dir))?;
    let copied = files::restore(&from.join(BLOB_DIR), to).await?;
    crate::flush::file_system(&to.dir)?;

    // Use the current credentials only if the current database is the one that was backed up. A coordinator that was
    // started on an empty directory has a new database, without the old tokens.
    let newer = |backup: &Contents| current.as_ref().filter(|current| current.id == backup.id);
    let decide = |backup: &Contents| {
        let skipped = backup.epoch + EPOCHS_SKIPPED + wall_ms().saturating_sub(dump.at_ms) / 1000;
        let credentials = match newer(backup) {
            Some(newer) if !options.old_credentials => newer.credentials.clone(),
            _ => without_sessions(&backup.credentials),
        };
        Adjustment { epoch: skipped.max(current.as_ref().map_or(0, |current| current.epoch + 1)), credentials }
    };
    let (backup, replaced) = match to.postgres.as_ref().zip(dump.postgres) {
        Some((address, version)) => (postgres_dump::restore(address, &dump.dir(from), version, decide).await?, None),
        None => restore_sqlite(&dump.dir(from), &to.dir, decide).await?,
    };
    give_to_owner(&to.dir)?;

    let differing = differing(&backup.credentials, newer(&backup).map(|newer| &newer.credentials));
    let kept_credentials = newer(&backup).is_some() && !options.old_credentials;
    let (revived, not_revived) = if kept_credentials { (Vec::new(), differing) } else { (differing, Vec::new()) };
    let Contents { runs, open: open_runs, .. } = backup;
    let lost_files = dump.files.saturating_sub(copied.files);
    Ok(Restored {
        backup_at_ms: dump.at_ms,
        runs,
        open_runs,
        copied,
        lost_files,
        kept_credentials,
        revived,
        not_revived,
        replaced,
    })
}

/// The database that is about to be replaced. `None` if there is none, or it cannot be read.
async fn current(place: &Place, options: RestoreOptions) -> Result<Option<Contents>, BackupError> {
    let (contents, store): (_, Box<dyn Store>) = match &place.postgres {
        Some(address) if postgres_dump::version(&mut address.connect().await?).await?.is_none() => return Ok(None),
        Some(address) => {
            let store = PostgresStore::as_it_is(address);
            (store.contents().await, Box::new(store))
        }
        None if !place.dir.join(SQLITE_FILE).exists() => return Ok(None),
        None => {
            let store = SqliteStore::open_to_read(&place.dir.join(SQLITE_FILE))?;
            (store.contents().await, Box::new(store))
        }
    };
    let leader = store.leader().await;
    store.close().await;
    if let Ok(Some(leader)) = leader {
        return Err(refused(
            format!("a coordinator uses this database: {leader}"),
            "stop all workers and coordinators first",
        ));
    }
    let reason = match &contents {
        Ok(contents) if contents.runs == 0 => None,
        Ok(_) => Some("the database has runs, and those that came after the backup would be lost".to_owned()),
        Err(error) => Some(format!("a database is there, and cannot be read: {error}")),
    };
    match reason {
        Some(reason) if !options.replace => Err(refused(reason, "add --replace")),
        _ => Ok(contents.ok()),
    }
}

/// Restores the SQLite file. Also returns the path to which the previous file was moved.
async fn restore_sqlite(
    dump: &Path,
    dir: &Path,
    decide: impl FnOnce(&Contents) -> Adjustment,
) -> Result<(Contents, Option<PathBuf>), BackupError> {
    let work = tempfile::tempdir_in(dir).map_err(at(dir))?;
    let new = work.path().join(SQLITE_FILE);
    fs::copy(dump.join(SQLITE_FILE), &new).map_err(at(dump))?;
    let contents = SqliteStore::restore(&new, decide).await?;
    let place = dir.join(SQLITE_FILE);
    let aside = format!("replaced-{}.db", wall_ms());
    let replaced = place.exists().then(|| dir.join(&aside));
    // Move the old write-ahead log away too, because it would corrupt the new file.
    for end in ["", "-wal", "-shm"] {
        unless_missing(fs::rename(dir.join(format!("{SQLITE_FILE}{end}")), dir.join(format!("{aside}{end}"))))?;
    }
    fs::rename(&new, &place)?;
    crate::flush::file_system(dir)?;
    Ok((contents, replaced))
}

/// Gives the restored files to the directory's owner, because root may restore for a coordinator that runs as another
/// user.
fn give_to_owner(dir: &Path) -> io::Result<()> {
    let owner = fs::metadata(dir)?;
    if owner.uid() == 0 || !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    WalkDir::new(dir)
        .min_depth(1)
        .into_iter()
        .try_for_each(|entry| lchown(entry.map_err(walk_failure)?.path(), Some(owner.uid()), Some(owner.gid())))
}

/// Leaves out browser sessions, because people may have signed out since the backup.
fn without_sessions(credentials: &Credentials) -> Credentials {
    let mut kept = credentials.clone();
    kept.documents.retain(|(kind, ..)| kind != Kind::Session.word());
    kept
}

/// The backup's credentials that are missing or different in the newer database.
fn differing(backup: &Credentials, newer: Option<&Credentials>) -> Vec<Credential> {
    let Credentials { mut documents, mut secrets } = without_sessions(backup);
    let unlisted = [Kind::SecretRule, Kind::RemovedRepository, Kind::Tip, Kind::Overview].map(Kind::word);
    documents.retain(|(kind, ..)| !unlisted.contains(&&**kind));
    if let Some(newer) = newer {
        documents.retain(|document| !newer.documents.contains(document));
        secrets.retain(|secret| !newer.secrets.contains(secret));
    }
    let documents = documents.into_iter().map(|(kind, id, _, json)| {
        let document: Value = serde_json::from_str(&json).unwrap_or_default();
        let text = |field| ["info", "webhook", "repository"].iter().find_map(|part| document[part][field].as_str());
        let name = text("name").or(document["root"].as_str());
        Credential { kind, id, name: name.map(str::to_owned), tenant: text("tenant").map(str::to_owned) }
    });
    let secret = |(tenant, id, _, _)| Credential { kind: "secret".to_owned(), id, name: None, tenant: Some(tenant) };
    documents.chain(secrets.into_iter().map(secret)).collect()
}
