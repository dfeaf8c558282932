//! Resets a container for another step (`docs/internals/decisions/roots.md`): cleans it, and gives it a new
//! [root](super::roots). A reset makes no call to the Engine.

use std::{fs, io};

use longshore_engine::{ContainerName, EngineError, Reset};
use longshore_protocol::job::Resources;
use longshore_protocol::process::blocking;
use longshore_protocol::reuse::ContainerUse;
use longshore_supervisor::overlay::{Base, Root};

use super::roots::FirstRoot;
use super::supervisors::{Routing, Supervisors};

impl Supervisors {
    pub(crate) async fn reset(&self, container: &ContainerName) -> Result<Reset, EngineError> {
        self.require(container).await?;
        self.reset_connected(container.as_str()).await
    }

    async fn reset_connected(&self, container: &str) -> Result<Reset, EngineError> {
        let failed = |because| Ok(Reset::Unfit { why: ContainerUse::ResetFailed, because });
        let supervised = self.connected(container)?;
        let Some(rooted) = self.rooted(container).filter(|_| supervised.root.is_some()) else {
            return failed("this process has not given it a root".to_owned());
        };
        self.stop_syncing(container);
        // A snapshot has cleaned the container. There is no search for sockets, because they go with the old root.
        if !rooted.is_sealed
            && let Some(because) = supervised.clean(Some(Vec::new())).await?.unfit
        {
            return failed(because);
        }
        let is_routed = matches!(*supervised.routing.lock().await, Routing::Served(_));
        match blocking(move || holds_port(supervised.pid, is_routed)).await {
            Ok(false) => {}
            Ok(true) => {
                let because = "a TCP connection still holds a port".to_owned();
                return Ok(Reset::Unfit { why: ContainerUse::PortHeld, because });
            }
            Err(error) => return failed(error.to_string()),
        }
        if rooted.is_sealed {
            return Ok(Reset::Ready);
        }
        match self.with_root(container, Root::reset).await {
            Ok(points) => self.adjust_root(container, points.parents).await.map(|()| Reset::Ready),
            Err(error) => failed(error.to_string()),
        }
    }

    /// Checks that the supervisor of an already cleaned container still responds. The check is another clean request,
    /// which changes nothing.
    pub(crate) async fn ping(&self, container: &ContainerName) -> Result<(), EngineError> {
        self.require(container).await?.clean(Some(Vec::new())).await.map(drop)
    }

    /// Gives a test container a root, and resets it unless it runs under gVisor. The error says why that does not work.
    pub(crate) async fn try_reset(&self) -> Result<(), String> {
        let text = |error: EngineError| match error {
            EngineError::Refused { reason, .. } => reason,
            error => error.to_string(),
        };
        let (name, mut body) = self.describe_trial().await.map_err(text)?;
        let tried = async {
            self.plan_root(&name, &mut body).await.map_err(text)?;
            Box::pin(self.create(&name, body, None, Resources::default())).await.map_err(text)?;
            let base = Base { layers: 1, ..Base::default() };
            let first = FirstRoot { base, renames: true, ..FirstRoot::default() };
            Box::pin(self.give_root(&name, first)).await.map_err(text)?;
            match self.reset_connected(&name).await.map_err(text)? {
                Reset::Unfit { because, .. } if self.runtime().is_none() => Err(because),
                _ => Ok(()),
            }
        };
        let tried = tried.await;
        self.remove(&name).await.map_err(text)?;
        self.remove_root(&name).await;
        tried
    }
}

/// Whether a TCP connection still holds a port that the container's next step might want to listen on. A closed
/// connection keeps its port in `TIME_WAIT` for up to a minute. Pooled network namespaces disable `TIME_WAIT`, but a
/// container on a bridge network does not. In a routed namespace, one socket is the worker's listener.
fn holds_port(pid: i32, is_routed: bool) -> io::Result<bool> {
    let mut counters = fs::read_to_string(format!("/proc/{pid}/net/sockstat"))?;
    // Treat a missing `sockstat6` as empty, because a kernel without IPv6 has no such file.
    counters += &fs::read_to_string(format!("/proc/{pid}/net/sockstat6")).unwrap_or_default();
    // A line looks like `TCP: inuse 0 orphan 0 tw 0 alloc 9 mem 1`. Only `inuse` and `tw` describe the container. The
    // other counters are host-wide.
    let words: Vec<_> =
        counters.lines().filter(|line| line.starts_with("TCP")).flat_map(|line| line.split(' ')).collect();
    let counts = words.windows(2).filter(|pair| matches!(pair[0], "inuse" | "tw"));
    Ok(counts.filter_map(|pair| pair[1].parse::<u64>().ok()).sum::<u64>() > u64::from(is_routed))
}
