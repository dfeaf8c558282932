//! The containers, images and networks that clients know by name. They live as long as this process.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bollard::models::ImageInspect;
use jiff::Timestamp;
use longshore_protocol::process::random;
use parking_lot::Mutex;
use tokio::sync::{broadcast, watch};

use crate::container::{Container, Event, State};
use crate::error::{Error, Result};
use crate::fleet::Fleet;
use crate::images::{Images, familiar};
use crate::log::Log;
use crate::mounts::{Mounts, Sources};
use crate::networks::Networks;
use crate::spec::Spec;

/// How many digits of an id Docker shows.
pub(crate) const SHORT_ID: usize = 12;

/// How many events a client may fall behind. A thousand containers that start at once cause fewer.
const EVENTS_MAX: usize = 4096;

pub(crate) struct Table {
    pub(crate) fleet: Fleet,
    sources: Arc<Sources>,
    containers: Mutex<BTreeMap<String, Arc<Container>>>,
    /// The id of the container that has each name.
    names: Mutex<BTreeMap<String, String>>,
    pub(crate) images: Mutex<Images>,
    pub(crate) networks: Networks,
    pub(crate) events: broadcast::Sender<Event>,
    /// The names and ids of removed containers. `docker inspect` tries them as images, which must not start a pull.
    removed: Mutex<BTreeSet<String>>,
    /// How many containers the fleet has lost.
    pub(crate) lost: AtomicUsize,
}

impl Table {
    pub(crate) fn new(fleet: Fleet) -> Self {
        Self {
            sources: Sources::new(&fleet.config.mountable),
            fleet,
            containers: Mutex::default(),
            names: Mutex::default(),
            images: Mutex::default(),
            networks: Networks::default(),
            events: broadcast::Sender::new(EVENTS_MAX),
            removed: Mutex::default(),
            lost: AtomicUsize::default(),
        }
    }

    /// This method is cancel-safe.
    pub(crate) async fn create(self: &Arc<Self>, name: &str, platform: &str, mut spec: Spec) -> Result<String> {
        let id = half_id() + &half_id();
        let name = if name.is_empty() {
            format!("longshore_{}", &id[..SHORT_ID])
        } else {
            name.trim_start_matches('/').to_owned()
        };
        check_name(&self.names.lock(), &name)?;
        spec.config.hostname.take_if(|it| it.is_empty());
        spec.config.hostname.get_or_insert_with(|| id[..SHORT_ID].to_owned());
        let endpoints = self.networks.endpoints(&spec, self.fleet.config.ignores_host_network)?;
        let image_name = spec.config.image.clone().unwrap_or_default();
        let reference = self.reference(&image_name);
        let mut service = spec.service(&name, platform, &endpoints);
        service["image"] = reference.as_str().into();
        let mounts = Mounts::open(&spec, &self.sources, &name)?;
        let sandbox = mounts.create_sandbox(&self.fleet, &name, service).await?;
        let (program, image) = sandbox.image().await?;
        mounts.attach(&sandbox, &image).await?;
        spec.complete(&program, &image)?;
        let image_id = image.id.clone().unwrap_or_default();
        self.images.lock().remember(&image_name, reference, image);
        let container = Arc::new(Container {
            id: id.clone(),
            name: Mutex::default(),
            image_id,
            created: Timestamp::now(),
            spec,
            endpoints,
            sandbox,
            mounts,
            log: Log::new()?,
            state: watch::Sender::default(),
            execs: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            events: self.events.clone(),
        });
        self.rename(&container, &name)?;
        self.containers.lock().insert(id.clone(), Arc::clone(&container));
        container.report("create");
        tokio::spawn(Arc::clone(self).clean_up(container));
        Ok(id)
    }

    /// Serves `--rm`, and frees the sandbox of a lost container. That container stays, so that its client learns why.
    async fn clean_up(self: Arc<Self>, container: Arc<Container>) {
        let is_temporary = container.spec.host.auto_remove == Some(true);
        let is_over = |it: &State| it.is_removed || (is_temporary && it.program.is_none() && it.exits > 0);
        while container.until(|state| state.lost.is_some() || is_over(state)).await.lost.is_none() {
            // A restart does not count as an exit.
            let _turn = container.turn.lock().await;
            if is_over(&container.state()) {
                return self.remove(&container).await;
            }
        }
        self.lost.fetch_add(1, Ordering::Relaxed);
        container.sandbox.remove().await;
    }

    pub(crate) async fn remove(&self, container: &Container) {
        container.unmount().await;
        let was_listed = self.containers.lock().remove(&container.id).is_some();
        if was_listed {
            let name = container.name.lock().clone();
            self.names.lock().remove(&name);
            self.removed.lock().extend([name, container.id.clone()]);
        }
        container.state.send_modify(|state| state.is_removed = true);
        container.sandbox.remove().await;
        if was_listed {
            container.until(|state| state.program.is_none()).await;
            container.report("destroy");
        }
    }

    pub(crate) fn rename(&self, container: &Container, name: &str) -> Result<()> {
        let mut names = self.names.lock();
        check_name(&names, name)?;
        names.remove(&std::mem::replace(&mut *container.name.lock(), name.to_owned()));
        names.insert(name.to_owned(), container.id.clone());
        Ok(())
    }

    /// Finds a container by its name, or by the beginning of its id. Fails if the container is lost.
    pub(crate) fn find(&self, name: &str) -> Result<Arc<Container>> {
        let container = self.find_even_lost(name)?;
        container.state().known().map(|_| container)
    }

    pub(crate) fn find_even_lost(&self, name: &str) -> Result<Arc<Container>> {
        let id = self.names.lock().get(name).cloned().unwrap_or_else(|| name.to_owned());
        let containers = self.containers.lock();
        let mut found = containers.range(id.clone()..).take_while(|(known, _)| known.starts_with(&id));
        match (found.next(), found.next()) {
            (Some((_, container)), None) => Ok(Arc::clone(container)),
            (Some(_), Some(_)) => Err(Error::invalid(format!("multiple IDs found with provided prefix: {name}"))),
            (None, _) => Err(Error::not_found(format!("No such container: {name}"))),
        }
    }

    /// All containers, newest first.
    pub(crate) fn all(&self) -> Vec<Arc<Container>> {
        let mut all: Vec<_> = self.containers.lock().values().cloned().collect();
        all.sort_by_key(|container| std::cmp::Reverse(container.created));
        all
    }

    /// Describes an image. Unless it is known already, some host pulls it.
    pub(crate) async fn image(&self, name: &str) -> Result<ImageInspect> {
        if let Some(known) = self.images.lock().find(name) {
            return Ok(known);
        }
        let reference = self.reference(name);
        if self.removed.lock().contains(name) {
            return Err(Error::not_found(format!("No such image: {reference}")));
        }
        self.pull(&reference).await
    }

    /// Afterwards the name stands for the fleet's image, even if it was a client's tag before.
    pub(crate) async fn pull(&self, name: &str) -> Result<ImageInspect> {
        let reference = familiar(name);
        let image = self.fleet.pull(&reference).await?;
        let mut images = self.images.lock();
        images.remember(name, reference, image);
        images.find(name).ok_or_else(Error::unexpected)
    }

    /// See [`Images::reference`].
    pub(crate) fn reference(&self, name: &str) -> String {
        self.images.lock().reference(name)
    }
}

/// 32 random hex digits.
pub(crate) fn half_id() -> String {
    format!("{:016x}{:016x}", random(), random())
}

fn check_name(names: &BTreeMap<String, String>, name: &str) -> Result<()> {
    let is_plain = name.bytes().all(|it| it.is_ascii_alphanumeric() || b"_.-".contains(&it));
    if !is_plain || name.len() < 2 || name.starts_with(['_', '.', '-']) {
        return Err(Error::invalid(format!(
            "Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed"
        )));
    }
    names.get(name).map_or(Ok(()), |id| {
        Err(Error::conflict(format!(
            "Conflict. The container name \"/{name}\" is already in use by container \"{id}\"."
        )))
    })
}
