//! Negotiates the Docker API version with the Engine, and puts that version into the path of every request.
//!
//! bollard 0.21.1 negotiates a version but leaves it out of the path, so the Engine would respond in its newest API
//! version.

use std::ops::Deref;

use bollard::models::SystemVersion;
use bollard::{BollardRequest, ClientVersion, Docker};
use longshore_engine::EngineError;

/// The oldest supported API version. It belongs to Docker 20.10, the oldest Engine that the tests run against, and has
/// all that Longshore needs.
const OLDEST: ClientVersion = ClientVersion { major_version: 1, minor_version: 41 };

/// The API version of Docker 23.
const DOCKER_23: ClientVersion = ClientVersion { major_version: 1, minor_version: 42 };

/// The component name that identifies Podman in the response to a version request.
const PODMAN: &str = "Podman Engine";

/// A [`Docker`] client that names the version in every request.
#[derive(Clone)]
pub(crate) struct Client(Docker);

impl Client {
    /// Wraps `docker`, so that each request names the API version that `docker` was created with.
    pub(super) fn new(docker: Docker) -> Self {
        Self(docker).with_request_modifier(|request| request)
    }

    /// Adds a function that changes each request before it is sent. Use this instead of bollard's method of the same
    /// name, which would replace the modifier that adds the API version.
    pub(crate) fn with_request_modifier(
        self,
        change: impl Fn(BollardRequest) -> BollardRequest + Send + Sync + 'static,
    ) -> Self {
        let version = self.0.client_version();
        Self(self.0.with_request_modifier(move |request| versioned(change(request), version)))
    }

    /// Whether the Engine can hang for good when two containers leave one network at the same moment. Docker 20.10
    /// takes two locks in opposite orders in that case (moby/moby#46661), even on the network `none`.
    pub(crate) fn may_deadlock_on_parallel_exits(&self) -> bool {
        self.0.client_version() < DOCKER_23
    }
}

impl Deref for Client {
    type Target = Docker;

    fn deref(&self) -> &Docker {
        &self.0
    }
}

fn versioned(mut request: BollardRequest, version: ClientVersion) -> BollardRequest {
    let prefix = format!("/v{version}");
    let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
    // Leave a path that already has the API version unchanged, in case a later bollard adds the version itself.
    if path.strip_prefix(&prefix).is_some_and(|rest| rest.starts_with('/')) {
        return request;
    }
    let path = format!("{prefix}{path}");
    let mut parts = request.uri().clone().into_parts();
    parts.path_and_query = Some(path.parse().expect("INVARIANT: a path behind another one is a path"));
    *request.uri_mut() = parts.try_into().expect("INVARIANT: it was an address before, with a path");
    request
}

/// Returns the newest API version that both the client and the Engine support. An unsupported Engine is rejected here
/// with an explanation, so that it does not make a step fail later.
pub(super) fn agree(answer: &SystemVersion, newest: ClientVersion, shown: &str) -> Result<ClientVersion, EngineError> {
    let unusable = |reason: String| EngineError::Unusable { reason };
    let podman = answer.components.iter().flatten().find(|component| component.name == PODMAN);
    if let Some(podman) = podman {
        return Err(unusable(format!(
            "Podman {} answers at {shown}, and Podman is not supported: it has another id each time it is asked, so \
             nothing could be found on it again",
            podman.version
        )));
    }
    let said = answer.api_version.as_deref().unwrap_or_default();
    let numbers = said.split_once('.').and_then(|(major, minor)| Some((major.parse().ok()?, minor.parse().ok()?)));
    let Some((major_version, minor_version)) = numbers else {
        return Err(unusable(format!("what answers at {shown} does not say which version of Docker's API it speaks")));
    };
    let speaks = ClientVersion { major_version, minor_version };
    if speaks < OLDEST {
        return Err(unusable(format!(
            "the Engine at {shown} speaks version {speaks} of Docker's API, and at least {OLDEST} (Docker 20.10) is needed"
        )));
    }
    Ok(if speaks < newest { speaks } else { newest })
}
