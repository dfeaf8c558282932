//! Gives access to the Engine's layer directories, and finds those of a container.

use std::io;
use std::path::Path;

use bollard::models::ContainerInspectResponse;
use longshore_engine::EngineError;
use longshore_protocol::process::blocking;
use longshore_supervisor::overlay::{LayerStore, Overlay, viewer};

use super::helper::Role;
use super::supervisors::Supervisors;
use crate::api::errors;
use crate::containers::layer_of;

impl Supervisors {
    /// Makes one call to the layers in `home`, through the viewer if the worker is not root.
    pub(crate) async fn in_layers<T: Send + 'static>(
        &self,
        home: &Path,
        call: impl FnOnce(LayerStore) -> io::Result<T> + Send + 'static,
    ) -> Result<T, EngineError> {
        let begun = self.begun()?;
        let store = if begun.duty.uses_viewer {
            Box::pin(self.viewer.claim(&self.api, begun, Role::Viewer(home), viewer::claim_store)).await
        } else {
            LayerStore::own()
        };
        ask(store, home, call).await
    }

    /// The root of a running container, if its upper directory is a complete layer.
    pub(crate) async fn plain_overlay(
        &self,
        container: &str,
        inspected: &ContainerInspectResponse,
    ) -> Result<Overlay, EngineError> {
        let pid = self.connected(container)?.pid;
        let upper = layer_of(inspected);
        let sandboxed = self.runtime().and(inspected.id.clone());
        let find = move || {
            let overlay = match sandboxed {
                Some(id) => Overlay::of_sandboxed(pid, &id, upper.as_deref())?,
                None => Overlay::of(pid, upper.as_deref())?,
            };
            overlay.check_plain().map(|()| overlay)
        };
        blocking(find).await.map_err(|error| errors::refused("layers", 400, error.to_string()))
    }
}

/// Makes one call about the layers in `directory`.
pub(super) async fn ask<T: Send + 'static>(
    store: io::Result<LayerStore>,
    directory: &Path,
    call: impl FnOnce(LayerStore) -> io::Result<T> + Send + 'static,
) -> Result<T, EngineError> {
    let store = store.map_err(|error| errors::refused("supervise", 500, error.to_string()))?;
    let answer = blocking(move || call(store)).await;
    answer.map_err(|error| errors::refused("layers", 500, format!("{}: {error}", directory.display())))
}
