//! What a worker can do, and what a job needs (P28).
//!
//! A worker ignores the fields that it does not know, so it would run a newer job wrongly and report it as passed. To
//! prevent that, each feature that requires support in the worker has a [`Capability`].
//! [`Features::needs`](crate::features::Features::needs) returns the capabilities that a step requires.

use std::borrow::Cow;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use strum::VariantArray;

use crate::capacity::Capacity;

/// One thing that a worker can do. INVARIANT: the variants are in the order of their releases.
///
/// A release adds at most one, which all of its features share: a worker has either all of them or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, VariantArray)]
#[serde(rename_all = "snake_case")]
pub enum Capability {
    /// The worker understands `push`, `fetch`, `resolve` and `evict`. Since 0.2.0.
    Transfers,
    /// The worker understands the job fields `extras` and `keep_failed`, and the control messages `drain` and `debug`.
    /// Since 0.2.0.
    Features,
    /// The worker builds an image that is based on another built image. Since 0.3.0.
    ChainedBuilds,
    /// The worker passes a row of a data set (`for_each`) to the step's command. Since 0.3.0.
    Rows,
    /// The worker supports the step option `fresh`, which forces a new container. Since 0.3.0.
    Fresh,
    /// The worker has devices for `resources.gpus`. Since 0.3.0. Only the steps that use GPUs need this capability, not
    /// their whole run.
    Gpus,
    /// The worker supports `sudo`, `resources.disk`, and the networks `internet` and `allow`. Since 0.3.0.
    Guards,
    /// The worker serves sandboxes. Since 0.3.0.
    Sandboxes,
    /// The worker reads a step's `reports`. Since 0.3.0.
    Reports,
    /// The worker passes a secret under the variable name in the secret's `env`. Since 0.3.0.
    RenamedSecrets,
    /// The worker applies deltas (changes since an earlier upload) to sources, and updates the sources in a cached
    /// snapshot. Since 0.4.0.
    SourceUpdates,
    /// The worker follows a pull policy. Since 0.4.0.
    Pull,
    /// The worker knows snapshots that are no ordinary images, on its Engine and in transfers. Since 0.4.0.
    ExchangedLayers,
    /// The worker gives a step its own Docker Engine. Since 0.4.0.
    Docker,
    /// The worker pushes images for steps. Since 0.4.0.
    Push,
    /// The worker serves sandboxes that have services, volumes, GPUs or an entrypoint. Since 0.4.0.
    EquippedSandboxes,
    /// The worker gives a step its share of a list of tests. Since 0.4.0.
    Split,
    /// The worker confines untrusted code in the ways that 0.5.0 has added, such as a sandbox's `cap_drop` and
    /// `read_only`, shares the store of layers with the other workers of its Engine, pushes with its own login, and
    /// mounts shared data sets. Since 0.5.0. A worker without supervisors lacks this capability.
    Confinement,
    /// A capability from a later version. No worker of this version has it.
    #[serde(other)]
    Unknown,
}

impl Capability {
    /// A human-readable description of the pipeline features that need this capability.
    fn used_by(self) -> &'static str {
        match self {
            Self::Transfers => "snapshots that move between hosts",
            Self::Features => "outputs, values, secrets, services, caches, a built image or another key of 0.2.0",
            Self::ChainedBuilds => "an image that begins with another built image",
            Self::Rows => "`for_each`",
            Self::Fresh => "`fresh`",
            Self::Gpus => "`resources.gpus`",
            Self::Guards => "`sudo`, `resources.disk`, or the network `internet` or `allow`",
            Self::Sandboxes => "a sandbox",
            Self::Reports => "`reports`",
            Self::RenamedSecrets => "a secret with `env`",
            Self::SourceUpdates => "sources that are sent as changes to earlier ones",
            Self::Pull => "`pull`",
            Self::ExchangedLayers => "a snapshot with exchanged layers",
            Self::Docker => "`docker`",
            Self::Push => "`push`",
            Self::EquippedSandboxes => "a sandbox with services, volumes, GPUs or an entrypoint",
            Self::Split => "`split`",
            Self::Confinement => "`datasets`, `login: worker`, or a sandbox with `cap_drop` or `read_only`",
            Self::Unknown => "something of a later version",
        }
    }
}

/// A set of capabilities. In JSON it is a list of their names.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "Vec<Capability>", into = "Vec<Capability>")]
pub struct Capabilities(u32);

impl Capabilities {
    /// The empty set, which every worker satisfies.
    pub const NONE: Self = Self(0);

    /// What a worker of this version can do.
    pub fn of_this_version() -> Self {
        Capability::VARIANTS.iter().copied().filter(|it| *it != Capability::Unknown).collect()
    }

    /// What a worker of this version can do with this capacity.
    pub fn of_worker(capacity: Capacity) -> Self {
        Self::of_this_version().without(Self::NONE.with_if(capacity.gpus == 0, Capability::Gpus))
    }

    /// The capabilities of a version 0.2.0 worker. Jobs that need only these capabilities use the pool's second job
    /// queue, which 0.1.0 workers do not read.
    pub fn of_second_queue() -> Self {
        [Capability::Transfers, Capability::Features].into_iter().collect()
    }

    /// The capabilities that version 0.3.0 knows.
    pub fn of_third_release() -> Self {
        Capability::VARIANTS.iter().copied().take_while(|it| *it != Capability::SourceUpdates).collect()
    }

    /// Returns the set with `capability` added if `is_wanted`.
    #[must_use]
    pub fn with_if(self, is_wanted: bool, capability: Capability) -> Self {
        Self(self.0 | u32::from(is_wanted) << capability as u32)
    }

    /// The capabilities that are in either set.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The capabilities of this set that are not in `other`.
    #[must_use]
    pub fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Whether the set contains `capability`.
    pub fn has(self, capability: Capability) -> bool {
        self.0 >> capability as u32 & 1 == 1
    }

    /// Whether the set contains every capability in `needs`.
    pub fn covers(self, needs: Self) -> bool {
        needs.without(self).is_empty()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        *self == Self::NONE
    }

    /// Iterates over the capabilities in the set.
    pub fn each(self) -> impl Iterator<Item = Capability> {
        Capability::VARIANTS.iter().copied().filter(move |capability| self.has(*capability))
    }
}

impl FromIterator<Capability> for Capabilities {
    fn from_iter<T: IntoIterator<Item = Capability>>(all: T) -> Self {
        all.into_iter().fold(Self::NONE, |set, capability| set.with_if(true, capability))
    }
}

impl From<Vec<Capability>> for Capabilities {
    fn from(all: Vec<Capability>) -> Self {
        all.into_iter().collect()
    }
}

impl From<Capabilities> for Vec<Capability> {
    fn from(set: Capabilities) -> Self {
        set.each().collect()
    }
}

impl fmt::Debug for Capabilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.each()).finish()
    }
}

/// Describes the pipeline features that need these capabilities.
impl fmt::Display for Capabilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.each().map(Capability::used_by).collect::<Vec<_>>().join(" and "))
    }
}

/// The schema allows any strings, because later versions add names.
impl JsonSchema for Capabilities {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Capabilities".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        Vec::<String>::json_schema(generator)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p28_no_worker_has_what_it_does_not_know() {
        let read = |json| serde_json::from_str::<Capabilities>(json).unwrap();
        let own = Capabilities::of_this_version();
        assert_eq!(
            serde_json::to_string(&own).unwrap(),
            r#"["transfers","features","chained_builds","rows","fresh","gpus","guards","sandboxes","reports","renamed_secrets","source_updates","pull","exchanged_layers","docker","push","equipped_sandboxes","split","confinement"]"#
        );
        assert!(own.covers(read(r#"["chained_builds"]"#)));
        assert!(!own.covers(read(r#"["chained_builds", "teleport"]"#)));
        assert!(read(r#"["transfers", "teleport", "features"]"#).covers(Capabilities::of_second_queue()));
    }
}
