//! The containers and images that clients know by name. They live as long as this process.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bollard::models::ImageInspect;
use jiff::Timestamp;
use longshore_protocol::process::random;
use longshore_protocol::pull::{DEFAULT_REGISTRY, split_registry};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::container::{Container, State};
use crate::error::{Error, Result};
use crate::fleet::Fleet;
use crate::log::Log;
use crate::spec::Spec;

/// How many digits of an id Docker shows.
const SHORT_ID: usize = 12;

pub(crate) struct Table {
    pub(crate) fleet: Fleet,
    containers: Mutex<BTreeMap<String, Arc<Container>>>,
    /// The id of the container that has each name.
    names: Mutex<BTreeMap<String, String>>,
    /// By their [familiar] names.
    pub(crate) images: Mutex<BTreeMap<String, ImageInspect>>,
    /// The name of each image id that was seen. Hosts can have different ids for one name.
    references: Mutex<BTreeMap<String, String>>,
    /// The names and ids of removed containers. `docker inspect` tries them as images, which must not start a pull.
    removed: Mutex<BTreeSet<String>>,
    /// How many containers the fleet has lost.
    pub(crate) lost: AtomicUsize,
}

impl Table {
    pub(crate) fn new(fleet: Fleet) -> Self {
        Self {
            fleet,
            containers: Mutex::default(),
            names: Mutex::default(),
            images: Mutex::default(),
            references: Mutex::default(),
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
        let reference = self.reference(spec.config.image.as_deref().unwrap_or_default());
        let mut service = spec.service(platform);
        service["image"] = reference.as_str().into();
        let sandbox = self.fleet.create(&name, service).await?;
        let (program, image) = sandbox.image().await?;
        spec.complete(&program, &image)?;
        let container = Arc::new(Container {
            id: id.clone(),
            name: Mutex::default(),
            image_id: self.remember(reference, image).id.unwrap_or_default(),
            created: Timestamp::now(),
            spec,
            sandbox,
            log: Log::new()?,
            state: watch::Sender::default(),
            execs: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
        });
        self.rename(&container, &name)?;
        self.containers.lock().insert(id.clone(), Arc::clone(&container));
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
        if self.containers.lock().remove(&container.id).is_some() {
            let name = container.name.lock().clone();
            self.names.lock().remove(&name);
            self.removed.lock().extend([name, container.id.clone()]);
        }
        container.state.send_modify(|state| state.is_removed = true);
        container.sandbox.remove().await;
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
        let reference = self.reference(name);
        if let Some(known) = self.images.lock().get(&reference) {
            return Ok(known.clone());
        }
        if self.removed.lock().contains(name) {
            return Err(Error::not_found(format!("No such image: {reference}")));
        }
        self.pull(reference).await
    }

    pub(crate) async fn pull(&self, reference: String) -> Result<ImageInspect> {
        let image = self.fleet.pull(&reference).await?;
        Ok(self.remember(reference, image))
    }

    /// The name by which the fleet knows an image. An id means nothing on another host.
    pub(crate) fn reference(&self, name: &str) -> String {
        let id = format!("sha256:{}", name.trim_start_matches("sha256:"));
        let references = self.references.lock();
        let found =
            references.range(id.clone()..).next().filter(|(known, _)| name.len() >= SHORT_ID && known.starts_with(&id));
        found.map_or_else(|| familiar(name), |(_, reference)| reference.clone())
    }

    fn remember(&self, reference: String, image: ImageInspect) -> ImageInspect {
        self.references.lock().extend(image.id.clone().map(|id| (id, reference.clone())));
        let (digests, tags) = [reference.clone()].into_iter().partition(|it| it.contains('@'));
        let named = ImageInspect { repo_tags: Some(tags), repo_digests: Some(digests), ..image };
        self.images.lock().insert(reference, named.clone());
        named
    }
}

/// 32 random hex digits.
pub(crate) fn half_id() -> String {
    format!("{:016x}{:016x}", random(), random())
}

/// A reference as Docker shows it: with a tag, and without Docker Hub's prefixes.
fn familiar(reference: &str) -> String {
    let (registry, path) = split_registry(reference);
    let name = if registry == DEFAULT_REGISTRY { path.trim_start_matches("library/") } else { reference };
    if path.contains(':') { name.to_owned() } else { format!("{name}:latest") }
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
