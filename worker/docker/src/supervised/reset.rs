//! Resets a container to the files of the parent step, so that the next step with the same parent can reuse it
//! (`docs/internals/decisions/siblings.md`). A reset makes no Docker API calls, except to start the
//! [viewer](super::viewer), a helper container that reads layers.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use longshore_engine::{ContainerName, EngineError, Reset};
use longshore_protocol::process::blocking;
use longshore_protocol::reuse::ContainerUse;
use longshore_supervisor::overlay::viewer::Viewed;
use longshore_supervisor::overlay::{Baseline, Difference, Obstacle, Overlay, Unfit};
use longshore_supervisor::wire::{FileTime, ORIGINALS_FILE, Undo};
use parking_lot::Mutex;

use super::files::create_private;
use super::helper::Role;
use super::supervisors::{Notes, Routing, Supervised, Supervisors};

/// Why a container is not reset.
enum Failure {
    Unfit(ContainerUse, String),
    Engine(EngineError),
}

impl Supervisors {
    /// Records the files of a clean container as its baseline, the state that later resets restore. Returns the reason
    /// if the container cannot be reset to them.
    pub(crate) async fn set_baseline(
        &self,
        container: &ContainerName,
    ) -> Result<Result<(), ContainerUse>, EngineError> {
        let taken = self.take_baseline(&self.require(container).await?).await;
        let taken = taken.map(|notes| Arc::new(Mutex::new(notes)));
        if let Some(supervised) = self.containers().get_mut(container.as_str()) {
            supervised.baseline = taken.as_ref().ok().cloned();
        }
        match taken {
            Ok(_) => Ok(Ok(())),
            Err(Failure::Unfit(why, because)) => {
                tracing::debug!(%container, because, "a container will not be reset");
                Ok(Err(why))
            }
            Err(Failure::Engine(error)) => Err(error),
        }
    }

    /// Cleans a container, and restores its files to the state that `set_baseline` recorded.
    pub(crate) async fn reset(&self, container: &ContainerName) -> Result<Reset, EngineError> {
        let supervised = self.require(container).await?;
        let originals = self.begun()?.files.dir(container.as_str()).join(ORIGINALS_FILE);
        match reset(&supervised, &originals).await {
            Ok(ready) => Ok(ready),
            Err(Failure::Unfit(why, because)) => Ok(Reset::Unfit { why, because }),
            Err(Failure::Engine(error)) => Err(error),
        }
    }

    /// Checks that the supervisor of an already cleaned container still responds. The check is another clean request,
    /// which changes nothing.
    pub(crate) async fn ping(&self, container: &ContainerName) -> Result<(), EngineError> {
        self.require(container).await?.clean(Some(Vec::new()), Undo::default()).await.map(drop)
    }

    /// Announces that containers will be reset. From now on, the viewer (a helper container that reads the Engine's
    /// layers) is started when it is needed.
    pub(crate) fn expect_resets(&self) {
        self.viewer.want();
    }

    async fn take_baseline(&self, supervised: &Supervised) -> Result<Notes, Failure> {
        if let Some(runtime) = self.runtime() {
            return Err(Failure::Unfit(ContainerUse::Runtime, format!("it runs under {runtime}")));
        }
        let begun = self.begun()?;
        let pid = supervised.pid;
        let upper = supervised.layer.clone();
        let overlay = blocking(move || Overlay::of(pid, upper.as_deref())).await.map_err(no_layers)?;
        let needs_viewer = begun.duty.uses_viewer && !overlay.is_rootless();
        // The future is boxed because it is large, and most workers need no helper container to read layers.
        let viewed = if needs_viewer {
            Some(
                Box::pin(self.viewer.claim(&self.api, begun, Role::Viewer(overlay.home()), Viewed::claim))
                    .await
                    .map_err(no_layers)?,
            )
        } else {
            None
        };
        let root = clean(supervised, Undo::default()).await?;
        blocking(move || match viewed {
            Some(mut viewed) => Ok(viewed.take(&overlay, root).map(|()| Notes::Viewed(viewed)).map_err(no_layers)?),
            None => Ok(Notes::Own(Baseline::take(overlay, root).map_err(no_layers)?)),
        })
        .await
    }
}

/// Converts an error from recording a container's initial files. A read error at this stage means that the worker
/// cannot read the layers at all.
fn no_layers(error: impl Into<Unfit>) -> Failure {
    match error.into() {
        Unfit { obstacle: Obstacle::Unreadable, because } => Failure::Unfit(ContainerUse::NoLayers, because),
        other => other.into(),
    }
}

/// Undoes the changes to a container's files since `set_baseline` recorded them, and verifies the result. After an
/// error, the file `originals` is deleted together with the container.
async fn reset(supervised: &Supervised, originals: &Path) -> Result<Reset, Failure> {
    let no_baseline = || Failure::Unfit(ContainerUse::NoLayers, "it has no baseline".to_owned());
    let notes = supervised.baseline.as_ref().ok_or_else(no_baseline)?;
    let mut difference = clean_and_compare(supervised, notes, Undo::default(), originals.to_owned()).await?;
    if !difference.undo.is_empty() {
        // Undo the changes, and compare the files again. The second comparison verifies the result, whatever the
        // supervisor's version, and records the files that were restored.
        difference = clean_and_compare(supervised, notes, difference.undo, originals.to_owned()).await?;
    }
    if difference.undo.is_empty() {
        let Difference { commits_exactly, recreated_directory, .. } = difference;
        Ok(Reset::Ready { commits_exactly, recreated_directory })
    } else {
        Err(Failure::Unfit(ContainerUse::Irreversible, "its files still differ from the parent's".to_owned()))
    }
}

/// Cleans the container, applies `undo`, and compares the files with the baseline. Returns what is left to undo, and
/// writes the contents of the files to restore to `originals`. Cleaning comes first, so that no process can change
/// files during the comparison.
async fn clean_and_compare(
    supervised: &Supervised,
    notes: &Arc<Mutex<Notes>>,
    undo: Undo,
    originals: PathBuf,
) -> Result<Difference, Failure> {
    let had_originals = undo.content_bytes() > 0;
    let root = clean(supervised, undo).await?;
    let pid = supervised.pid;
    let is_routed = matches!(*supervised.routing.lock().await, Routing::Served(_));
    let notes = Arc::clone(notes);
    blocking(move || {
        if had_originals {
            fs::remove_file(&originals)?;
        }
        check_ports(pid, is_routed)?;
        Ok(notes.lock().diff(root, &originals)?)
    })
    .await
}

impl Notes {
    /// Compares the container's files with the baseline, and writes the contents of the files to restore to
    /// `originals`. Does blocking I/O.
    fn diff(&mut self, root: Option<FileTime>, originals: &Path) -> Result<Difference, Unfit> {
        let difference = match self {
            Self::Own(baseline) => baseline.diff(root)?,
            Self::Viewed(viewed) => viewed.diff(root)?,
        };
        if difference.undo.content_bytes() > 0 {
            let mut file = create_private(originals)?;
            match self {
                Self::Own(_) => difference.write_originals(&mut file)?,
                Self::Viewed(viewed) => viewed.write_originals(&difference, &mut file)?,
            }
        }
        Ok(difference)
    }
}

/// Cleans the container, applies `undo`, and returns the change time of its root. There is no search for sockets,
/// because a reset removes them like any other added file.
async fn clean(supervised: &Supervised, undo: Undo) -> Result<Option<FileTime>, Failure> {
    let cleaned = supervised.clean(Some(Vec::new()), undo).await?;
    cleaned.unfit.map_or(Ok(cleaned.root_changed), |because| Err(Failure::Unfit(ContainerUse::ResetFailed, because)))
}

/// Fails if a TCP connection still holds a port that the container's next step might want to listen on. A closed
/// connection keeps its port in `TIME_WAIT` for up to a minute. Pooled network namespaces disable `TIME_WAIT`, but a
/// container on a bridge network does not. In a routed namespace, one socket is the worker's listener.
fn check_ports(pid: i32, is_routed: bool) -> Result<(), Failure> {
    let mut counters = fs::read_to_string(format!("/proc/{pid}/net/sockstat"))?;
    // Treat a missing `sockstat6` as empty, because a kernel without IPv6 has no such file.
    counters += &fs::read_to_string(format!("/proc/{pid}/net/sockstat6")).unwrap_or_default();
    // A line looks like `TCP: inuse 0 orphan 0 tw 0 alloc 9 mem 1`. Only `inuse` and `tw` describe the container. The
    // other counters are host-wide.
    let words: Vec<_> =
        counters.lines().filter(|line| line.starts_with("TCP")).flat_map(|line| line.split(' ')).collect();
    let counts = words.windows(2).filter(|pair| matches!(pair[0], "inuse" | "tw"));
    if counts.filter_map(|pair| pair[1].parse::<u64>().ok()).sum::<u64>() > u64::from(is_routed) {
        return Err(Failure::Unfit(ContainerUse::PortHeld, "a TCP connection still holds a port".to_owned()));
    }
    Ok(())
}

impl From<Unfit> for Failure {
    fn from(Unfit { obstacle, because }: Unfit) -> Self {
        let why = match obstacle {
            Obstacle::NoOriginal => ContainerUse::NoOriginal,
            Obstacle::HardLink => ContainerUse::HardLink,
            Obstacle::Irreversible => ContainerUse::Irreversible,
            Obstacle::TooMuch => ContainerUse::TooMuch,
            Obstacle::Worn => ContainerUse::Worn,
            Obstacle::Unreadable => ContainerUse::ResetFailed,
        };
        Self::Unfit(why, because)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Unfit::from(error).into()
    }
}

impl From<EngineError> for Failure {
    fn from(error: EngineError) -> Self {
        Self::Engine(error)
    }
}
