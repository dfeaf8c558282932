//! The state directory of runs on this machine: `$LONGSHORE_STATE`, else `$XDG_STATE_HOME/longshore`, else
//! `~/.local/state/longshore`.
//!
//! Beside the files of its [`History`] it has:
//!
//! ```text
//! id              16 hex digits, written once: part of every container's name
//! cleaned         its modification time records the last cleanup by `longshore run`
//! engine.json     what the last run found out about its Engine
//! login.json      the address and the token of `longshore login`
//! source-indexes/ what was last packed of each large source directory
//! workers/RUN/    what the run's worker has on disk
//! up/             what only `longshore up` needs
//! ```
//!
//! Containers are cleaned up only if a [lock](RunLock) proves that their process is dead. Containers without a lock
//! file here belong to another user or machine.

mod collected;
mod lock;
mod login;
mod retention;
mod up;

use std::env;
use std::fs::{self, DirBuilder};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use longshore_protocol::files::unless_missing;
use longshore_protocol::{EngineId, RunId, WorkerId};
use longshore_storage::history::History;

pub(crate) use self::collected::Collected;
pub(crate) use self::lock::{LockNote, RunLock};
pub(crate) use self::login::Login;
pub(crate) use self::up::{UpDir, UpLock};
use crate::failure::Failure;

/// An opened state directory, which exists and is writable.
#[derive(Clone, Debug)]
pub(crate) struct StateDir {
    root: PathBuf,
    id: String,
    history: History,
}

/// The result of taking the lock of a past run.
#[derive(Debug)]
pub(crate) enum Takeover {
    Taken(RunLock),
    /// Another process is running the run, or is cleaning up after it.
    Held,
    /// The run's process is dead, and its containers are on the given Docker Engine.
    OnAnotherEngine(EngineId),
}

/// A run whose process is dead. Holds the lock, so that only one process cleans up after it.
#[derive(Debug)]
pub(crate) struct DeadRun {
    pub(crate) run: RunId,
    pub(crate) note: LockNote,
    lock: RunLock,
}

impl StateDir {
    /// Returns the path of the state directory, which may not exist yet.
    pub(crate) fn path() -> Result<PathBuf, Failure> {
        let var = |name: &str| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        var("LONGSHORE_STATE")
            .or_else(|| var("XDG_STATE_HOME").map(|dir| dir.join("longshore")))
            .or_else(|| var("HOME").map(|home| home.join(".local/state/longshore")))
            .ok_or_else(|| {
                Failure::infra("no state directory: HOME is not set").hint("name a directory in LONGSHORE_STATE")
            })
    }

    /// Returns the directory of the file indexes with which sources are packed incrementally. The result is optional,
    /// because `longshore submit` must also work without a state directory.
    pub(crate) fn source_indexes() -> Option<PathBuf> {
        Some(Self::path().ok()?.join("source-indexes"))
    }

    /// Creates the directory if it does not exist.
    pub(crate) fn open() -> Result<Self, Failure> {
        let root = Self::path()?;
        let root = std::path::absolute(&root).unwrap_or(root);
        Self::open_at(&root).map_err(|error| unusable(&root, &error))
    }

    fn open_at(root: &Path) -> io::Result<Self> {
        let history = History::new(root);
        for dir in [root.to_owned(), history.runs_dir(), history.blobs(), history.locks_dir(), root.join("workers")] {
            create_private_dir(&dir)?;
        }
        let id = directory_id(root)?;
        Ok(Self { root: root.to_owned(), id, history })
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// The id of the Unix user who owns the state directory and its runs. It can differ from the current user, for
    /// example when root runs the cleanup.
    pub(crate) fn user(&self) -> u32 {
        let owner = self.root().metadata().map(|dir| std::os::unix::fs::MetadataExt::uid(&dir));
        owner.unwrap_or_else(|_| rustix::process::geteuid().as_raw())
    }

    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    pub(crate) fn up(&self) -> UpDir {
        UpDir(self.history.clone())
    }

    pub(crate) fn findings(&self) -> PathBuf {
        self.root.join("engine.json")
    }

    /// The directory that records when images were pulled. All runs on this machine share it.
    pub(crate) fn pull_times(&self) -> PathBuf {
        self.root.join("pulls")
    }

    /// The directory in which a run's worker keeps its files.
    pub(crate) fn worker_dir(&self, run: RunId) -> PathBuf {
        self.root.join("workers").join(lock_name(run))
    }

    /// Returns the id of a run's worker, which appears in the names of the run's containers. It combines the state
    /// directory's id with the run's id.
    pub(crate) fn owner(&self, run: RunId) -> WorkerId {
        // The id has 50 characters (`e`, 16 digits, `-`, 32 digits), within the limit of 64 for a worker id.
        format!("e{}-{}", self.id, lock_name(run)).parse().expect("hex digits and a dash make a worker id")
    }

    /// Takes the lock of a new run.
    pub(crate) fn lock(&self, run: RunId, note: &LockNote) -> io::Result<RunLock> {
        RunLock::create(self.history.run_lock(run), note)
    }

    /// Locks an existing run. If a dead process has left a lock file for the run, takes over that lock.
    pub(crate) fn take_over(&self, run: RunId, note: &LockNote) -> io::Result<Takeover> {
        let path = self.history.run_lock(run);
        if let Some((lock, found)) = RunLock::take_dead(path.clone())? {
            if found.engine != note.engine {
                return Ok(Takeover::OnAnotherEngine(found.engine));
            }
            return Ok(Takeover::Taken(lock));
        }
        if path.exists() {
            return Ok(Takeover::Held);
        }
        match self.lock(run, note) {
            Ok(lock) => Ok(Takeover::Taken(lock)),
            // Another process took the lock first.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(Takeover::Held),
            Err(error) => Err(error),
        }
    }

    /// Finds the runs whose process has died and whose containers are on this Docker Engine.
    pub(crate) fn dead_runs(&self, engine: &EngineId) -> io::Result<Vec<DeadRun>> {
        self.dead_runs_where(|note| note.engine == *engine)
    }

    /// Finds the runs whose process has died and whose lock names a different Docker Engine id. That id belongs to
    /// another Engine, or to this Engine before an upgrade.
    pub(crate) fn dead_runs_elsewhere(&self, engine: &EngineId) -> io::Result<Vec<DeadRun>> {
        self.dead_runs_where(|note| note.engine != *engine)
    }

    pub(crate) fn dead_runs_where(&self, is_wanted: impl Fn(&LockNote) -> bool) -> io::Result<Vec<DeadRun>> {
        let mut dead = Vec::new();
        for name in names(&self.history.locks_dir())? {
            let Some(run) = run_of(&name) else { continue };
            if let Some((lock, note)) = RunLock::take_dead(self.history.locks_dir().join(name))?
                && is_wanted(&note)
            {
                dead.push(DeadRun { run, note, lock });
            }
        }
        Ok(dead)
    }

    /// Whether the worker `owner` belonged to a run in this state directory whose process has ended. A missing lock
    /// file proves that the process has ended, because a process creates its lock file before any container.
    pub(crate) fn has_ended(&self, owner: &WorkerId) -> bool {
        let lock = owner.as_str().strip_prefix('e').and_then(|owner| owner.strip_prefix(self.id.as_str()));
        let lock = lock.and_then(|lock| lock.strip_prefix('-')).filter(|lock| run_of(lock).is_some());
        lock.is_some_and(|lock| self.history.locks_dir().join(lock).try_exists().is_ok_and(|exists| !exists))
    }

    /// Removes the lock file and the worker's files of a run whose process has died, but keeps the run's database. Call
    /// this after the run's leftovers were removed from the Docker Engine.
    pub(crate) fn remove_dead(&self, dead: DeadRun) -> io::Result<()> {
        self.remove_worker_dir(dead.run)?;
        dead.lock.remove()
    }

    pub(crate) fn remove_worker_dir(&self, run: RunId) -> io::Result<()> {
        unless_missing(fs::remove_dir_all(self.worker_dir(run))).map(drop)
    }
}

/// The name of a run's lock file: the run id as 32 hex digits.
fn lock_name(run: RunId) -> String {
    run.0.simple().to_string()
}

fn run_of(lock_name: &str) -> Option<RunId> {
    (lock_name.len() == 32).then(|| lock_name.parse().ok()).flatten()
}

fn names(dir: &Path) -> io::Result<impl Iterator<Item = String>> {
    Ok(fs::read_dir(dir)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok()))
}

fn directory_id(root: &Path) -> io::Result<String> {
    let path = root.join("id");
    if let Ok(id) = fs::read_to_string(&path) {
        return checked_id(&path, &id);
    }
    let mut file = tempfile::Builder::new().prefix(".id-").tempfile_in(root)?;
    // Get 16 random hex digits by generating a run id and taking its second half.
    file.write_all(&lock_name(RunId::new()).as_bytes()[16..])?;
    file.as_file().sync_all()?;
    // Never overwrite an existing id file. If two processes race, one creates the file and both then read the same id.
    match file.persist_noclobber(&path) {
        Err(error) if error.error.kind() != io::ErrorKind::AlreadyExists => return Err(error.error),
        _ => {}
    }
    checked_id(&path, &fs::read_to_string(&path)?)
}

fn checked_id(path: &Path, id: &str) -> io::Result<String> {
    if id.len() == 16 && id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(id.to_owned());
    }
    Err(io::Error::other(format!("{} does not hold 16 hex digits", path.display())))
}

/// Creates a directory that only its owner can read: logs may hold secrets.
pub(crate) fn create_private_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

pub(crate) fn unusable(dir: &Path, error: &impl std::fmt::Display) -> Failure {
    Failure::infra(format!("the state directory {} cannot be used: {error}", dir.display()))
        .hint("fix its permissions, or name another one in LONGSHORE_STATE")
}

#[cfg(test)]
mod tests {
    use longshore_protocol::ExecutionId;

    use super::*;

    fn engine() -> EngineId {
        EngineId::from("engine-1")
    }

    fn is_running(state: &StateDir, run: RunId) -> bool {
        fs::write(state.history().run_store(run), "").unwrap();
        state.history().is_attended(run)
    }

    fn note() -> LockNote {
        LockNote { engine: engine(), lasting: vec![ExecutionId::of_step(RunId::new(), &"kept".into())] }
    }

    #[test]
    fn the_directory_keeps_its_id() {
        let dir = tempfile::tempdir().unwrap();
        let first = StateDir::open_at(dir.path()).unwrap();
        let again = StateDir::open_at(dir.path()).unwrap();
        assert_eq!(first.id, again.id);
        let other = tempfile::tempdir().unwrap();
        assert_ne!(StateDir::open_at(other.path()).unwrap().id, first.id);
        fs::write(dir.path().join("id"), "../../etc").unwrap();
        assert!(StateDir::open_at(dir.path()).is_err());
    }

    #[test]
    fn a_lock_that_nobody_holds_proves_that_its_process_is_dead() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::open_at(dir.path()).unwrap();
        let alive = RunId::new();
        let killed = RunId::new();
        let held = state.lock(alive, &note()).unwrap();
        drop(state.lock(killed, &note()).unwrap());
        assert!(is_running(&state, alive));
        assert!(!is_running(&state, killed));

        let dead = state.dead_runs(&engine()).unwrap();
        assert_eq!(dead.iter().map(|dead| dead.run).collect::<Vec<_>>(), [killed]);
        assert_eq!(dead[0].note.lasting.len(), 1);
        // While one process cleans up, another finds nothing to do.
        assert!(state.dead_runs(&engine()).unwrap().is_empty());
        for dead in dead {
            state.remove_dead(dead).unwrap();
        }
        assert_eq!(names(&dir.path().join("locks")).unwrap().count(), 1);
        held.remove().unwrap();
        assert!(!is_running(&state, alive));
        assert!(state.dead_runs(&engine()).unwrap().is_empty());
    }

    #[test]
    fn a_lock_is_taken_over_only_from_a_dead_process() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::open_at(dir.path()).unwrap();
        let run = RunId::new();
        let held = state.lock(run, &note()).unwrap();
        assert!(matches!(state.take_over(run, &note()).unwrap(), Takeover::Held));
        drop(held);
        let elsewhere = LockNote { engine: EngineId::from("engine-2"), ..note() };
        assert!(
            matches!(state.take_over(run, &elsewhere).unwrap(), Takeover::OnAnotherEngine(other) if other == engine())
        );
        let Takeover::Taken(taken) = state.take_over(run, &note()).unwrap() else { panic!("nobody holds it") };
        assert!(is_running(&state, run) && state.dead_runs(&engine()).unwrap().is_empty());
        // The run ended normally: there is no lock, and any Engine will do.
        taken.remove().unwrap();
        assert!(matches!(state.take_over(run, &elsewhere).unwrap(), Takeover::Taken(_)));
    }

    #[test]
    fn a_failed_cleanup_keeps_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::open_at(dir.path()).unwrap();
        drop(state.lock(RunId::new(), &note()).unwrap());
        drop(state.dead_runs(&engine()).unwrap());
        assert_eq!(state.dead_runs(&engine()).unwrap().len(), 1);
    }

    #[test]
    fn a_run_on_another_engine_is_not_cleaned_up() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::open_at(dir.path()).unwrap();
        drop(state.lock(RunId::new(), &note()).unwrap());
        assert!(state.dead_runs(&EngineId::from("engine-2")).unwrap().is_empty());
        assert_eq!(state.dead_runs(&engine()).unwrap().len(), 1);
        // But it may be the same Engine, with another id since an upgrade.
        assert_eq!(state.dead_runs_elsewhere(&EngineId::from("engine-2")).unwrap().len(), 1);
        assert!(state.dead_runs_elsewhere(&engine()).unwrap().is_empty());
    }

    #[test]
    fn a_run_of_this_directory_has_ended_when_its_lock_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let state = StateDir::open_at(dir.path()).unwrap();
        let other = StateDir::open_at(other.path()).unwrap();
        let run = RunId::new();
        let held = state.lock(run, &note()).unwrap();
        assert!(!state.has_ended(&state.owner(run)));
        held.remove().unwrap();
        assert!(state.has_ended(&state.owner(run)));
        assert!(!state.has_ended(&other.owner(run)) && !state.has_ended(&"w1".parse().unwrap()));
    }

    #[test]
    fn owners_of_two_directories_differ_for_the_same_run() {
        let one = tempfile::tempdir().unwrap();
        let two = tempfile::tempdir().unwrap();
        let run = RunId::new();
        let owner = |dir: &Path| StateDir::open_at(dir).unwrap().owner(run);
        assert_ne!(owner(one.path()), owner(two.path()));
        assert_eq!(owner(one.path()), owner(one.path()));
    }
}
