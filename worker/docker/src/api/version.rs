//! Negotiates the Docker API version with the Engine.

use bollard::models::SystemVersion;
use bollard::{BollardRequest, ClientVersion, Docker};
use longshore_engine::EngineError;

use super::Api;

/// The oldest supported API version. It belongs to Docker 20.10, the oldest Engine that the tests run against, and has
/// all that Longshore needs.
const OLDEST: ClientVersion = ClientVersion { major_version: 1, minor_version: 41 };

/// The API version of Docker 23.
const DOCKER_23: ClientVersion = ClientVersion { major_version: 1, minor_version: 42 };

/// Changes a client so that it can only ask for the Engine's version, by a path without an API version. An older Engine
/// would refuse the client's. bollard's own negotiation does not return the answer, which [`agree`] needs.
pub(super) fn asking(client: Docker) -> Docker {
    client.with_request_modifier(|request| with_path(request, "/version"))
}

/// Replaces the path and the query of a request. They must be encoded.
pub(super) fn with_path(mut request: BollardRequest, path: &str) -> BollardRequest {
    let mut parts = request.uri().clone().into_parts();
    parts.path_and_query = Some(path.parse().expect("INVARIANT: the path is encoded"));
    *request.uri_mut() = parts.try_into().expect("INVARIANT: it was an address before, with a path");
    request
}

impl Api {
    /// Whether the Engine can hang for good when two containers leave one network at the same moment. Docker 20.10
    /// takes two locks in opposite orders in that case (moby/moby#46661), even on the network `none`.
    pub(crate) fn may_deadlock_on_parallel_exits(&self) -> bool {
        !self.is_podman && self.client().client_version() < DOCKER_23
    }
}

/// Returns the newest API version that both the client and the Engine support. An unsupported Engine is rejected here
/// with an explanation, so that it does not make a step fail later.
pub(super) fn agree(answer: &SystemVersion, newest: ClientVersion, shown: &str) -> Result<ClientVersion, EngineError> {
    let unusable = |reason: String| EngineError::Unusable { reason };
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
