//! One bind mount, which is synchronised in [rounds](Round).
//!
//! What a container can cause by its own doing is a warning, such as a file that cannot be copied. An error would make
//! the container lost, and would take a wrong answer out of a score.

use std::path::PathBuf;
use std::sync::Arc;

use longshore_supervisor::calls::Cause;
use longshore_supervisor::mirror::{RelativePath, Scan};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::endpoint::Endpoint;
use super::round::{Round, State};
use super::settings::{Kind, Mount};
use super::sources::{Source, Sources};
use crate::error::{Error, Result};
use crate::fleet::{Awake, PAUSE};

/// The supervisor cannot write through a read-only mount either, so such a volume is also mounted at this path, with a
/// number. It has no parent directory that the container could rename.
const WRITABLE_AT: &str = "/.longshore-mount";

/// How often files that change while they are copied are tried. After that they wait for the next synchronisation.
const ROUNDS: usize = 4;

/// The failures of a whole synchronisation that a container can cause.
const OF_CONTAINER: [Cause; 5] = [Cause::TooMany, Cause::NotFound, Cause::Invalid, Cause::Denied, Cause::Ended];

pub(super) struct Bind {
    pub(super) target: PathBuf,
    pub(super) is_read_only: bool,
    /// Where the supervisor reaches the files.
    pub(super) writable_at: PathBuf,
    creates: bool,
    source: Mutex<Source>,
    /// Names the mount in messages.
    label: String,
    /// Held during a synchronisation.
    state: tokio::sync::Mutex<State>,
}

impl Bind {
    pub(super) fn new(mount: &Mount, number: usize, source: Source, container: &str) -> Self {
        let Mount { target, is_read_only, kind } = mount;
        Self {
            target: target.clone(),
            is_read_only: *is_read_only,
            writable_at: if *is_read_only { format!("{WRITABLE_AT}-{number}").into() } else { target.clone() },
            creates: matches!(kind, Kind::Bind { creates: true, .. }),
            label: format!("the mount of {} in container {container}", source.named.display()),
            source: Mutex::new(source),
            state: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn source(&self) -> Source {
        self.source.lock().clone()
    }

    pub(super) fn shares_files_with(&self, other: &Self) -> bool {
        let (own, other) = (self.source().real, other.source().real);
        own.starts_with(&other) || other.starts_with(&own)
    }

    pub(super) fn reopen(&self, sources: &Sources) -> Result<()> {
        let old = self.source();
        let new = sources.open(&old.named, self.creates && !old.tree.is_file())?;
        if new.tree.is_file() != old.tree.is_file() {
            return Err(Error::invalid(format!("{} has changed between a file and a directory", old.named.display())));
        }
        // The container itself may have made the link, through another mount.
        if new.real != old.real {
            return Err(Error::invalid(format!("{} now leads to {}", old.named.display(), new.real.display())));
        }
        *self.source.lock() = new;
        Ok(())
    }

    /// Takes the empty volume as agreed, so that the client's root replaces it.
    pub(super) async fn attach(&self, sandbox: Awake, hidden: Vec<RelativePath>) -> Result<()> {
        let scanned = self.in_container(sandbox).scan(Scan { since: None, hidden: hidden.clone() }).await;
        let report = scanned.map_err(|error| match error {
            Error::Refused(..) => too_old("coordinator", &error),
            _ if error.cause() == Some(Cause::Invalid) => too_old("workers", &error),
            _ => error,
        })?;
        let mut state = self.state.lock().await;
        state.hidden = hidden;
        state.root = report.root;
        let container = &mut state.replicas.container;
        container.update(&report);
        container.agree(&RelativePath::default(), container.found(&RelativePath::default()));
        Ok(())
    }

    /// This method is cancel-safe: what was copied is always recorded.
    pub(super) async fn synchronise(self: Arc<Self>, sandbox: Awake) -> Result<()> {
        let task = tokio::spawn(async move { self.run_rounds(sandbox).await });
        task.await.map_err(|panic| Error::Fleet(panic.to_string()))?
    }

    async fn run_rounds(&self, sandbox: Awake) -> Result<()> {
        let state = &mut *self.state.lock().await;
        let mut round = Round {
            label: &self.label,
            is_read_only: self.is_read_only,
            tree: self.source().tree,
            state,
            container: self.in_container(sandbox),
            stale: Vec::new(),
        };
        for left in (0..ROUNDS).rev() {
            match round.run().await {
                Ok(()) if round.stale.is_empty() => break,
                Ok(()) => {}
                // The container has used up its processes. After a kill, they take a moment to end.
                Err(error) if error.cause() == Some(Cause::TooMany) && left > 0 => sleep(PAUSE).await,
                Err(error) if error.cause().is_some_and(|cause| OF_CONTAINER.contains(&cause)) => {
                    round.warn(format!("no files were copied: {error}"));
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        for path in std::mem::take(&mut round.stale) {
            round.warn(format!("{path} is not copied yet, because it keeps changing or its directory is missing"));
        }
        Ok(())
    }

    fn in_container(&self, sandbox: Awake) -> Endpoint {
        Endpoint::Container { sandbox, path: self.writable_at.display().to_string() }
    }
}

fn too_old(part: &str, error: &Error) -> Error {
    Error::invalid(format!("bind mounts need Longshore 0.5.0 or later on the fleet's {part} ({error})"))
}
