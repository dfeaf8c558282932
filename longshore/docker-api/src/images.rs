//! The images that clients know by name. Their files stay on the fleet, and a tag is another name for what the fleet
//! pulls.

use std::collections::BTreeMap;

use bollard::models::ImageInspect;
use longshore_protocol::pull::{DEFAULT_REGISTRY, split_registry};

use crate::error::{Error, Result};
use crate::table::SHORT_ID;

#[derive(Default)]
pub(crate) struct Images {
    /// By their [familiar] names.
    named: BTreeMap<String, Known>,
    /// The reference of each image id that was seen. Hosts can have different ids for one reference.
    references: BTreeMap<String, String>,
}

struct Known {
    /// The name by which the fleet knows the image.
    reference: String,
    image: ImageInspect,
}

impl Images {
    /// The name by which the fleet knows an image. Neither an id nor a client's tag means anything to a host.
    pub(crate) fn reference(&self, name: &str) -> String {
        let familiar = familiar(name);
        let known = self.by_id(name).map(|(_, reference)| reference);
        known.or_else(|| self.named.get(&familiar).map(|it| &it.reference)).cloned().unwrap_or(familiar)
    }

    /// Describes an image, with all of its names.
    pub(crate) fn find(&self, name: &str) -> Option<ImageInspect> {
        let known = match self.by_id(name) {
            Some((id, reference)) => {
                let same_id = self.named.values().find(|it| it.image.id.as_ref() == Some(id));
                same_id.or_else(|| self.named.values().find(|it| it.reference == *reference))
            }
            None => self.named.get(&familiar(name)),
        };
        known.map(|known| self.described(&known.image))
    }

    pub(crate) fn all(&self) -> Vec<ImageInspect> {
        let distinct: BTreeMap<_, _> = self.named.values().map(|it| (&it.image.id, &it.image)).collect();
        distinct.into_values().map(|image| self.described(image)).collect()
    }

    /// Lists an image under `name`, unless that is an id.
    pub(crate) fn remember(&mut self, name: &str, reference: String, image: ImageInspect) {
        self.references.extend(image.id.clone().map(|id| (id, reference.clone())));
        if self.by_id(name).is_none() {
            self.named.insert(familiar(name), Known { reference, image });
        }
    }

    /// Takes a name off the list, or all names of an id. Returns those names.
    pub(crate) fn forget(&mut self, name: &str, is_forced: bool) -> Result<Vec<String>> {
        let image = self.find(name).ok_or_else(|| Error::not_found(format!("No such image: {}", familiar(name))))?;
        let names: Vec<_> = match self.by_id(name) {
            Some(_) => self.names_of(&image).collect(),
            None => vec![familiar(name)],
        };
        if names.len() > 1 && !is_forced {
            return Err(Error::conflict(format!("unable to delete {name} (must be forced): it has several names")));
        }
        self.named.retain(|known, _| !names.contains(known));
        Ok(names)
    }

    /// The whole id and the reference, if `name` is the beginning of an id.
    fn by_id(&self, name: &str) -> Option<(&String, &String)> {
        let id = format!("sha256:{}", name.trim_start_matches("sha256:"));
        self.references.range(id.clone()..).next().filter(|(known, _)| name.len() >= SHORT_ID && known.starts_with(&id))
    }

    fn names_of(&self, image: &ImageInspect) -> impl Iterator<Item = String> {
        self.named.iter().filter(|(_, it)| it.image.id == image.id).map(|(name, _)| name.clone())
    }

    fn described(&self, image: &ImageInspect) -> ImageInspect {
        let (digests, tags) = self.names_of(image).partition(|name| name.contains('@'));
        ImageInspect { repo_tags: Some(tags), repo_digests: Some(digests), ..image.clone() }
    }
}

/// A reference as Docker shows it: with a tag, and without Docker Hub's prefixes.
pub(crate) fn familiar(reference: &str) -> String {
    let (registry, path) = split_registry(reference);
    let name = if registry == DEFAULT_REGISTRY { path.trim_start_matches("library/") } else { reference };
    if path.contains(':') { name.to_owned() } else { format!("{name}:latest") }
}
