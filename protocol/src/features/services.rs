//! Services: containers, such as a database, that run beside a step.

use std::ops::Not;

use indexmap::IndexMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Build, Shape};
use crate::resources::Resources;

/// A container beside a step. It shares the step's network, in which the service's name resolves to `127.0.0.1`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Service {
    /// The service's host name.
    pub name: String,
    /// The image reference as the user wrote it, or the [name](Build::reference) of `build`.
    pub image: String,
    /// How the service's image is built, if it is not pulled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<Box<Build>>,
    /// Replaces the image's command, not its entrypoint. If the list is empty, the image's command runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    /// Variables that are added to the image's environment.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub env: IndexMap<String, String>,
    /// The readiness check that must succeed before the step's command starts. `None` if there is no check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe: Option<Probe>,
    /// How long the service may take to become ready, in milliseconds.
    pub ready_timeout_ms: u64,
    /// The service's limits.
    #[serde(default)]
    pub resources: Resources,
    /// The other settings of the service's container. A service has no caches.
    #[serde(default, skip_serializing_if = "Shape::is_empty")]
    pub shape: Shape,
    /// Whether the service runs privileged, with full rights on its host. Only workers that allow it start such a
    /// service.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub privileged: bool,
    /// Whether the service is the step's own Docker Engine, which also shares the step's files and process table. It
    /// must be privileged.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub docker: bool,
}

impl Service {
    /// The default time to become ready. Databases take seconds, and a JVM on a busy host takes a minute.
    pub const READY_DEFAULT_MS: u64 = 120_000;

    /// The service that `docker: true` stands for.
    pub fn docker() -> Self {
        Self {
            name: "dockerd".to_owned(),
            image: "docker:dind".to_owned(),
            command: vec!["dockerd".to_owned()],
            ready_timeout_ms: Self::READY_DEFAULT_MS,
            privileged: true,
            docker: true,
            ..Self::default()
        }
    }
}

/// How a service shows that it is ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Probe {
    /// This program exits with 0 in the service's container.
    Command(Vec<String>),
    /// This TCP port accepts a connection.
    Port(u16),
    /// A `GET` request gets a response with a status below 400.
    Http {
        /// The TCP port.
        port: u16,
        /// The request path, starting with `/`.
        path: String,
    },
}
