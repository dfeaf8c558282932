//! Keeps track of the placeholder images that wait for the files of containers.

use std::collections::HashMap;
use std::sync::Arc;

use longshore_supervisor::overlay::PlaceholderLayer;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

/// What has been prepared for one container's snapshot.
#[derive(Default)]
pub(crate) struct Prepared {
    /// The name of the placeholder image, while the Engine might have it.
    pub(crate) image: Option<String>,
    /// The top layer of the placeholder image. `None` once an exchange may have filled it.
    pub(crate) placeholder: Option<PlaceholderLayer>,
}

#[derive(Clone, Default)]
pub(crate) struct Preparation {
    /// Locked while the placeholder is loaded or filled.
    pub(crate) prepared: Arc<Mutex<Prepared>>,
    /// Cancelled when the container writes nothing more.
    pub(crate) has_ended: CancellationToken,
}

/// The preparations, by the name of their container.
pub(super) type Preparations = Arc<parking_lot::Mutex<HashMap<String, Preparation>>>;
