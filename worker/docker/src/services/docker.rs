//! The service that is a step's own Docker Engine (`docs/internals/decisions/docker-inside.md`).

use bollard::models::{ContainerCreateBody, Mount, MountType};
use bollard::query_parameters::LogsOptionsBuilder;
use futures_util::TryStreamExt as _;
use longshore_engine::{ContainerName, EngineError};
use longshore_supervisor::docker_api::{DATA_DIR, READY_LINE};

use crate::api::{Api, QUESTION};
use crate::supervised::{MOUNTED_AT, TrustWrapper};

/// Puts the supervisor's subcommand `docker` in front of a wrapped service.
pub(super) fn equip(body: &mut ContainerCreateBody, step: &ContainerName, has_certificates: bool) {
    let trust = if has_certificates { TrustWrapper::prefix() } else { Vec::new() };
    body.entrypoint = Some([vec![format!("{MOUNTED_AT}/supervisor"), "docker".to_owned()], trust].concat());
    body.user = Some("0".to_owned());
    let host = body.host_config.get_or_insert_default();
    host.pid_mode = Some(format!("container:{step}"));
    // An overlay cannot have its layers on another overlay.
    let data = Mount { typ: Some(MountType::VOLUME), target: Some(DATA_DIR.to_owned()), ..Mount::default() };
    host.mounts.get_or_insert_default().push(data);
}

/// Waits until the step has its socket.
pub(super) async fn await_socket(api: &Api, container: &str) -> Result<(), EngineError> {
    let options = LogsOptionsBuilder::new().stdout(true).stderr(true).follow(true).build();
    let mut log = api.client().logs(container, Some(options));
    let mut reason = String::new();
    while let Some(line) = api.limited("logs", QUESTION, log.try_next()).await? {
        line.to_string().trim().clone_into(&mut reason);
        if reason == READY_LINE {
            return Ok(());
        }
    }
    Err(EngineError::Refused { operation: "start", status: 409, reason: format!("the step's Engine: {reason}") })
}
