//! Computes cache keys. A [`Recipe`] lists the inputs that determine a step's files, and its hash is part of the cached
//! snapshot's name.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::features::Features;
use crate::hashes::BlobHash;
pub use crate::hashes::RecipeHash;
use crate::ids::PoolName;
use crate::job::{Command, Network, StepSpec};

/// Everything that determines a step's files, except the image that they start from. The hash of this record is the
/// first half of a cached snapshot's name, the [hash of the image](crate::ImageHash) the second.
///
/// Add every new field that changes a step's files. Omit an unset field from the JSON, so that snapshots of older
/// versions are still found.
#[derive(Clone, Debug, Serialize)]
pub struct Recipe<'a> {
    /// The step's tenant. It is part of the key, because tenants must not share files.
    tenant: &'a str,
    /// The cache key that the user wrote, if any. It is hashed instead of the contents of the step's sources.
    key: Option<&'a str>,
    /// The hash of the parent step's recipe. `None` if the step starts from an image instead of a parent.
    parent: Option<&'a RecipeHash>,
    command: &'a Command,
    /// The environment, sorted by name, because the order does not matter to a command.
    env: BTreeMap<&'a str, &'a str>,
    workdir: Option<&'a str>,
    user: Option<&'a str>,
    /// The content hash and target of each source. If the user gave a key, only the target is included.
    sources: Vec<(&'a str, &'a str)>,
    /// The hash of the files that `cache.files` names. Like `key`, it replaces the hashes of the sources.
    #[serde(skip_serializing_if = "Option::is_none")]
    files: Option<&'a BlobHash>,
    #[serde(skip_serializing_if = "Option::is_none")]
    network: Option<Network>,
    /// The step's pool, unless it is the default. The pool is part of the key, because a test that passed on one kind
    /// of host says nothing about another.
    #[serde(skip_serializing_if = "Option::is_none")]
    pool: Option<&'a PoolName>,
    /// The step's features that affect its files. Secrets are included by name only. Inputs and values of other steps
    /// are added later: see [`RecipeHash::with`].
    #[serde(rename = "extras", skip_serializing_if = "Features::is_empty")] // released cache keys hash this name
    features: Features,
}

impl<'a> Recipe<'a> {
    /// Collects the inputs of a step's cache key. `sources` pairs the hash of each source directory with its target
    /// path in the container.
    pub fn new(
        tenant: &'a str,
        key: Option<&'a str>,
        parent: Option<&'a RecipeHash>,
        spec: &'a StepSpec,
        sources: impl Iterator<Item = (&'a BlobHash, &'a str)>,
    ) -> Self {
        let sources = sources.map(|(blob, target)| (if key.is_none() { blob.as_str() } else { "" }, target));
        Self {
            tenant,
            key,
            parent,
            command: &spec.command,
            env: spec.env.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect(),
            workdir: spec.workdir.as_deref(),
            user: spec.user.as_deref(),
            sources: sources.collect(),
            files: None,
            network: (spec.network != Network::default()).then_some(spec.network),
            pool: (spec.pool != PoolName::default()).then_some(&spec.pool),
            features: deciding(&spec.features),
        }
    }

    /// Adds the hash of the files that `cache.files` names, if it names any.
    #[must_use]
    pub fn with_files(mut self, files: Option<&'a BlobHash>) -> Self {
        if files.is_some() {
            self.sources.iter_mut().for_each(|(blob, _)| *blob = "");
        }
        Self { files, ..self }
    }

    /// The hash that names this recipe's snapshots.
    pub fn hash(&self) -> RecipeHash {
        RecipeHash::of(&serde_json::to_vec(self).expect("a record of texts is JSON"))
    }
}

/// Returns a copy of `features` with only the settings that belong in a cache key. It omits resource limits, and the
/// tars of build contexts, whose timestamps differ in every checkout.
fn deciding(features: &Features) -> Features {
    let mut features = Features { build: None, ..features.clone() }; // the build counts as the image
    features.fresh = false;
    features.pull = None; // the key has the image's content
    features.disk_bytes = None;
    features.shape.shm_bytes = None;
    features.shape.ulimits.clear();
    for build in features.services.iter_mut().filter_map(|service| service.build.as_mut()) {
        build.blob.take_if(|_| build.content.is_some());
    }
    features
}

#[cfg(test)]
mod tests {
    use std::iter::empty;

    use super::*;
    use crate::ImageHash;

    fn spec(script: &str) -> StepSpec {
        let json = serde_json::json!({
            "command": {"script": {"script": script, "shell": ["/bin/sh", "-e"]}},
            "env": {"A": "1", "B": "2"},
            "timeout_ms": 1000,
            "grace_ms": 1000,
        });
        serde_json::from_value(json).unwrap()
    }

    fn hash(key: Option<&str>, spec: &StepSpec) -> RecipeHash {
        Recipe::new("t", key, None, spec, empty()).hash()
    }

    #[test]
    fn a_change_that_affects_files_changes_the_recipe() {
        let plain = spec("make");
        let key = Some("k");
        let first = hash(key, &plain);
        let parent = hash(None, &plain);
        let with = |change: fn(&mut StepSpec)| {
            let mut changed = plain.clone();
            change(&mut changed);
            hash(key, &changed)
        };
        let others = [
            hash(Some("other"), &plain),
            hash(key, &spec("make install")),
            Recipe::new("other", key, None, &plain, empty()).hash(),
            Recipe::new("t", key, Some(&parent), &plain, empty()).hash(),
            with(|spec| spec.command = Command::Argv(vec!["make".to_owned()])),
            with(|spec| drop(spec.env.insert("A".to_owned(), "2".to_owned()))),
            with(|spec| spec.workdir = Some("/src".to_owned())),
            with(|spec| spec.user = Some("1000".to_owned())),
            with(|spec| spec.network = Network::Bridge),
            with(|spec| spec.pool = "gpu".parse().unwrap()),
        ];
        for (n, other) in others.iter().enumerate() {
            assert_ne!(*other, first, "change {n}");
        }
    }

    #[test]
    fn a_change_that_affects_no_files_keeps_the_recipe() {
        let plain = spec("make");
        let mut changed = StepSpec { timeout_ms: 5, exclusive: true, ..plain.clone() };
        changed.env.swap_indices(0, 1);
        changed.resources.cpus = Some(2.0);
        changed.features.fresh = true;
        assert_eq!(hash(None, &changed), hash(None, &plain));
    }

    #[test]
    fn a_key_replaces_the_content_of_sources_but_not_their_targets() {
        let with = |key, content, target| {
            Recipe::new("t", key, None, &spec("make"), [(&BlobHash::of(content), target)].into_iter()).hash()
        };
        assert_eq!(with(Some("k"), b"a", "/src"), with(Some("k"), b"b", "/src"));
        assert_ne!(with(Some("k"), b"a", "/src"), with(Some("k"), b"a", "/app"));
        assert_ne!(with(None, b"a", "/src"), with(None, b"b", "/src"));
    }

    /// Snapshots outlive upgrades. If the recipe were serialized differently, no existing snapshot would be found.
    #[test]
    fn a_recipe_keeps_its_hash_across_versions() {
        assert_eq!(hash(Some("k"), &spec("make")).to_string(), "21f035182c1f29cd0e336586a0613c3af59350a4");
        assert_eq!(ImageHash::of(b"image").to_string().len(), 32);
    }
}
