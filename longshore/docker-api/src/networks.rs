//! The networks that clients know by name. Each container has the network of its own sandbox, and reaches no other
//! container. So only one container at a time may run in a network that a client has created.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use axum::http::StatusCode;
use jiff::Timestamp;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, TryAcquireError};

use crate::body::refusal;
use crate::error::{Error, Result};
use crate::spec::Spec;
use crate::table::half_id;

pub(crate) const COMPOSE_HINT: &str = "; containers reach each other with `longshore sandbox create --compose`";

/// The networks that every Engine has, each with its driver.
const BUILT_IN: [(&str, &str); 3] = [("bridge", "bridge"), ("host", "host"), ("none", "null")];

/// The networks by their names.
pub(crate) struct Networks(Mutex<BTreeMap<String, Arc<Network>>>);

pub(crate) struct Network {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) driver: &'static str,
    pub(crate) created: Timestamp,
    pub(crate) labels: HashMap<String, String>,
    pub(crate) is_internal: bool,
    pub(crate) is_attachable: bool,
    /// The running container holds the only permit. Removing the network closes the semaphore.
    occupancy: Arc<Semaphore>,
}

/// A container's membership in a network.
pub(crate) struct Endpoint {
    pub(crate) network: Arc<Network>,
    pub(crate) aliases: Vec<String>,
}

impl Default for Networks {
    fn default() -> Self {
        let network = |(name, driver): (&str, _)| (name.to_owned(), Arc::new(Network { driver, ..Network::new(name) }));
        Self(Mutex::new(BUILT_IN.map(network).into()))
    }
}

impl Networks {
    pub(crate) fn add(&self, network: Network) -> Result<()> {
        let mut all = self.0.lock();
        if network.is_built_in() || network.name == "default" {
            return Err(forbidden(format!("{} is a pre-defined network and cannot be created", network.name)));
        } else if all.contains_key(&network.name) {
            return Err(Error::conflict(format!("network with name {} already exists", network.name)));
        }
        all.insert(network.name.clone(), Arc::new(network));
        Ok(())
    }

    pub(crate) fn remove(&self, name: &str) -> Result<()> {
        let network = self.find(name)?;
        if network.is_built_in() {
            return Err(forbidden(format!("{name} is a pre-defined network and cannot be removed")));
        }
        let _vacant =
            network.occupancy.try_acquire().map_err(|_| forbidden(format!("network {name} has active endpoints")))?;
        network.occupancy.close();
        self.0.lock().remove(&network.name);
        Ok(())
    }

    /// Finds a network by its name, or by the beginning of its id.
    pub(crate) fn find(&self, name: &str) -> Result<Arc<Network>> {
        let all = self.0.lock();
        let mut by_id = all.values().filter(|network| network.id.starts_with(name));
        let found = all.get(name).or_else(|| by_id.next().filter(|_| by_id.next().is_none()));
        found.cloned().ok_or_else(|| unknown(name))
    }

    pub(crate) fn all(&self) -> Vec<Arc<Network>> {
        self.0.lock().values().cloned().collect()
    }

    /// The endpoints that a container asks for.
    pub(crate) fn endpoints(&self, spec: &Spec, ignores_host: bool) -> Result<Vec<Endpoint>> {
        let mode = spec.host.network_mode.as_ref().filter(|mode| !["", "default"].contains(&mode.as_str()));
        let default = (mode.is_none() && spec.aliases.is_empty()).then_some("default");
        let mut endpoints: Vec<Endpoint> = Vec::new();
        for name in spec.aliases.keys().chain(mode).map(String::as_str).chain(default) {
            if name.starts_with("container:") {
                return Err(refusal("NetworkMode", COMPOSE_HINT));
            }
            let network = self.find(if name == "default" { "bridge" } else { name })?;
            if network.name == "host" && !ignores_host {
                let hint =
                    " `host`; to use the sandbox's network instead, use `longshore docker --ignore-host-network`";
                return Err(refusal("NetworkMode", hint));
            }
            let aliases = spec.aliases.get(name).cloned().unwrap_or_default();
            if network.is_built_in() && !aliases.is_empty() {
                return Err(refusal("Aliases", " outside the networks that a client has created"));
            }
            if endpoints.iter().all(|known| known.network.id != network.id) {
                endpoints.push(Endpoint { network, aliases });
            }
        }
        Ok(endpoints)
    }
}

impl Network {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            id: half_id() + &half_id(),
            name: name.to_owned(),
            driver: "bridge",
            created: Timestamp::now(),
            labels: HashMap::new(),
            is_internal: false,
            is_attachable: false,
            occupancy: Arc::new(Semaphore::new(1)),
        }
    }

    pub(crate) fn is_built_in(&self) -> bool {
        BUILT_IN.iter().any(|(name, _)| *name == self.name)
    }
}

/// Keeps other containers from starting in these networks until the result is dropped.
pub(crate) fn occupy(endpoints: &[Endpoint]) -> Result<Vec<OwnedSemaphorePermit>> {
    let permit = |network: &Network| {
        Arc::clone(&network.occupancy).try_acquire_owned().map_err(|error| match error {
            TryAcquireError::Closed => unknown(&network.name),
            TryAcquireError::NoPermits => Error::invalid(format!(
                "Longshore does not serve a second running container in the network `{}`{COMPOSE_HINT}",
                network.name
            )),
        })
    };
    endpoints.iter().map(|it| &*it.network).filter(|network| !network.is_built_in()).map(permit).collect()
}

/// Whether a container with these endpoints reaches nothing outside itself.
pub(crate) fn is_offline(endpoints: &[Endpoint]) -> bool {
    endpoints.iter().any(|it| it.network.name == "none") || endpoints.iter().all(|it| it.network.is_internal)
}

/// The names under which Docker's DNS server would know a container. A longer name is not a host name.
pub(crate) fn own_names<'a>(endpoints: &'a [Endpoint], container: &'a str) -> impl Iterator<Item = &'a str> {
    const BYTES_MAX: usize = 63;
    let created = endpoints.iter().filter(|it| !it.network.is_built_in());
    let names = created.flat_map(move |it| it.aliases.iter().map(String::as_str).chain([container]));
    names.filter(|name| name.len() <= BYTES_MAX)
}

fn unknown(name: &str) -> Error {
    Error::not_found(format!("network {name} not found"))
}

fn forbidden(message: String) -> Error {
    Error::Refused(StatusCode::FORBIDDEN, message)
}
