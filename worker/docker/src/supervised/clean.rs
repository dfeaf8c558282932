//! Prepares a container for its next command.

use std::time::Duration;

use longshore_engine::{Cleaned, ContainerName, EngineError};
use longshore_protocol::process::blocking;
use longshore_supervisor::overlay::Listing;
use longshore_supervisor::wire::{self, Clean};
use tokio::time::timeout;

use super::link::Request;
use super::roots::Rooted;
use super::supervisors::{Supervised, Supervisors};

/// The timeout for cleaning a container. The supervisor removes what a step left in volumes and memory: at worst a slow
/// `rm -r`.
const CLEAN: Duration = Duration::from_mins(2);

impl Supervisors {
    /// Removes all that a command left behind, except its files.
    pub(crate) async fn clean(&self, container: &ContainerName) -> Result<Cleaned, EngineError> {
        let supervised = self.require(container).await?;
        if let Err(error) = self.check_unsealed(container) {
            return Ok(Cleaned::Unfit { because: error.to_string() });
        }
        self.stop_syncing(container.as_str());
        let sockets = match (self.rooted(container.as_str()), supervised.layer) {
            (Some(Rooted { holder, .. }), _) => match self.in_store(|store| store.list(holder)).await {
                Ok(None) => return Ok(Cleaned::Unfit { because: "a snapshot has taken its files".to_owned() }),
                listed => listed.ok().flatten().and_then(|listing| listing.sockets),
            },
            (None, Some(layer)) => blocking(move || Listing::of(&layer).ok()?.sockets).await,
            (None, None) => None,
        };
        self.clean_listed(container, sockets).await
    }

    /// Like [`clean`](Self::clean), if the caller has listed the socket files. `None` makes the supervisor search.
    pub(crate) async fn clean_listed(
        &self,
        container: &ContainerName,
        sockets: Option<Vec<String>>,
    ) -> Result<Cleaned, EngineError> {
        let cleaned = self.require(container).await?.clean(sockets).await?;
        self.note_contents(container.as_str(), cleaned.contents);
        if let Some(path) = cleaned.blocking_table {
            return Err(EngineError::BlockingTable { path });
        }
        Ok(cleaned.unfit.map_or(Cleaned::Ready, |because| Cleaned::Unfit { because }))
    }
}

impl Supervised {
    /// Sends a [`Clean`], and waits for its answer.
    pub(super) async fn clean(&self, sockets: Option<Vec<String>>) -> Result<wire::Cleaned, EngineError> {
        let clean = Clean { volumes: self.image.volumes.clone(), sockets };
        let call = self.link.call(|answer| Request::Clean(clean, answer));
        let slow = EngineError::Slow { operation: "clean", limit: CLEAN };
        timeout(CLEAN, call).await.unwrap_or(Err(slow))
    }
}
