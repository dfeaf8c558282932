//! What a client can ask for when it creates or resumes a sandbox, in any protocol.

use std::collections::BTreeMap;

use longshore_core::journal::Millis;
use longshore_documents::sandboxes::{OnTimeout, Ports, Sizes};
use longshore_protocol::features::Egress;
use longshore_wire::sandboxes::Extras;

use crate::patience::Patience;

/// The settings that a client requests for a new sandbox.
#[derive(Clone)]
pub struct Wanted {
    /// How long the sandbox may run before it times out.
    pub timeout_ms: Millis,
    /// What happens when the sandbox times out.
    pub on_timeout: OnTimeout,
    /// Environment variables, which are added to the template's variables.
    pub env: BTreeMap<String, String>,
    /// Labels by which the owner can search for the sandbox.
    pub metadata: BTreeMap<String, String>,
    /// The network destinations that the sandbox may connect to. `None` means no network.
    pub egress: Option<Egress>,
    /// Who may connect to servers in the sandbox.
    pub ports: Ports,
    /// Overrides for the memory and CPU limits.
    pub sizes: Sizes,
    /// How long the sandbox is kept after a pause. `None` means the default.
    pub retention_ms: Option<Millis>,
    /// How long the client waits for the response.
    pub patience: Patience,
    /// `None` for a client of E2B, which needs bash.
    pub extras: Option<Box<Extras>>,
    /// See [`Sandboxes::inherited`](crate::Sandboxes::inherited).
    pub request_id: Option<String>,
}

/// How a paused sandbox is resumed. If the sandbox is already running, only the timeout applies.
pub struct Resumption {
    /// How long the sandbox may run before it times out.
    pub timeout_ms: Millis,
    /// Whether the sandbox starts anew from its files, even if its processes were kept.
    pub reboots: bool,
    /// Overrides for the memory and CPU limits.
    pub sizes: Sizes,
    /// How long the client waits for the response.
    pub patience: Patience,
}
