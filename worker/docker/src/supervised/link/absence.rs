//! While a supervisor is not connected, the Engine is asked whether its container still runs.

use std::time::Duration;

use bollard::Docker;
use longshore_engine::EngineError;
use tokio::time::{Instant, sleep_until, timeout};

use super::super::errors::broken;
use crate::api::QUESTION;

/// The timeout for the supervisor of a running container to reconnect. A supervisor normally reconnects within 500 ms,
/// and the margin is for a host that is swapping. A restarted worker waits equally long for the containers that it
/// adopts.
const AWAY_MAX: Duration = Duration::from_secs(10);

/// The pause before each check of whether a disconnected supervisor's container has ended. The Engine needs this long
/// to notice a container's end.
const CHECK_PAUSE: Duration = Duration::from_millis(50);

/// Identifies a container and its supervisor.
pub(in super::super) struct Identity {
    pub(in super::super) container: String,
    /// The host's pid for the container's first process.
    pub(in super::super) pid: i32,
    pub(in super::super) client: Docker,
    pub(in super::super) orphan: Duration,
    /// Whether the container runs under an alternative runtime such as gVisor. If so, an OOM kill ends more than just
    /// the command.
    pub(in super::super) has_runtime: bool,
}

/// Asks the Engine about the container. Returns an error if the container has ended, or its supervisor was disconnected
/// for too long.
pub(super) async fn check_container(identity: &Identity, away_since: Instant) -> Option<EngineError> {
    let away = away_since.elapsed();
    if away >= AWAY_MAX {
        let hint = if identity.has_runtime { "; gVisor needs the argument `--host-uds=open`" } else { "" };
        let reason = format!("its supervisor was not connected for {} s{hint}", AWAY_MAX.as_secs());
        return Some(broken(&identity.container, &reason));
    }
    sleep_until(Instant::now() + CHECK_PAUSE).await;
    let asked = timeout(QUESTION, identity.client.inspect_container(&identity.container, None)).await;
    match asked {
        Ok(Ok(found)) => {
            let state = found.state.unwrap_or_default();
            // A container with another process id was restarted, and no longer counts as the same container.
            if state.running == Some(true) && state.pid == Some(identity.pid.into()) {
                return None;
            }
            if identity.has_runtime && state.oom_killed == Some(true) {
                return Some(EngineError::OutOfMemory { name: identity.container.clone() });
            }
            Some(EngineError::Exited {
                name: identity.container.clone(),
                code: state.exit_code.unwrap_or_default(),
                is_out_of_memory: state.oom_killed == Some(true),
            })
        }
        Ok(Err(bollard::errors::Error::DockerResponseServerError { status_code: 404, .. })) => {
            Some(EngineError::Gone { name: identity.container.clone() })
        }
        // If the Engine does not respond, assume that the container is still running, as it is with `live-restore`.
        Ok(Err(_)) | Err(_) => None,
    }
}
