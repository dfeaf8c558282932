//! The service containers of a step. Each joins the network of the step's container, and its name starts with that
//! container's name.

mod docker;

use std::collections::{HashMap, HashSet, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bollard::exec::StartExecResults;
use bollard::models::{
    ContainerCreateBody, ContainerStateStatusEnum as Status, ExecConfig, HealthConfig, HostConfig, HostConfigLogConfig,
    ImageConfig,
};
use bollard::query_parameters::LogsOptionsBuilder;
use futures_util::future::try_join_all;
use futures_util::{Stream, TryStreamExt as _};
use longshore_engine::{ContainerName, EngineError, Probed, ServiceExit};
use longshore_protocol::features::{Probe, Service};
use parking_lot::Mutex;

use super::api::{Api, ProxyEnvironment, QUESTION, errors};
use super::containers::{self, names_of};
use super::supervised::{MOUNTED_AT, Supervisors, TrustWrapper};

/// The timeout for a service's readiness probe. The Engine cannot kill a probe, so a probe that has timed out can keep
/// running until its container is removed.
const PROBE: Duration = Duration::from_secs(10);

/// The maximum amount of a readiness probe's output that is kept to explain its failure.
const PROBE_BYTES_MAX: usize = 500;

/// The interval for polling a probe's exit code, which the Engine records a moment after the output has ended.
const EXIT_PAUSE: Duration = Duration::from_millis(5);

/// The size of each of the two log files in which the Engine keeps a service's output.
const LOG_FILE_SIZE: &str = "16m";

pub(super) struct ServiceContainers {
    api: Api,
    supervisors: Arc<Supervisors>,
    proxies: Arc<ProxyEnvironment>,
    /// The step containers that are known to have no services. When such a container is removed, the Engine need not be
    /// asked for its services.
    without: Mutex<HashSet<ContainerName>>,
}

impl ServiceContainers {
    pub(super) fn new(api: Api, supervisors: Arc<Supervisors>, proxies: Arc<ProxyEnvironment>) -> Self {
        Self { api, supervisors, proxies, without: Mutex::default() }
    }

    /// Notes a new container that has no services.
    pub(super) fn expect_none(&self, step: &ContainerName) {
        self.without.lock().insert(step.clone());
    }

    pub(super) fn forget(&self, step: &ContainerName) {
        self.without.lock().remove(step);
    }

    pub(super) fn may_exist(&self, step: &ContainerName) -> bool {
        !self.without.lock().contains(step)
    }

    pub(super) async fn start(&self, step: &ContainerName, service: &Service) -> Result<(), EngineError> {
        self.forget(step);
        self.start_container(step, service).await?;
        if service.docker { docker::await_socket(&self.api, &step.service(&service.name)).await } else { Ok(()) }
    }

    async fn start_container(&self, step: &ContainerName, service: &Service) -> Result<(), EngineError> {
        let name = step.service(&service.name);
        let mut body = body(step, service, &self.proxies);
        let has_certificates = self.supervisors.trust_wrapper().is_some();
        if let Some(wrapper) = self.supervisors.wrapper().filter(|_| has_certificates || service.docker) {
            let image = self.api.inspect_image(&service.image).await?.and_then(|image| image.config);
            wrap(&mut body, image.unwrap_or_default(), &wrapper);
        }
        if service.docker {
            docker::equip(&mut body, step, has_certificates);
        }
        match containers::create(&self.api, &name, body).await {
            Err(EngineError::Refused { status: 409, reason, .. }) if reason.contains("is already in use") => {
                // Start only a container that has never run, because the Engine would restart a container that has
                // already ended.
                if self.api.inspect(&name).await?.state.and_then(|state| state.status) != Some(Status::CREATED) {
                    return Ok(());
                }
            }
            Err(EngineError::Refused { status: 404, reason, .. }) => {
                return Err(EngineError::NoImage { reference: service.image.clone(), reason });
            }
            Err(EngineError::Refused { status, reason, .. })
                if status == 400 || containers::is_wrong_shape(&reason) || reason.contains("command specified") =>
            {
                return Err(EngineError::CannotStart { reason, exit: None });
            }
            created => created?,
        }
        containers::start(&self.api, &name).await.map_err(|error| errors::start_refused(error, &name))
    }

    pub(super) async fn probe(
        &self,
        step: &ContainerName,
        service: &str,
        probe: &Probe,
    ) -> Result<Probed, EngineError> {
        // Run port and HTTP probes in the step's container, which has the supervisor's binary whatever tools the images
        // contain.
        let by_supervisor = |port: &u16, path: Option<&String>| {
            let argv = [format!("{MOUNTED_AT}/supervisor"), "probe".to_owned(), service.to_owned(), port.to_string()];
            (step.to_string(), argv.into_iter().chain(path.cloned()).collect())
        };
        let (container, argv) = match probe {
            Probe::Command(argv) if self.supervisors.trust_wrapper().is_some() => {
                (step.service(service), [TrustWrapper::prefix(), argv.clone()].concat())
            }
            Probe::Command(argv) => (step.service(service), argv.clone()),
            Probe::Port(port) => by_supervisor(port, None),
            Probe::Http { port, path } => by_supervisor(port, Some(path)),
        };
        match self.api.limited("probe", PROBE, self.execute(&container, argv)).await {
            Ok((0, _)) => Ok(Probed::Ready),
            Ok((code, output)) if output.is_empty() => Ok(Probed::NotReady(format!("exit code {code}"))),
            Ok((_, output)) => Ok(Probed::NotReady(output)),
            // Treat these errors as "not ready". The service may end at any moment, and Engines report that with many
            // different errors.
            Err(error @ (EngineError::Slow { .. } | EngineError::Refused { .. })) => {
                Ok(Probed::NotReady(error.to_string()))
            }
            Err(error) => Err(error),
        }
    }

    /// Runs a program in a container. Returns its exit code and the end of its output.
    async fn execute(&self, container: &str, argv: Vec<String>) -> Result<(i64, String), bollard::errors::Error> {
        let client = self.api.client();
        let config =
            ExecConfig { cmd: Some(argv), attach_stdout: Some(true), attach_stderr: Some(true), ..Default::default() };
        let id = client.create_exec(container, config).await?.id;
        let output = match client.start_exec(&id, None).await? {
            StartExecResults::Attached { output, .. } => tail(output, PROBE_BYTES_MAX).await?,
            StartExecResults::Detached => Vec::new(),
        };
        loop {
            let found = client.inspect_exec(&id).await?;
            if let Some(code) = found.exit_code.filter(|_| found.running != Some(true)) {
                return Ok((code, String::from_utf8_lossy(&output).trim().to_owned()));
            }
            tokio::time::sleep(EXIT_PAUSE).await;
        }
    }

    pub(super) async fn exit(&self, step: &ContainerName, service: &str) -> Result<Option<ServiceExit>, EngineError> {
        let state = self.api.inspect(&step.service(service)).await?.state.unwrap_or_default();
        let code = state.exit_code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX);
        Ok((state.running != Some(true)).then_some(ServiceExit { code, oom_killed: state.oom_killed == Some(true) }))
    }

    pub(super) async fn log(
        &self,
        step: &ContainerName,
        service: &str,
        bytes_max: usize,
    ) -> Result<Vec<u8>, EngineError> {
        let name = step.service(service);
        // Stop the service first. The Engine copies output asynchronously, so the log is complete only once the
        // container has ended.
        containers::stop(&self.api, &name, Duration::ZERO).await?;
        let output = self.api.client().logs(&name, Some(LogsOptionsBuilder::new().stdout(true).stderr(true).build()));
        self.api.limited("logs", QUESTION, tail(output, bytes_max)).await.map_err(|error| errors::gone(error, &name))
    }

    pub(super) async fn remove(&self, step: &ContainerName) -> Result<(), EngineError> {
        if !self.may_exist(step) {
            return Ok(());
        }
        let prefix = step.service("");
        let found = self.api.list_containers(Some(("name", &prefix))).await?;
        let names: Vec<_> = found.iter().flat_map(names_of).filter(|name| name.starts_with(&prefix)).collect();
        // Only a sandbox's service has a supervisor.
        try_join_all(names.into_iter().map(|name| self.supervisors.remove(name))).await.map(drop)
    }
}

/// Builds the configuration of a service's container. A service has the rights of a step, unless it is privileged.
fn body(step: &ContainerName, service: &Service, proxies: &ProxyEnvironment) -> ContainerCreateBody {
    let rotation = [("max-size", LOG_FILE_SIZE), ("max-file", "2")].map(|(key, value)| (key.into(), value.into()));
    let mut host = HostConfig {
        network_mode: Some(format!("container:{step}")),
        log_config: Some(HostConfigLogConfig {
            typ: Some("json-file".to_owned()),
            config: Some(HashMap::from(rotation)),
        }),
        oom_score_adj: Some(containers::OOM_SCORE_OF_STEPS),
        // Pass an empty tenant. The tenant is only used for caches, and a service has no caches.
        ..containers::with_shape(containers::host_config(&service.resources), &service.shape, "")
    };
    if service.privileged {
        host = HostConfig { privileged: Some(true), security_opt: None, cap_drop: None, cap_add: None, ..host };
    }
    let env: Vec<_> = service.env.clone().into_iter().collect();
    let env = proxies.without_passwords().below(&env);
    ContainerCreateBody {
        image: Some(service.image.clone()),
        cmd: (!service.command.is_empty()).then(|| service.command.clone()),
        env: Some(env.into_iter().map(|(name, value)| format!("{name}={value}")).collect()),
        healthcheck: Some(HealthConfig { test: Some(vec!["NONE".to_owned()]), ..Default::default() }),
        host_config: Some(host),
        ..Default::default()
    }
}

/// Starts the service through the wrapper that provides the operator's CA certificates. The wrapper replaces itself
/// with the image's entrypoint.
fn wrap(body: &mut ContainerCreateBody, image: ImageConfig, wrapper: &TrustWrapper) {
    let entrypoint = image.entrypoint.filter(|words| words != &[""]).unwrap_or_default();
    let argv = [entrypoint, body.cmd.clone().or(image.cmd).unwrap_or_default()].concat();
    // If the service has no command, leave it unwrapped, so that the Engine reports the error.
    if !argv.is_empty() {
        body.entrypoint = Some(TrustWrapper::service_prefix());
        body.cmd = Some(argv);
        wrapper.mount(body.host_config.get_or_insert_default());
    }
}

/// Returns the end of some output, starting at a line boundary if there is one. A cut in the middle of a line could
/// split a secret, which could then not be masked.
async fn tail<T: AsRef<[u8]>, E>(output: impl Stream<Item = Result<T, E>>, bytes_max: usize) -> Result<Vec<u8>, E> {
    let mut output = pin!(output);
    let mut kept = VecDeque::<u8>::new();
    let mut is_cut = false;
    while let Some(piece) = output.try_next().await? {
        kept.extend(piece.as_ref());
        if let Some(last) = kept.drain(..kept.len().saturating_sub(bytes_max)).next_back() {
            is_cut = last != b'\n';
        }
    }
    if let Some(end) = kept.iter().position(|byte| *byte == b'\n').filter(|end| is_cut && end + 1 < kept.len()) {
        kept.drain(..=end);
    }
    Ok(kept.into())
}
