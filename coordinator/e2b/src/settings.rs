//! Parses the sandbox settings in requests. An unsupported setting is never ignored, but causes an error that names the
//! setting.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use longshore_documents::sandboxes::{OnTimeout, Sizes};
use longshore_sandboxes::{Patience, Resumption, Wanted};
use longshore_wire::sandboxes::Extras;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::error::Refusal;
use crate::network::{Network, refuse_others};

/// The SDKs' default timeout for a sandbox.
const TIMEOUT_SECS: u32 = 300;

/// How long E2B's API lets a paused sandbox be kept: an hour to 100 years.
const RETENTION_SECS: RangeInclusive<u64> = 3600..=36525 * 24 * 3600;

/// The body of a request that creates a sandbox.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct New {
    #[serde(rename = "templateID")]
    pub(crate) template: Option<String>,
    timeout: Option<u32>,
    cpu_count: Option<NonZeroU32>,
    #[serde(rename = "memoryMB")]
    memory_mb: Option<NonZeroU32>,
    auto_pause: Option<bool>,
    auto_pause_memory: Option<bool>,
    auto_resume: Value,
    #[serde(deserialize_with = "retention")]
    paused_retention_seconds: Option<u64>,
    #[serde(rename = "allow_internet_access", alias = "allowInternetAccess")]
    allow_internet_access: Option<bool>,
    network: Option<Network>,
    metadata: Option<BTreeMap<String, String>>,
    env_vars: Option<BTreeMap<String, String>>,
    longshore: Option<Box<Extras>>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

/// The body of a request that connects to a sandbox, and resumes it if it is paused.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Connect {
    timeout: Option<u32>,
    memory: Option<bool>,
    cpu_count: Option<NonZeroU32>,
    #[serde(rename = "memoryMB")]
    memory_mb: Option<NonZeroU32>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

impl New {
    pub(crate) fn wanted(mut self, patience: Patience) -> Result<Wanted, Refusal> {
        // Ignore `secure`, because every sandbox has an access token anyway, as in E2B.
        self.others.remove("secure");
        refuse_others("", &self.others)?;
        if self.paused_retention_seconds.is_some_and(|seconds| !RETENTION_SECS.contains(&seconds)) {
            return Err(Refusal::invalid("`pausedRetentionSeconds` must be between an hour and 100 years"));
        }
        let network = self.network.unwrap_or_default();
        let on_timeout = match (self.auto_pause, self.auto_pause_memory) {
            (None | Some(false), _) => OnTimeout::End,
            (_, Some(false)) => OnTimeout::Store,
            _ if self.auto_resume["enabled"] == true => OnTimeout::Doze,
            _ => OnTimeout::Pause,
        };
        Ok(Wanted {
            timeout_ms: millis(self.timeout),
            on_timeout,
            retention_ms: self.paused_retention_seconds.map(|seconds| seconds * 1000),
            sizes: sizes(self.memory_mb, self.cpu_count),
            env: self.env_vars.unwrap_or_default(),
            metadata: self.metadata.unwrap_or_default(),
            egress: network.egress(self.allow_internet_access)?,
            ports: network.ports(),
            extras: self.longshore,
            patience,
            request_id: None,
        })
    }
}

impl Connect {
    pub(crate) fn resumption(mut self, patience: Patience) -> Result<Resumption, Refusal> {
        // Accept `autoPause: false`, because clients of the older route `resume` send it by default.
        self.others.retain(|name, value| !(name == "autoPause" && *value == false));
        refuse_others("", &self.others)?;
        Ok(Resumption {
            timeout_ms: millis(self.timeout),
            reboots: self.memory == Some(false),
            sizes: sizes(self.memory_mb, self.cpu_count),
            patience,
        })
    }
}

/// A sandbox's timeout in milliseconds, or the default if the request has none.
pub(crate) fn millis(seconds: Option<u32>) -> u64 {
    u64::from(seconds.unwrap_or(TIMEOUT_SECS)) * 1000
}

fn sizes(memory_mb: Option<NonZeroU32>, cpu_count: Option<NonZeroU32>) -> Sizes {
    Sizes { memory_bytes: memory_mb.map(|mb| u64::from(mb.get()) << 20), cpus: cpu_count.map(|it| f64::from(it.get())) }
}

/// Parses `pausedRetentionSeconds`. An explicit `null` asks for no limit, and becomes the maximum of 100 years.
fn retention<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    Ok(Option::deserialize(deserializer)?.or(Some(*RETENTION_SECS.end())))
}
