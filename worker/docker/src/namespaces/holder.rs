//! Manages *holders*: containers that each keep one pooled network namespace alive. A holder has an empty image, and
//! runs only an idle supervisor.

use std::collections::HashMap;
use std::sync::Arc;

use bollard::models::{ContainerCreateBody, ContainerSummary, HostConfig};
use longshore_engine::EngineError;
use longshore_protocol::WorkerId;
use longshore_protocol::job::{Network, Resources};
use longshore_protocol::process::blocking;

use super::sockets::{Process, Sockets};
use crate::api::{Api, errors};
use crate::containers::{self, Ipv6, names_of};
use crate::images::{EMPTY_IMAGE, ensure_empty_image};
use crate::supervised::Supervisors;

/// The process limit of a container that only keeps a network namespace alive. Its supervisor is the only process, and
/// starts no others.
const PIDS_MAX: u32 = 8;

pub(super) struct Holder {
    /// The id of the container that keeps the network namespace alive.
    pub(super) id: String,
    /// The first process of the container that keeps the network namespace alive.
    pub(super) process: Process,
    /// The sockets that exist in the network namespace while no step uses it: the supervisor's connection, and the
    /// Engine's own socket.
    pub(super) own: Sockets,
    /// The tenant whose containers have used the namespace, or `None` if it was never used.
    pub(super) tenant: Option<String>,
    pub(super) usage: Use,
}

/// Who uses a namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Use {
    Free,
    /// The container with this name is using the namespace.
    By(String),
    /// The namespace is no longer in use, and is being checked for leftover sockets.
    Checked,
    /// The namespace will never be used again. It will be removed for this reason.
    Discarded(&'static str),
}

/// An existing container that keeps a network namespace alive, as listed by the Engine.
pub(super) struct Found {
    pub(super) number: u32,
    id: String,
    running: bool,
    /// The name of the step container that is using this network namespace, if any.
    user: Option<String>,
}

/// The result of inspecting a container that keeps an unused network namespace alive.
struct Facts {
    holder: Holder,
    /// Whether the namespace's `/etc/resolv.conf` names the worker's name server, as it does since 0.4.0.
    resolves: bool,
}

/// Creates, takes over and removes the containers that keep pooled network namespaces alive.
pub(super) struct Holders {
    pub(super) api: Api,
    pub(super) supervisors: Arc<Supervisors>,
    pub(super) ipv6: Arc<Ipv6>,
}

/// The name of the container that keeps a worker's network namespace with this number alive.
pub(super) fn name(worker: &WorkerId, number: u32) -> String {
    format!("{}{number}", prefix(worker))
}

fn prefix(worker: &WorkerId) -> String {
    format!("longshore.{worker}.net.")
}

impl Holders {
    /// Lists all containers that hold network namespaces for a worker, whether they are running or not.
    pub(super) async fn list(&self, worker: &WorkerId) -> Result<Vec<Found>, EngineError> {
        // List all containers, because the only sign that a namespace is in use is the network mode of the container
        // that has joined it.
        let all = self.api.list_containers(None).await?;
        let users: HashMap<String, String> = all.iter().filter_map(joined).collect();
        let found = all.iter().filter_map(|container| {
            let number = names_of(container).next()?.strip_prefix(&prefix(worker))?.parse().ok()?;
            let id = container.id.clone()?;
            let running = container.state.as_ref().is_some_and(|state| state.to_string() == "running");
            Some(Found { number, user: users.get(&id).cloned(), id, running })
        });
        Ok(found.collect())
    }

    /// Creates a container that holds a new network namespace. After an error, no container with its name is left.
    pub(super) async fn make(&self, worker: &WorkerId, number: u32) -> Result<Holder, EngineError> {
        ensure_empty_image(&self.api).await?;
        let name = name(worker, number);
        let limits = Resources { pids: Some(PIDS_MAX), ..Resources::default() };
        let body = ContainerCreateBody {
            image: Some(EMPTY_IMAGE.to_owned()),
            host_config: Some(HostConfig {
                // Disable `TIME_WAIT`, because a server's socket in that state would make the next step's `bind` fail.
                sysctls: Some(HashMap::from([("net.ipv4.tcp_max_tw_buckets".to_owned(), "0".to_owned())])),
                cap_add: None, // a holder only waits
                ..containers::host_config(&limits)
            }),
            ..Default::default()
        };
        // Containers that join this container's network namespace inherit its host name and its `/etc/hosts`.
        let body = containers::own_network(body, Network::None, self.ipv6.is_there());
        self.supervisors.create(&name, body, None, Resources::default()).await?;
        match self.facts(&name).await {
            Ok(facts) => Ok(facts.holder),
            Err(error) => {
                if let Err(error) = self.supervisors.remove(&name).await {
                    tracing::warn!(container = name, %error, "an unusable network namespace could not be removed");
                }
                Err(error)
            }
        }
    }

    /// Takes over a container that holds a network namespace for an earlier process of this worker. If the namespace
    /// cannot be used, its [`Use`] says why.
    pub(super) async fn adopt(&self, worker: &WorkerId, found: Found) -> Holder {
        let name = name(worker, found.number);
        let discarded = |because| Holder {
            id: found.id.clone(),
            process: Process::NONE,
            own: Sockets::default(),
            tenant: None,
            usage: Use::Discarded(because),
        };
        if !found.running {
            return discarded("dead");
        }
        // P17: reconnect to the container's supervisor even while the namespace is in use, because a supervisor without
        // a worker eventually exits.
        if let Err(error) = self.supervisors.resume(&name).await {
            tracing::debug!(container = name, %error, "a pooled network namespace cannot be adopted");
            return discarded("dead");
        }
        if let Some(user) = found.user {
            // A step's container is using the namespace, so there is no way to count the sockets that the namespace has
            // when idle. Without that count, the namespace cannot be reused.
            return Holder { usage: Use::By(user), ..discarded("unknown") };
        }
        match self.facts(&name).await {
            Ok(facts) if !facts.resolves => discarded("outdated"),
            Ok(facts) => facts.holder,
            Err(error) => {
                tracing::debug!(container = name, %error, "a pooled network namespace is not empty");
                discarded("sockets")
            }
        }
    }

    async fn facts(&self, name: &str) -> Result<Facts, EngineError> {
        let inspected = self.api.inspect(name).await?;
        let resolves = inspected.host_config.and_then(|host| host.dns).is_some_and(|servers| !servers.is_empty());
        let pid = inspected.state.and_then(|state| state.pid).and_then(|pid| u32::try_from(pid).ok()).unwrap_or(0);
        let unreadable = |error: std::io::Error| {
            let reason = format!("the network of {name}, process {pid}, cannot be looked at: {error}");
            errors::refused("hold", 500, reason)
        };
        let process = blocking(move || Process::of(pid)).await.map_err(unreadable)?;
        let own = process.settled(|_| true).await.map_err(unreadable)?;
        let holder = Holder { id: inspected.id.unwrap_or_default(), process, own, tenant: None, usage: Use::Free };
        Ok(Facts { holder, resolves })
    }
}

/// Returns the id of the container whose network `container` has joined, and the name of `container`.
fn joined(container: &ContainerSummary) -> Option<(String, String)> {
    let mode = container.host_config.as_ref()?.network_mode.as_ref()?;
    Some((mode.strip_prefix("container:")?.to_owned(), names_of(container).next()?.to_owned()))
}
