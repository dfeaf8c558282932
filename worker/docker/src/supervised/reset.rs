//! Resets a container for the next step with the same parent (`docs/internals/decisions/siblings.md`): cleans it, and
//! gives it a new [root](super::roots). A reset makes no call to the Engine.

use std::{fs, io};

use longshore_engine::{ContainerName, EngineError, Reset};
use longshore_protocol::job::Resources;
use longshore_protocol::process::blocking;
use longshore_protocol::reuse::ContainerUse;

use super::supervisors::{Routing, Supervised, Supervisors};
use crate::containers;

impl Supervisors {
    pub(crate) async fn reset(&self, container: &ContainerName) -> Result<Reset, EngineError> {
        self.require(container).await?.reset().await
    }

    /// Checks that the supervisor of an already cleaned container still responds. The check is another clean request,
    /// which changes nothing.
    pub(crate) async fn ping(&self, container: &ContainerName) -> Result<(), EngineError> {
        self.require(container).await?.clean(Some(Vec::new())).await.map(drop)
    }

    /// Resets a test container. The error says why that does not work.
    pub(crate) async fn try_reset(&self) -> Result<(), String> {
        let text = |error: EngineError| error.to_string();
        let (name, mut body) = self.describe_trial().await.map_err(text)?;
        let tried = async {
            self.plan_root(&name, &mut body).await.map_err(text)?;
            Box::pin(self.create(&name, body, None, Resources::default())).await.map_err(text)?;
            Box::pin(self.give_root(&name)).await.map_err(|error| error.to_string())?;
            match self.connected(&name).map_err(text)?.reset().await.map_err(text)? {
                Reset::Ready => Ok(()),
                Reset::Unfit { because, .. } => Err(because),
            }
        };
        let tried = tried.await;
        self.end(&name).await;
        self.forget(&name).await;
        containers::remove(&self.api, &name).await.map_err(text)?;
        self.remove_roots(&name).await;
        tried
    }
}

impl Supervised {
    async fn reset(&self) -> Result<Reset, EngineError> {
        let failed = |because| Reset::Unfit { why: ContainerUse::ResetFailed, because };
        let Some(root) = self.root.clone() else {
            return Ok(failed("this process has not given it a root".to_owned()));
        };
        // There is no search for sockets, because they go with the old root.
        if let Some(because) = self.clean(Some(Vec::new())).await?.unfit {
            return Ok(failed(because));
        }
        let pid = self.pid;
        let is_routed = matches!(*self.routing.lock().await, Routing::Served(_));
        let switch = move || {
            if holds_port(pid, is_routed)? {
                let because = "a TCP connection still holds a port".to_owned();
                return Ok(Reset::Unfit { why: ContainerUse::PortHeld, because });
            }
            root.lock().switch().map(|()| Reset::Ready)
        };
        Ok(blocking(switch).await.unwrap_or_else(|error| failed(error.to_string())))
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
