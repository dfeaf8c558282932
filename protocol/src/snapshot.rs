//! The names of committed snapshots.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::features::Build;
use crate::hashes::{ImageHash, RecipeHash};
use crate::ids::Fence;

/// The image reference of a committed snapshot: `longshore/w1f0…:3c5e…-2` (ephemeral, one per attempt) or
/// `longshore/cache:9b1d…-40ae…` (under a cache key).
#[derive(
    Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, derive_more::Display,
)]
#[serde(transparent)]
pub struct SnapshotId(pub String);

impl SnapshotId {
    /// The name of an attempt's ephemeral (temporary) snapshot. It consists of the worker, the execution and the
    /// attempt's number.
    pub fn ephemeral(fence: &Fence) -> Self {
        // Convert the worker's id, because a repository name must be in lower case.
        let owner = fence.owner.as_str().to_ascii_lowercase();
        Self(format!("longshore/{owner}:{}-{}", fence.execution.to_hex(), fence.attempt))
    }

    /// The name of a recipe's cached snapshot, without the image hash. [`on_image`](Self::on_image) completes the name.
    pub fn cached(recipe: &RecipeHash) -> Self {
        Self(format!("longshore/cache:{recipe}"))
    }

    /// The name of a *staged* snapshot: an image or a cached snapshot with sources added to it (P36). `description`
    /// must cover everything that determines its files. The snapshot is evicted and deleted like a cached snapshot.
    pub fn staged(description: &[u8], image: ImageHash) -> Self {
        Self::cached(&RecipeHash::of(&[b"staged ", description].concat())).on_image(image)
    }

    /// Completes the name of a [cached](Self::cached) snapshot by appending the hash of its base image.
    #[must_use]
    pub fn on_image(&self, image: ImageHash) -> Self {
        Self(format!("{self}-{image}"))
    }

    /// The local name for a base image that was copied from another host. The copy is not tagged with the name that the
    /// user wrote, because it would then shadow newer versions of the image (P24).
    pub fn of_image(image: ImageHash) -> Self {
        Self(format!("longshore/image:{image}"))
    }

    /// Whether an image reference points to one of Longshore's snapshots or built images, however the reference is
    /// spelled. Such images contain a tenant's files.
    pub fn is_named_by(reference: &str) -> bool {
        let short = ["docker.io/", "index.docker.io/"].iter().find_map(|hub| reference.strip_prefix(hub));
        let tag = short.unwrap_or(reference).strip_prefix("longshore/").and_then(|rest| rest.split_once(':'));
        // The tags of snapshots and built images begin with at least 32 hex digits, which an ordinary version tag never
        // does.
        tag.is_some_and(|(_, tag)| tag.bytes().take_while(u8::is_ascii_hexdigit).count() >= 32)
    }

    /// Whether this id names a [base image](Self::of_image) from another host.
    pub fn is_image(&self) -> bool {
        self.0.starts_with("longshore/image:")
    }

    /// Whether this id names an image that a worker has [built](Build).
    pub fn is_built(&self) -> bool {
        self.0.split_once(':').is_some_and(|(repository, _)| repository == Build::REPOSITORY)
    }

    /// The worker in the name of an [ephemeral](Self::ephemeral) snapshot, in lower case.
    pub fn owner(&self) -> Option<&str> {
        let (owner, _) = self.0.strip_prefix("longshore/")?.split_once(':')?;
        (!self.is_cached() && !self.is_image() && !self.is_built()).then_some(owner)
    }

    /// Whether this snapshot's name equals `name`. For a cached snapshot, `name` may omit the trailing image hash.
    pub fn is_under(&self, name: &Self) -> bool {
        let rest = self.0.strip_prefix(&name.0);
        rest.is_some_and(|rest| rest.is_empty() || name.is_cached() && rest.starts_with('-'))
    }

    /// Whether the snapshot belongs to a cache key.
    pub fn is_cached(&self) -> bool {
        self.0.starts_with("longshore/cache:")
    }

    /// The image reference.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_snapshot_matches_its_recipe_without_the_image() {
        let recipe = SnapshotId(format!("longshore/cache:{}", "ab".repeat(20)));
        let whole = recipe.on_image(ImageHash::of(b"image"));
        assert!(whole.is_under(&recipe) && whole.is_under(&whole) && !recipe.is_under(&whole));
        // An ephemeral name ends in the attempt's number: `-1` must not match as a prefix of `-12`.
        let ephemeral = |n: u32| SnapshotId(format!("longshore/w:{}-{n}", "0a".repeat(16)));
        assert!(ephemeral(1).is_under(&ephemeral(1)) && !ephemeral(12).is_under(&ephemeral(1)));
    }
}
