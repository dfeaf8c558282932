//! Turns a label of the policy into the sandbox that one repository's jobs get.

use longshore_documents::equipment::Equipment;
use longshore_documents::sandboxes::Container;
use longshore_pipeline::{TIMEOUT_MS_MAX, label_value, size_bytes};
use longshore_protocol::features::{Egress, KeptFiles, Service};
use longshore_protocol::runners::{RunnerLabel, RunnerPolicy};
use longshore_sandboxes::InternalSandbox;
use longshore_wire::repositories::labels::{REPOSITORY, RUNNER};
use longshore_wire::repositories::{ForgeKind, Repository};
use reqwest::Url;
use serde::{Deserialize, Serialize};

use crate::error::{Result, RunnerError};

/// The run label of a sandbox in which a layer is made.
const PREPARES: &str = "longshore.prepares";

/// Making a layer takes only `tar`.
const HELPER_BYTES: u64 = 256 << 20;
const HELPER_MS: u64 = 60 * 60 * 1000;

/// Everything that determines a runner, as it was when the runner started.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Profile {
    pub(crate) repository: Repository,
    /// The labels with which the runner registers. With more than its job's, it could take other runners' jobs.
    pub(crate) runs_on: Vec<String>,
    pub(crate) name: String,
    /// Has `docker` only if the repository may use it.
    pub(crate) label: RunnerLabel,
    pub(crate) is_warm: bool,
    /// How often the repository's warm directories had been emptied. New in format 13: a runner without it has
    /// directories that are no longer kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) generation: Option<u64>,
    /// The operator's address or file of the runner program.
    pub(crate) program: Option<String>,
    registry_mirror: Option<String>,
}

impl Profile {
    /// `None` if the fleet does not serve such a job.
    pub(crate) fn of(
        policy: &RunnerPolicy,
        repository: &Repository,
        takes_forks: bool,
        generation: u64,
        runs_on: &[String],
    ) -> Option<Self> {
        let settings = repository.runners?;
        let (name, label) = policy.label_for(runs_on)?;
        Some(Self {
            repository: repository.clone(),
            runs_on: runs_on.to_vec(),
            name: name.clone(),
            label: RunnerLabel { docker: label.docker && (!takes_forks || settings.docker_for_forks), ..label.clone() },
            is_warm: !label.cold && (!takes_forks || settings.warm_for_forks),
            generation: Some(generation),
            program: if repository.forge == ForgeKind::Github { &policy.github } else { &policy.gitea }.clone(),
            registry_mirror: policy.registry_mirror.clone(),
        })
    }

    pub(crate) fn is_github(&self) -> bool {
        self.repository.forge == ForgeKind::Github
    }

    /// A sandbox without a network, in which a layer is added to `files` or to the label's image.
    pub(crate) fn helper(&self, files: Option<KeptFiles>) -> InternalSandbox {
        let equipment = Box::new(Equipment {
            pool: self.label.pool.as_ref().and_then(|pool| pool.parse().ok()),
            is_helper: true,
            labels: [(PREPARES.to_owned(), label_value(&self.name))].into(),
            ..Equipment::default()
        });
        let container =
            Container { image: self.label.image.clone(), files, memory_bytes: HELPER_BYTES, cpus: None, equipment };
        InternalSandbox { tenant: self.repository.tenant.clone(), container, egress: None, timeout_ms: HELPER_MS }
    }

    /// The sandbox of a job. The Git host enforces the job's timeout.
    pub(crate) fn sandbox(&self, files: KeptFiles) -> Result<InternalSandbox> {
        let InternalSandbox { tenant, mut container, .. } = self.helper(Some(files));
        container.memory_bytes = size_bytes(&self.label.memory).map_err(RunnerError::Unusable)?;
        container.equipment.is_helper = false;
        container.cpus = self.label.cpus;
        let labels = [(REPOSITORY, self.repository.label()), (RUNNER, &self.name)];
        container.equipment.labels = labels.map(|(key, value)| (key.to_owned(), label_value(value))).into();
        // As on a machine. Browsers crash with Docker's 64 MiB.
        container.equipment.shape.shm_bytes = Some(container.memory_bytes / 2);
        if self.label.docker {
            let mut engine = Service::docker();
            engine.resources.memory_bytes = Some(container.memory_bytes);
            engine.resources.cpus = container.cpus;
            engine.command.extend(self.registry_mirror.iter().map(|url| format!("--registry-mirror={url}")));
            container.equipment.services.push(engine);
        }
        let mut egress = self.label.network.clone();
        if let Egress::Allow(hosts) = &mut egress {
            let mirror = self.registry_mirror.iter().filter(|_| self.label.docker);
            hosts.extend(mirror.chain([&self.repository.url]).filter_map(|url| host_of(url)));
        }
        Ok(InternalSandbox { tenant, container, egress: Some(egress), timeout_ms: TIMEOUT_MS_MAX })
    }
}

fn host_of(url: &str) -> Option<String> {
    let url = Url::parse(url).ok()?;
    Some(format!("{}:{}", url.host_str()?, url.port_or_known_default()?))
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The profile of a job for the label `small`, to which `fields` are added.
    pub(crate) fn profile(forge: &str, fields: &Value, settings: &Value, takes_forks: bool) -> Profile {
        let mut label = json!({ "image": "runner", "memory": "1GiB" });
        label.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let policy = json!({
            "labels": { "small": label }, "gitea": "/gitea", "github": "/github", "registry_mirror": "https://mirror.test",
        });
        let repository = json!({
            "id": "id", "name": "forge.test/acme/app", "url": "http://forge.test:3000/acme/app.git", "tenant": "team",
            "forge": forge, "public": false, "poll_ms": 1, "badge": "", "added_at_ms": 1, "runners": settings,
        });
        let policy = serde_json::from_value(policy).unwrap();
        let repository = serde_json::from_value(repository).unwrap();
        Profile::of(&policy, &repository, takes_forks, 0, &["small".to_owned()]).unwrap()
    }

    pub(crate) fn on_gitea(fields: &Value) -> Profile {
        profile("gitea", fields, &json!({}), false)
    }

    fn sandbox(fields: &Value) -> InternalSandbox {
        let fixture: Value = serde_json::from_str(include_str!("../fixtures/format-12.json")).unwrap();
        on_gitea(fields).sandbox(serde_json::from_value(fixture["runner_layer"][0]["files"].clone()).unwrap()).unwrap()
    }

    #[test]
    fn a_repository_that_takes_forks_gets_docker_and_warm_directories_only_if_its_settings_say_so() {
        let docker = json!({ "docker": true });
        for (label, settings, takes_forks, expected) in [
            (&docker, json!({}), false, (true, true)),
            (&docker, json!({}), true, (false, false)),
            (&docker, json!({ "docker_for_forks": true }), true, (true, false)),
            (&docker, json!({ "warm_for_forks": true }), true, (false, true)),
            (&json!({ "cold": true }), json!({}), false, (false, false)),
        ] {
            let profile = profile("gitea", label, &settings, takes_forks);
            assert_eq!((profile.label.docker, profile.is_warm), expected, "{label} {settings} {takes_forks}");
        }
    }

    #[test]
    fn each_git_host_has_its_own_program() {
        for forge in ["gitea", "github"] {
            assert_eq!(profile(forge, &json!({}), &json!({}), false).program, Some(format!("/{forge}")));
        }
    }

    #[test]
    fn a_helper_is_small_and_offline_in_the_pool_of_its_label() {
        let helper = on_gitea(&json!({ "pool": "big" })).helper(None);
        assert_eq!((helper.tenant.as_str(), helper.egress, helper.timeout_ms), ("team", None, 3_600_000));
        assert_eq!(helper.container.memory_bytes, 268_435_456);
        let equipment = helper.container.equipment;
        assert!(equipment.is_helper);
        assert_eq!(json!([equipment.pool, equipment.labels]), json!(["big", { "longshore.prepares": "small" }]));
    }

    #[test]
    fn a_job_has_the_limits_of_its_label_and_reaches_its_git_host() {
        let sandbox = sandbox(&json!({ "cpus": 2.0, "network": { "allow": ["a.test"] } }));
        assert_eq!(json!(sandbox.egress), json!({ "allow": ["a.test", "forge.test:3000"] }));
        let Container { memory_bytes, cpus, equipment, .. } = sandbox.container;
        assert_eq!((memory_bytes, cpus, equipment.shape.shm_bytes), (1 << 30, Some(2.0), Some(1 << 29)));
        assert!(!equipment.is_helper && equipment.services.is_empty());
        let labels = json!({ "longshore.repository": "forge.test/acme/app", "longshore.runner": "small" });
        assert_eq!(json!(equipment.labels), labels);
    }

    #[test]
    fn a_job_with_docker_has_an_engine_of_the_same_size_that_uses_the_mirror() {
        let sandbox = sandbox(&json!({ "docker": true, "network": { "allow": [] } }));
        assert_eq!(json!(sandbox.egress), json!({ "allow": ["mirror.test:443", "forge.test:3000"] }));
        let engine = &sandbox.container.equipment.services[0];
        assert_eq!(engine.command, ["dockerd", "--registry-mirror=https://mirror.test"]);
        assert_eq!(engine.resources.memory_bytes, Some(1 << 30));
    }
}
