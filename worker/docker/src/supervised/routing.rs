//! Routes a container's network namespace to the worker, and undoes that (`docs/internals/decisions/egress.md`).
//!
//! A namespace stays routed between commands that have a network, so that rows do not pay for the change.

use std::io::{
    self,
    ErrorKind::{Unsupported, WouldBlock},
};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use longshore_engine::{EngineError, Routed};
use longshore_protocol::process::blocking;
use longshore_supervisor::network::{Change, Listeners, Sockets, is_routed};
use longshore_supervisor::overlay::helper::claim_router;
use longshore_supervisor::wire::OPEN_SOCKET;

use super::errors::broken;
use super::helper::Role;
use super::opener::Opener;
use super::supervisors::{Routing, Supervisors};
use crate::containers;

/// How many leftover connections and queries are discarded at most. With more, new sockets are cheaper.
const LEFTOVERS_MAX: usize = 64;

impl Supervisors {
    /// The inner error says why the namespace cannot be routed here.
    pub(crate) async fn route(&self, container: &str) -> Result<Result<Routed, String>, EngineError> {
        if let Some(runtime) = self.runtime() {
            return Ok(Err(format!("containers run under {runtime}")));
        }
        let failed = |error: io::Error| broken(container, &format!("its network cannot be set up: {error}"));
        let supervised = self.connected(container)?;
        let mut routing = supervised.routing.lock().await;
        if let Routing::Served(listeners) = &*routing
            && discard_leftovers(listeners)
        {
            return share(listeners).map(Ok).map_err(failed);
        }
        let was_routed = !matches!(std::mem::replace(&mut *routing, Routing::Unserved), Routing::None);
        let sockets = match self.change(container, Change::Route).await {
            Ok(sockets) => sockets,
            // Where routing has worked, this is a passing fault, so the step is retried instead of losing its network.
            Err(error) if was_routed || self.has_routed.load(Ordering::Relaxed) && error.kind() != Unsupported => {
                return Err(failed(error));
            }
            Err(error) => {
                *routing = Routing::None;
                return Ok(Err(format!("no `tproxy` rule of nftables could be installed: {error}")));
            }
        };
        self.has_routed.store(true, Ordering::Relaxed);
        let listeners = blocking(|| sockets.listen()).await.map_err(failed)?;
        let routed = share(&listeners).map_err(failed)?;
        *routing = Routing::Served(listeners);
        Ok(Ok(routed))
    }

    /// Like [`route`](Self::route), with a test container.
    pub(crate) async fn try_routing(&self) -> Result<Result<(), String>, EngineError> {
        let name = Box::pin(self.create_for_trial()).await?;
        let routed = self.route(&name).await;
        self.end(&name).await;
        self.forget(&name).await;
        containers::remove(&self.api, &name).await?;
        Ok(routed?.map(drop))
    }

    /// Leaves the namespace as the Engine made it.
    pub(crate) async fn unroute(&self, container: &str) -> Result<(), EngineError> {
        let supervised = self.connected(container)?;
        let mut routing = supervised.routing.lock().await;
        if matches!(*routing, Routing::None) {
            return Ok(());
        }
        *routing = Routing::Unserved;
        let unrouted = Box::pin(self.change(container, Change::Unroute));
        let sockets = unrouted.await.map_err(|error| broken(container, &format!("its routes remain: {error}")))?;
        // Closing waits until the kernel has freed the rules, which nobody else needs to wait for.
        tokio::task::spawn_blocking(|| drop(sockets));
        *routing = Routing::None;
        Ok(())
    }

    /// Gives `container` an address in one of the networks of the sandbox whose main container is `hub`.
    pub(crate) async fn attach(&self, hub: &str, container: &str, address: Ipv4Addr) -> Result<(), EngineError> {
        let failed = |error: io::Error| broken(container, &format!("it cannot join its sandbox's network: {error}"));
        let hub = self.opener(hub).await?.sockets().await.map_err(failed)?.into_hub();
        self.change(container, Change::Attach(address, hub)).await.map(drop).map_err(failed)
    }

    pub(super) async fn opener(&self, container: &str) -> Result<Arc<Opener>, EngineError> {
        let supervised = self.connected(container)?;
        let open = async || {
            let begun = self.begun()?;
            let listener = begun.listen(container, |files, name| files.bind(name, OPEN_SOCKET)).await?;
            Ok(Arc::new(Opener::new(supervised.link.clone(), begun.door(container, supervised.pid, listener))))
        };
        Box::pin(supervised.opener.get_or_try_init(open)).await.cloned()
    }

    /// Uses the router only if this process lacks the rights.
    async fn change(&self, container: &str, change: Change) -> io::Result<Sockets> {
        let sockets = self.opener(container).await.map_err(io::Error::other)?.sockets().await?;
        match blocking(move || (sockets.apply(&change), sockets, change)).await {
            (Err(error), sockets, change) if error.kind() == io::ErrorKind::PermissionDenied => {
                let begun = self.begun().map_err(io::Error::other)?;
                let router = Box::pin(self.router.claim(&self.api, &begun.files, Role::Router, claim_router)).await;
                let router = router.map_err(io::Error::other)?;
                blocking(move || sockets.apply_by(router, &change).map(|()| sockets)).await
            }
            (applied, sockets, _) => applied.map(|()| sockets),
        }
    }
}

/// What an earlier process of the worker has left in the namespace of this process.
pub(super) async fn found_at(pid: i32) -> Routing {
    let found = blocking(move || is_routed(Path::new(&format!("/proc/{pid}/net")))).await;
    if found.unwrap_or(false) { Routing::Unserved } else { Routing::None }
}

/// What an earlier command has sent must not be judged by the next command's rules. Returns whether all is gone.
fn discard_leftovers(Listeners { connections, queries }: &Listeners) -> bool {
    let is_empty = |error: io::Error| error.kind() == WouldBlock;
    (0..LEFTOVERS_MAX).any(|_| connections.accept().is_err_and(is_empty) && queries.recv(&mut [0]).is_err_and(is_empty))
}

fn share(Listeners { connections, queries }: &Listeners) -> io::Result<Routed> {
    Ok(Routed { connections: connections.try_clone()?.try_into()?, queries: queries.try_clone()?.try_into()? })
}
