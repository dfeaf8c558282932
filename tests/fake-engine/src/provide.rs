//! Provides secrets and caches to a running command. A cache is copied in when the command starts and copied out when
//! it ends, so concurrent commands that share a cache do not see each other's files.

use longshore_engine::{CacheMount, ContainerName, EngineError, HostCache, Provided};

use crate::container::Container;
use crate::files::{Files, Node};
use crate::state::EngineState;

impl EngineState {
    pub(crate) fn provide(&mut self, name: &ContainerName, provided: &Provided) -> Result<(), EngineError> {
        let container = &self.containers[name];
        if let Some(busy) = provided.caches.iter().find(|wanted| self.is_locked(container, wanted)) {
            return Err(EngineError::Busy { path: busy.path.clone() });
        }
        let mut added = Vec::new();
        for (dir, cache) in container.caches() {
            let entries = self.caches.get(&cache).into_iter().flatten();
            added.extend(entries.map(|(below, node)| (format!("{dir}{below}"), node.clone())));
        }
        added.extend(provided.files().map(|file| (container.path_of(file), Node::File("".into()))));
        if let Some(row) = &provided.row {
            added.push((Files::resolve("", Provided::row_path(!container.direct)), Node::File(row.clone().into())));
        }
        for secret in &provided.secrets {
            added.extend(
                secret.file.iter().map(|path| (Files::resolve("", path), Node::File(secret.value.clone().into()))),
            );
        }
        for (path, node) in added {
            let mut files = container.files();
            files.make_dirs(path.rsplit_once('/').map_or("", |(parent, _)| parent));
            files.put(path, node);
        }
        self.container(name)?.provided = provided.clone();
        Ok(())
    }

    /// Takes back a command's secrets and caches after it has ended.
    pub(crate) fn release(&mut self, name: &ContainerName) {
        let Some(container) = self.containers.get_mut(name) else { return };
        let provided = std::mem::take(&mut container.provided);
        let mut files = container.files();
        for path in provided.secrets.iter().filter_map(|secret| secret.file.as_ref()) {
            files.remove(&Files::resolve("", path));
        }
        for (dir, cache) in container.caches() {
            let entries = files.below(&dir).map(|(path, node)| (path[dir.len()..].to_owned(), node.clone()));
            self.caches.insert(cache, entries.collect());
        }
    }

    fn is_locked(&self, container: &Container, wanted: &CacheMount) -> bool {
        self.containers.values().any(|other| {
            let mut conflicting = other.provided.caches.iter().filter(|held| held.exclusive || wanted.exclusive);
            conflicting.any(|held| other.cache_at(&held.path) == container.cache_at(&wanted.path))
        })
    }
}

impl Container {
    /// Its caches, each with its directory.
    pub(crate) fn caches(&self) -> impl Iterator<Item = (String, HostCache)> {
        let caches = self.spec.shape.caches.iter();
        caches.map(|cache| (Files::resolve("", &cache.path), HostCache::volume(&self.spec.tenant, &cache.key)))
    }

    fn cache_at(&self, path: &str) -> Option<HostCache> {
        self.caches().find(|(dir, _)| *dir == Files::resolve("", path)).map(|(_, cache)| cache)
    }
}
