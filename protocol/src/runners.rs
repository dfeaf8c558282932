//! The part of the operator's policy that says how the jobs of GitHub Actions and Gitea Actions are run.

use std::collections::BTreeMap;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::features::Egress;

/// The runners that the fleet starts for queued jobs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunnerPolicy {
    /// What a job gets, by a label in its `runs-on`.
    pub labels: BTreeMap<String, RunnerLabel>,
    /// The label for a job that names none of the labels, as with `runs-on: self-hosted`; by default the first by name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default: Option<String>,
    /// The URL of Gitea's runner program, or its path on the coordinator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gitea: Option<String>,
    /// The URL of the `.tar.gz` of GitHub's runner, or its path on the coordinator; by default what GitHub offers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub github: Option<String>,
    /// The URL of a pull-through cache for the Docker Engines of jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry_mirror: Option<String>,
    /// How much each repository on Gitea may keep with `actions/cache`; `10GiB` by default. New in format 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache_size: Option<String>,
}

/// The sandbox of a job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunnerLabel {
    /// The image, which needs bash and the GNU versions of tar and find.
    pub image: String,
    /// The pool; by default that of sandboxes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// The memory limit; `4GiB` by default.
    #[serde(default = "usual_memory")]
    pub memory: String,
    /// The CPU limit; none by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpus: Option<f64>,
    /// `internet`, which is the default, or the hosts that a job can reach besides its Git host.
    #[serde(default = "usual_network")]
    #[schemars(schema_with = "network_schema")]
    pub network: Egress,
    /// Whether a job has its own Docker Engine.
    #[serde(default)]
    pub docker: bool,
    /// The other labels that `runs-on` may have; `self-hosted`, `linux` and `x64` by default.
    #[serde(default = "usual_others")]
    pub also: Vec<String>,
    /// Directories to keep warm besides the usual ones. Each begins with `/` or `~/`.
    #[serde(default)]
    pub warm: Vec<String>,
    /// Whether jobs get no warm directories at all. New in format 13.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cold: bool,
}

impl RunnerPolicy {
    /// The label that serves a `runs-on`. Case is ignored, as on GitHub.
    ///
    /// The Git host gives a job to any runner that has all the job's labels. So a job that names only words of `also`
    /// is served too: otherwise it would run here whenever another job's runner happened to ask first.
    pub fn label_for(&self, runs_on: &[String]) -> Option<(&String, &RunnerLabel)> {
        let offering = self.labels.iter().filter(|(name, label)| {
            let is_offered =
                |wanted: &String| label.also.iter().chain([*name]).any(|it| it.eq_ignore_ascii_case(wanted));
            !runs_on.is_empty() && runs_on.iter().all(is_offered)
        });
        offering.min_by_key(|(name, _)| {
            let is_named = runs_on.iter().any(|it| it.eq_ignore_ascii_case(name));
            (!is_named, self.default.as_ref() != Some(*name))
        })
    }
}

fn usual_memory() -> String {
    "4GiB".to_owned()
}

fn usual_network() -> Egress {
    Egress::Internet
}

fn usual_others() -> Vec<String> {
    ["self-hosted", "linux", "x64"].map(str::to_owned).into()
}

/// The reader of policy files needs the keys of a mapping at the top of its schema.
fn network_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": ["string", "object"],
        "properties": { "allow": { "type": "array", "items": { "type": "string" } } },
        "required": ["allow"],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_gets_the_label_that_it_names_or_else_the_default_if_that_has_all_its_words() {
        let labels = serde_json::json!({
            "arm": { "image": "i", "also": ["self-hosted", "arm64"] }, "big": { "image": "i" }, "small": { "image": "i" },
        });
        let policy: RunnerPolicy =
            serde_json::from_value(serde_json::json!({ "labels": labels, "default": "small" })).unwrap();
        for (runs_on, label) in [
            ("Self-Hosted BIG", Some("big")),
            ("self-hosted linux", Some("small")),
            ("self-hosted arm64", Some("arm")),
            ("self-hosted deploy", None),
            ("big small", None),
            ("", None),
        ] {
            let words: Vec<_> = runs_on.split_whitespace().map(str::to_owned).collect();
            assert_eq!(policy.label_for(&words).map(|(name, _)| name.as_str()), label, "{runs_on}");
        }
    }
}
