//! Who may use a pool, and what its steps may ask for. The coordinator checks a run by this, and the worker each job again.

use std::collections::BTreeMap;

use glob::{MatchOptions, Pattern};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::features::Egress;
use crate::ids::PoolName;
use crate::job::{Network, StepSpec};

/// Among the pools: all that are not named.
pub const OTHER_POOLS: &str = "*";

/// What the tenant of a repository's forks begins with. Only a pool with [`forks`](PoolRules::forks) takes their steps.
pub const FORK_TENANTS: &str = "forks/";

/// The operator's rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Policy {
    /// By the pool's name, or `*` for all others. A pool without rules allows everything.
    pub pools: BTreeMap<String, PoolRules>,
}

/// What a pool allows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "independent keys of a file")]
pub struct PoolRules {
    /// Who may use it; by default every tenant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenants: Option<Vec<String>>,
    /// Whether pull requests from forks may use it, whatever `tenants` says.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub forks: bool,
    /// Patterns of the images of steps and services; by default any. `*` stands for any text without a `/`, `**/` for
    /// any parts of a path.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub images: Option<Vec<String>>,
    /// The networks beside `none`. `internet` includes `allow`.
    pub networks: Vec<NetworkKind>,
    /// Whether steps may have services.
    pub services: bool,
    /// Whether those may be privileged.
    pub privileged: bool,
    /// Whether images may be built. A build has the Engine's network, any base image, and no limits.
    pub builds: bool,
    /// Whether steps may have `sudo: true`.
    pub sudo: bool,
}

/// A step's `network`, without its names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum NetworkKind {
    /// Only its own loopback.
    None,
    /// The names in its list.
    Allow,
    /// Public addresses.
    Internet,
    /// Whatever the Engine's bridge reaches.
    Bridge,
}

/// One thing that a step asks for and its pool does not allow.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Breach {
    /// The step's key that asks for it.
    pub key: String,
    /// The rule's key in the policy.
    pub rule: String,
    /// For people.
    pub message: String,
}

/// The image that a step starts from.
#[derive(Clone, Copy, Debug)]
pub enum StartImage<'a> {
    /// It has a parent, or builds its image.
    None,
    /// This one.
    Named(&'a str),
    /// Rows or other steps decide all after this beginning.
    BeginsWith(&'a str),
}

impl Policy {
    /// `None` if the pool allows everything.
    pub fn of(&self, pool: &PoolName) -> Option<&PoolRules> {
        self.pools.get(pool.as_str()).or_else(|| self.pools.get(OTHER_POOLS))
    }
}

impl PoolRules {
    /// Checks one of [`images`](Self::images).
    pub fn check_pattern(pattern: &str) -> Result<(), String> {
        Pattern::new(pattern).map(drop).map_err(|error| format!("`{pattern}` is no pattern: {}", error.msg))
    }

    /// All that a tenant's step may not do here.
    pub fn breaches(&self, tenant: &str, step: &StepSpec, image: StartImage<'_>) -> Vec<Breach> {
        let (features, pool, mut found) = (&step.features, &step.pool, Vec::new());
        let mut check = |is_breach: bool, key: &str, rule: &str, what: &dyn Fn() -> String| {
            if is_breach {
                let message = format!("pool `{pool}` does not allow {} (rule `{rule}` of its policy)", what());
                found.push(Breach { key: key.to_owned(), rule: rule.to_owned(), message });
            }
        };
        if tenant.starts_with(FORK_TENANTS) {
            check(!self.forks, "pool", "forks", &|| "pull requests from forks".to_owned());
            if !self.forks {
                return found;
            }
        } else if self.tenants.as_ref().is_some_and(|tenants| !tenants.iter().any(|it| it == tenant)) {
            // Its other rules are none of this tenant's business.
            check(true, "pool", "tenants", &|| format!("tenant {tenant}"));
            return found;
        }
        let network = NetworkKind::of(step);
        check(!self.allows_network(network), "network", "networks", &|| {
            format!("the network `{}`", <&str>::from(network))
        });
        check(features.shape.sudo && !self.sudo, "sudo", "sudo", &|| "`sudo`".to_owned());
        check(features.build.is_some() && !self.builds, "image", "builds", &|| "building images".to_owned());
        match image {
            _ if features.build.is_some() => {}
            StartImage::None => {}
            StartImage::Named(name) => {
                check(!self.allows_image(name), "image", "images", &|| format!("the image {name}"));
            }
            StartImage::BeginsWith(start) => check(!self.allows_images_from(start), "image", "images", &|| {
                format!("every image that begins with `{start}`")
            }),
        }
        check(!features.services.is_empty() && !self.services, "services", "services", &|| "services".to_owned());
        for service in features.services.iter().filter(|_| self.services) {
            let (name, is_built) = (&service.name, service.build.is_some());
            check(service.privileged && !self.privileged, "services", "privileged", &|| {
                format!("the privileged service `{name}`")
            });
            check(is_built && !self.builds, "services", "builds", &|| format!("building the image of `{name}`"));
            check(!is_built && !self.allows_image(&service.image), "services", "images", &|| {
                format!("the image {} of `{name}`", service.image)
            });
        }
        found
    }

    fn allows_network(&self, network: NetworkKind) -> bool {
        let has = |kind| self.networks.contains(&kind);
        network == NetworkKind::None || has(network) || (network == NetworkKind::Allow && has(NetworkKind::Internet))
    }

    fn allows_image(&self, name: &str) -> bool {
        // Or `python*` would fit `python.example.org/other`.
        let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
        let fits = |pattern: &String| Pattern::new(pattern).is_ok_and(|pattern| pattern.matches_with(name, options));
        self.images.as_ref().is_none_or(|patterns| patterns.iter().any(fits))
    }

    /// Only a pattern that ends in `**` fits whatever follows.
    fn allows_images_from(&self, start: &str) -> bool {
        let fits = |pattern: &String| pattern.strip_suffix("**").is_some_and(|fixed| start.starts_with(fixed));
        self.images.as_ref().is_none_or(|patterns| patterns.iter().any(fits))
    }
}

impl NetworkKind {
    fn of(step: &StepSpec) -> Self {
        match (step.network, &step.features.egress) {
            (Network::Bridge, _) => Self::Bridge,
            (Network::None, Some(Egress::Internet)) => Self::Internet,
            (Network::None, Some(Egress::Allow(_))) => Self::Allow,
            (Network::None, None) => Self::None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_does_not_reach_into_another_registry() {
        let rules =
            PoolRules { images: Some(vec!["python:*".into(), "reg.test/ci/**".into()]), ..PoolRules::default() };
        for (name, fits) in [
            ("python:3.12", true),
            ("python:5000/other", false),
            ("python", false),
            ("reg.test/ci/a/b:1", true),
            ("reg.test/cid/a", false),
        ] {
            assert_eq!(rules.allows_image(name), fits, "{name}");
        }
        assert_eq!(
            ["reg.test/ci/task-", "reg.test/ci", "python:", ""].map(|it| rules.allows_images_from(it)),
            [true, false, false, false]
        );
    }
}
