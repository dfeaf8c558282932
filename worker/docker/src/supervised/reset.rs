//! Resets a container to its parent's files, for the next sibling (`docs/internals/decisions/siblings.md`). None of this calls the
//! Engine.

use std::fs;
use std::io;
use std::sync::Arc;

use longshore_engine::{Cleaned, ContainerName, EngineError};
use longshore_protocol::process::blocking;
use longshore_supervisor::wire::{FileTime, Undo};

use super::supervisors::{Supervised, Supervisors};
use crate::containers::Baseline;

/// Why a container is not reset.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Unfit(#[from] io::Error),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

impl Supervisors {
    /// Notes the files of a clean container. Returns whether it can be reset to them.
    pub(crate) async fn set_baseline(&self, container: &ContainerName) -> Result<bool, EngineError> {
        let taken = take_baseline(&self.require(container).await?).await;
        if let Some(supervised) = self.containers().get_mut(container.as_str()) {
            supervised.baseline = taken.as_ref().ok().cloned();
        }
        match taken {
            Ok(_) => Ok(true),
            Err(Failure::Unfit(because)) => {
                tracing::debug!(%container, %because, "a container will not be reset");
                Ok(false)
            }
            Err(Failure::Engine(error)) => Err(error),
        }
    }

    /// Cleans a container, and removes the files that were added since its baseline.
    pub(crate) async fn reset(&self, container: &ContainerName) -> Result<Cleaned, EngineError> {
        match reset(&self.require(container).await?).await {
            Ok(()) => Ok(Cleaned::Ready),
            Err(Failure::Unfit(because)) => Ok(Cleaned::Unfit { because: because.to_string() }),
            Err(Failure::Engine(error)) => Err(error),
        }
    }

    /// Waits for an answer from the supervisor of a clean container. Cleaning it again changes nothing.
    pub(crate) async fn ping(&self, container: &ContainerName) -> Result<(), EngineError> {
        self.require(container).await?.clean(Some(Vec::new()), Undo::default()).await.map(drop)
    }
}

async fn take_baseline(supervised: &Supervised) -> Result<Arc<Baseline>, Failure> {
    let overlay = supervised.overlay.clone().ok_or_else(|| io::Error::other("the worker does not see its layers"))?;
    let root = clean(supervised, Undo::default()).await?;
    blocking(move || {
        let baseline = Baseline::take(overlay)?;
        baseline.check_root(root)?;
        Ok(Arc::new(baseline))
    })
    .await
}

async fn reset(supervised: &Supervised) -> Result<(), Failure> {
    let baseline = supervised.baseline.as_ref().ok_or_else(|| io::Error::other("it has no baseline"))?;
    let undo = clean_and_compare(supervised, baseline, Undo::default()).await?;
    if undo.is_empty() || clean_and_compare(supervised, baseline, undo).await?.is_empty() {
        Ok(())
    } else {
        Err(io::Error::other("its files still differ from the parent's").into())
    }
}

/// Returns what is left to undo. The clean comes first: then no process can change what is being compared.
async fn clean_and_compare(supervised: &Supervised, baseline: &Arc<Baseline>, undo: Undo) -> Result<Undo, Failure> {
    let root = clean(supervised, undo).await?;
    let (pid, baseline) = (supervised.pid, Arc::clone(baseline));
    blocking(move || {
        baseline.check_root(root)?;
        check_ports(pid)?;
        Ok(baseline.diff()?)
    })
    .await
}

/// Returns the change time of the container's root. Nobody searches for sockets: they are added files like any other.
async fn clean(supervised: &Supervised, undo: Undo) -> Result<Option<FileTime>, Failure> {
    let cleaned = supervised.clean(Some(Vec::new()), undo).await?;
    cleaned.unfit.map_or(Ok(cleaned.root_changed), |because| Err(io::Error::other(because).into()))
}

/// A closed TCP connection keeps its port for up to a minute, and the next sibling may listen on the same one. Kept
/// namespaces have no `TIME_WAIT`, but a bridged container has.
fn check_ports(pid: i32) -> io::Result<()> {
    let mut counters = fs::read_to_string(format!("/proc/{pid}/net/sockstat"))?;
    // Missing if the kernel has no IPv6.
    counters += &fs::read_to_string(format!("/proc/{pid}/net/sockstat6")).unwrap_or_default();
    // `TCP: inuse 0 orphan 0 tw 0 alloc 9 mem 1`. The other counters are the host's.
    let words: Vec<_> =
        counters.lines().filter(|line| line.starts_with("TCP")).flat_map(|line| line.split(' ')).collect();
    if words.windows(2).any(|pair| matches!(pair, ["inuse" | "tw", count] if *count != "0")) {
        return Err(io::Error::other("a TCP connection still holds a port"));
    }
    Ok(())
}
