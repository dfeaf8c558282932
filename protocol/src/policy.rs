//! Who may use a pool, and what its steps may ask for. The coordinator checks each run against the policy, and the
//! worker checks each job again.

use std::collections::BTreeMap;

use glob::{MatchOptions, Pattern};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::DEFAULT_TENANT;
use crate::features::Egress;
use crate::ids::{DatasetName, PoolName};
use crate::job::{Network, StepSpec};
use crate::runners::RunnerPolicy;

/// The key in `pools` that applies to every pool without an entry of its own.
pub const OTHER_POOLS: &str = "*";

/// The name prefix of the tenants that run pull requests from forks. Only a pool with [`forks`](PoolRules::forks)
/// accepts their steps.
pub const FORK_TENANTS: &str = "forks/";

/// The operator's policy, which restricts who may use each pool and what its steps may do.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Policy {
    /// The rules by pool name, with `*` for all other pools. A pool without rules allows everything.
    pub pools: BTreeMap<String, PoolRules>,
    /// How the jobs of repositories with runners are run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runners: Option<RunnerPolicy>,
    /// The pushes that may use a worker's own login at a registry. By default, none may.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub worker_logins: Vec<LoginGrant>,
    /// Who may read each shared data set. One that is not listed is only for the tenant `default`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub datasets: DatasetGrants,
}

/// The readers of shared data sets, by the data sets' names.
pub type DatasetGrants = BTreeMap<String, DatasetGrant>;

/// Who may read a shared data set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DatasetGrant {
    /// The tenants that may read the data set. `*` stands for all of them.
    pub tenants: Vec<String>,
    /// Whether pull requests from forks may read the data set, whatever `tenants` says.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forks: bool,
}

/// The data sets of a step that its tenant may not read. The message does not reveal whether they exist.
pub fn dataset_breaches(grants: &DatasetGrants, tenant: &str, step: &StepSpec) -> Vec<Breach> {
    let may_read = |name: &DatasetName| match grants.get(name.as_str()) {
        None => tenant == DEFAULT_TENANT,
        Some(grant) if tenant.starts_with(FORK_TENANTS) => grant.forks,
        Some(grant) => grant.tenants.iter().any(|it| it == tenant || it == "*"),
    };
    let refused = step.features.shape.datasets.iter().map(|mount| &mount.name).filter(|name| !may_read(name));
    let breach = |name| Breach {
        key: "datasets".to_owned(),
        rule: "datasets".to_owned(),
        message: format!("tenant {tenant} may not read the data set `{name}` (rule `datasets` of the policy)"),
    };
    refused.map(breach).collect()
}

/// Lets the runs of some branches and tags push with `login: worker`. A pull request never qualifies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LoginGrant {
    /// The tenant that owns the runs.
    pub tenant: String,
    /// Patterns for the image repositories that the runs may push to, without tags. They are written like the `images`
    /// of a pool.
    pub images: Vec<String>,
    /// Patterns of branches.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub branches: Vec<String>,
    /// Patterns of Git tags.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// The only Git repository whose runs qualify, as `HOST/OWNER/NAME`. By default, all of the tenant's repositories do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repository: Option<String>,
}

/// What a pool allows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "independent keys of a file")]
pub struct PoolRules {
    /// Who may use the pool; by default every tenant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenants: Option<Vec<String>>,
    /// Whether pull requests from forks may use the pool, whatever `tenants` says.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub forks: bool,
    /// Patterns for the images that steps and services may use; by default any. `*` stands for any text without a `/`,
    /// `**/` for any parts of a path.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub images: Option<Vec<String>>,
    /// The networks that are allowed in addition to `none`. `internet` includes `allow`.
    pub networks: Vec<NetworkKind>,
    /// Whether steps may have services.
    pub services: bool,
    /// Whether services may be privileged, which `docker` needs too.
    pub privileged: bool,
    /// Whether images may be built. Builds are not restricted: they use the Docker Engine's network, can start from any
    /// base image, and have no resource limits.
    pub builds: bool,
    /// Whether steps may have `sudo: true`.
    pub sudo: bool,
}

/// The kind of a step's `network`, without the list of host names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum NetworkKind {
    /// The step can reach only its own loopback interface.
    None,
    /// The step can reach the hosts in its allow list.
    Allow,
    /// The step can reach public addresses.
    Internet,
    /// The step can reach whatever the Docker Engine's bridge reaches.
    Bridge,
}

/// One thing that a step asks for and its pool does not allow.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Breach {
    /// The step setting that violates the policy, such as `network` or `image`.
    pub key: String,
    /// The policy setting that is violated, such as `networks` or `images`.
    pub rule: String,
    /// A human-readable description of the violation.
    pub message: String,
}

/// The image that a step starts from.
#[derive(Clone, Copy, Debug)]
pub enum StartImage<'a> {
    /// The step has a parent, or builds its image.
    None,
    /// The step starts from the image with this name.
    Named(&'a str),
    /// Only this prefix of the image's name is known. The rest is filled in later, from a data set row or from another
    /// step's output.
    BeginsWith(&'a str),
}

impl Policy {
    /// The rules of a pool. `None` if the pool allows everything.
    pub fn of(&self, pool: &PoolName) -> Option<&PoolRules> {
        self.pools.get(pool.as_str()).or_else(|| self.pools.get(OTHER_POOLS))
    }
}

impl LoginGrant {
    /// Whether the grant names this tenant and this image repository. The run's ref must be checked too.
    pub fn covers(&self, tenant: &str, image_repository: &str) -> bool {
        self.tenant == tenant && matches_any(&self.images, image_repository)
    }
}

fn matches_any(patterns: &[String], image: &str) -> bool {
    // `*` must not match `/`, or `python*` would match `python.example.org/other`.
    let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
    patterns.iter().any(|pattern| Pattern::new(pattern).is_ok_and(|pattern| pattern.matches_with(image, options)))
}

impl PoolRules {
    /// Validates one pattern of the [`images`](Self::images) list.
    pub fn check_pattern(pattern: &str) -> Result<(), String> {
        Pattern::new(pattern).map(drop).map_err(|error| format!("`{pattern}` is not a valid pattern: {}", error.msg))
    }

    /// All violations of this pool's rules by a tenant's step.
    pub fn breaches(&self, tenant: &str, step: &StepSpec, image: StartImage<'_>) -> Vec<Breach> {
        let features = &step.features;
        let pool = &step.pool;
        let mut found = Vec::new();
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
            // Do not reveal the pool's other rules to a tenant that may not use the pool.
            check(true, "pool", "tenants", &|| format!("tenant {tenant}"));
            return found;
        }
        let network = NetworkKind::of(step);
        check(!self.allows_network(network), "network", "networks", &|| {
            format!("the network `{}`", <&str>::from(network))
        });
        check(features.shape.sudo && !self.sudo, "sudo", "sudo", &|| "`sudo`".to_owned());
        let is_built =
            features.build.is_some() || matches!(image, StartImage::Named(name) if features.continues_build(name));
        check(is_built && !self.builds, "image", "builds", &|| "building images".to_owned());
        match image {
            _ if is_built => {}
            StartImage::None => {}
            StartImage::Named(name) => {
                check(!self.allows_image(name), "image", "images", &|| format!("the image {name}"));
            }
            StartImage::BeginsWith(start) => check(!self.allows_images_from(start), "image", "images", &|| {
                format!("every image that begins with `{start}`")
            }),
        }
        let has_services = features.services.iter().any(|service| !service.docker);
        check(has_services && !self.services, "services", "services", &|| "services".to_owned());
        check(features.has_docker() && !self.services, "docker", "services", &|| "`docker`".to_owned());
        check(features.has_docker() && !self.privileged, "docker", "privileged", &|| "`docker`".to_owned());
        // Like a service, a volume has no limit on the disk.
        check(features.volume_mounts().count() > 0 && !self.services, "volumes", "services", &|| "volumes".to_owned());
        for service in features.services.iter().filter(|_| self.services) {
            let name = &service.name;
            let key = if service.docker { "docker" } else { "services" };
            let is_built = service.build.is_some();
            check(service.privileged && !service.docker && !self.privileged, key, "privileged", &|| {
                format!("the privileged service `{name}`")
            });
            check(is_built && !self.builds, key, "builds", &|| format!("building the image of `{name}`"));
            check(!is_built && !self.allows_image(&service.image), key, "images", &|| {
                format!("the image {} of `{name}`", service.image)
            });
        }
        found
    }

    fn allows_network(&self, network: NetworkKind) -> bool {
        let has = |kind| self.networks.contains(&kind);
        network == NetworkKind::None || has(network) || (network == NetworkKind::Allow && has(NetworkKind::Internet))
    }

    /// Whether steps of the pool may use an image of this name.
    pub fn allows_image(&self, name: &str) -> bool {
        self.images.as_ref().is_none_or(|patterns| matches_any(patterns, name))
    }

    /// Whether every image whose name begins with `start` is allowed. Only a pattern that ends in `**` is guaranteed to
    /// match however the name continues.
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
