//! Prepares a container for its next command.

use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use std::time::Duration;

use longshore_engine::{Cleaned, ContainerName, EngineError};
use longshore_protocol::process::blocking;
use longshore_supervisor::overlay::walk;
use longshore_supervisor::wire::{self, Clean, Undo};
use tokio::time::timeout;

use super::link::Request;
use super::supervisors::{Supervised, Supervisors};

/// The timeout for cleaning a container. The supervisor removes what a step left in volumes and memory: at worst a slow
/// `rm -r`.
const CLEAN: Duration = Duration::from_mins(2);

/// The maximum number of leftover Unix sockets that the worker lists for the supervisor to delete. This many paths fit
/// into one frame. If there are more sockets, the supervisor searches for them itself.
const SOCKETS_MAX: usize = 500;

impl Supervisors {
    /// Removes all that a command left behind, except its files.
    pub(crate) async fn clean(&self, container: &ContainerName) -> Result<Cleaned, EngineError> {
        let supervised = self.require(container).await?;
        let sockets = match supervised.layer.clone() {
            Some(layer) => blocking(move || sockets(&layer).ok()).await,
            None => None,
        };
        let cleaned = supervised.clean(sockets, Undo::default()).await?;
        self.note_contents(container.as_str(), cleaned.contents);
        Ok(cleaned.unfit.map_or(Cleaned::Ready, |because| Cleaned::Unfit { because }))
    }
}

impl Supervised {
    /// Sends a [`Clean`], and waits for its answer.
    pub(super) async fn clean(&self, sockets: Option<Vec<String>>, undo: Undo) -> Result<wire::Cleaned, EngineError> {
        let clean = Clean { volumes: self.image.volumes.clone(), sockets, undo };
        let call = self.link.call(|answer| Request::Clean(clean, answer));
        let slow = EngineError::Slow { operation: "clean", limit: CLEAN };
        timeout(CLEAN, call).await.unwrap_or(Err(slow))
    }
}

/// Lists the Unix socket files in a container's writable layer, by their paths in the container. Fails if the worker
/// cannot read the layer. The supervisor must then search the container's whole file system instead.
///
/// Nothing runs in the container that could change the layer meanwhile, and links are not followed. The supervisor
/// checks each path before it removes anything.
fn sockets(layer: &Path) -> io::Result<Vec<String>> {
    let mut found = Vec::new();
    walk(layer, |path, _, kind| -> io::Result<()> {
        if kind.is_socket() {
            let path = path.to_str().ok_or_else(|| io::Error::other("the name is not UTF-8, as JSON needs it"))?;
            found.push(format!("/{path}"));
            if found.len() > SOCKETS_MAX {
                return Err(io::Error::other("too many sockets to list"));
            }
        }
        Ok(())
    })?;
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn sockets_are_found_and_links_are_not_followed() {
        let elsewhere = tempfile::tempdir().unwrap();
        let _outside = UnixListener::bind(elsewhere.path().join("outside")).unwrap();
        let layer = tempfile::tempdir().unwrap();
        fs::create_dir_all(layer.path().join("a/b")).unwrap();
        fs::write(layer.path().join("a/file"), "").unwrap();
        let _inside = UnixListener::bind(layer.path().join("a/b/sock")).unwrap();
        std::os::unix::fs::symlink(elsewhere.path(), layer.path().join("link")).unwrap();
        assert_eq!(sockets(layer.path()).unwrap(), ["/a/b/sock"]);
        assert!(sockets(&layer.path().join("nowhere")).is_err());
    }
}
