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

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "sha256:0123456789abcdef";

    fn image(id: &str) -> ImageInspect {
        ImageInspect { id: Some(id.to_owned()), ..ImageInspect::default() }
    }

    /// One image with the names `a:latest` and `own:1`, and another one.
    fn images() -> Images {
        let mut images = Images::default();
        images.remember("a", "a:latest".to_owned(), image(ID));
        images.remember("own:1", "a:latest".to_owned(), image(ID));
        images.remember("0@sha256:ff", "0@sha256:ff".to_owned(), image("sha256:fedcba9876543210"));
        images
    }

    #[test]
    fn a_familiar_name_has_a_tag_and_no_prefix_of_docker_hub() {
        for (reference, expected) in [
            ("docker.io/library/alpine", "alpine:latest"),
            ("docker.io/some/tool:1", "some/tool:1"),
            ("localhost:5000/library/tool", "localhost:5000/library/tool:latest"),
        ] {
            assert_eq!(familiar(reference), expected);
        }
    }

    #[test]
    fn a_tag_and_twelve_digits_of_an_id_stand_for_the_reference_that_was_pulled() {
        let images = images();
        for name in ["a", "own:1", ID, "0123456789ab"] {
            assert_eq!(images.reference(name), "a:latest");
            assert_eq!(images.find(name).unwrap().repo_tags.unwrap(), ["a:latest", "own:1"]);
        }
        for name in ["0123456789a", "0123456789aa", "b"] {
            assert_eq!(images.reference(name), format!("{name}:latest"));
            assert_eq!(images.find(name), None);
        }
        let digests: Vec<_> = images.all().into_iter().map(|image| image.repo_digests.unwrap()).collect();
        assert_eq!(digests, [vec![], vec!["0@sha256:ff"]]);
    }

    #[test]
    fn the_id_that_another_host_has_for_a_reference_finds_the_same_image() {
        let mut images = images();
        let other = "sha256:aaaaaaaaaaaaaaaa";
        images.remember(other, "a:latest".to_owned(), image(other));
        assert_eq!(images.find(other).unwrap().id.unwrap(), ID);
        assert_eq!(images.all().len(), 2);
    }

    #[test]
    fn an_id_with_several_names_is_forgotten_only_by_force() {
        let mut images = images();
        assert!(images.forget(ID, false).unwrap_err().to_string().contains("must be forced"));
        assert_eq!(images.forget(ID, true).unwrap(), ["a:latest", "own:1"]);
        assert_eq!(images.forget("a", true).unwrap_err().to_string(), "No such image: a:latest");
        assert_eq!(images.forget("fedcba987654", false).unwrap(), ["0@sha256:ff"]);
    }
}
