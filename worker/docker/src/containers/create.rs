//! The configuration of a step's container. `docs/containers.md` describes this file, and gives the reasons.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bollard::models::{
    ContainerCreateBody, HealthConfig, HostConfig, HostConfigLogConfig, ImageConfig, RestartPolicy,
    RestartPolicyNameEnum,
};
use bollard::query_parameters::CreateContainerOptionsBuilder;
use longshore_engine::{ContainerSpec, EngineError};
use longshore_protocol::features::LinuxCapabilities;
use longshore_protocol::job::{Network, Resources};
use longshore_supervisor::network::OWN_ADDRESS;
use uuid::Uuid;

use super::shape::{is_wrong_shape, with_shape};
use super::{devices, podman};
use crate::api::{Api, ProxyEnvironment};

/// The timeout for creating a container. The Engine makes a layer's directories, which takes long on a slow disk.
const CREATE: Duration = Duration::from_mins(1);

/// The kernel's default period for CPU quotas.
pub(crate) const CPU_PERIOD_US: i64 = 100_000;

/// The process limit that stands for "unlimited": the most processes that a kernel can have. Without an explicit limit,
/// a new container would get systemd's default under the systemd cgroup driver, and a reused container would get no
/// limit. The Engine treats -1 as not set.
pub(crate) const NO_PIDS_LIMIT: i64 = 4 * 1024 * 1024;

/// The OOM score of steps and services. With it, a host that is out of memory kills the processes of steps and services
/// before its worker and its Engine. A supervisor gives its commands the same score.
pub(crate) const OOM_SCORE_OF_STEPS: i64 = 1000;

/// If this sysctl is `0`, a container's loopback interface has the address `::1`.
pub(super) const LOOPBACK_SYSCTL: &str = "net.ipv6.conf.lo.disable_ipv6";

/// Whether the worker has already warned that the host cannot enforce process limits. Every container has such a limit,
/// so the warning would otherwise be repeated for each one.
static LACKS_PIDS: AtomicBool = AtomicBool::new(false);

/// Creates a container.
pub(crate) async fn create(api: &Api, name: &str, body: ContainerCreateBody) -> Result<(), EngineError> {
    let mut body = ContainerCreateBody { image: body.image.map(|image| api.exact(&image)), ..body };
    if api.is_podman() {
        Box::pin(podman::adapt(api, &mut body)).await?;
    }
    let options = CreateContainerOptionsBuilder::new().name(name).build();
    let call = api.client().create_container(Some(options), body);
    let created = api.limited("create", CREATE, call).await?;
    let is_news =
        |text: &&String| !text.to_lowercase().contains("pids limit") || !LACKS_PIDS.swap(true, Ordering::Relaxed);
    for warning in created.warnings.iter().filter(is_news) {
        tracing::warn!(container = name, warning, "the Engine ignores a part of the container's configuration");
    }
    Ok(())
}

/// Classifies the Engine's error from creating a step's container.
pub(crate) fn create_error(error: EngineError, spec: &ContainerSpec) -> EngineError {
    match error {
        EngineError::Refused { reason, .. } if !spec.shape.is_empty() && is_wrong_shape(&reason) => {
            EngineError::CannotStart { reason, exit: None }
        }
        EngineError::Refused { operation: "create", status, reason } => match status {
            409 if reason.contains("is already in use") => EngineError::Exists { name: spec.name.to_string() },
            404 => EngineError::NoImage { reference: spec.image.clone(), reason },
            // Report a bad working directory as a command that cannot start. The Engine checks the working directory
            // when it creates a container, and everything else when it starts it.
            _ if reason.contains("is not a directory") => EngineError::CannotStart { reason, exit: None },
            _ => EngineError::Refused { operation: "create", status, reason },
        },
        error => error,
    }
}

/// Builds the configuration of a container whose first process is the step's command. Proxies with passwords are left
/// out, because a commit keeps the container's environment. The committed image's configuration has only the variables'
/// names, but its history also has their values.
pub(crate) fn direct_body(
    spec: &ContainerSpec,
    image: Option<&ImageConfig>,
    proxies: &ProxyEnvironment,
) -> ContainerCreateBody {
    let command = &spec.command;
    let env = proxies.without_passwords().below(&command.env);
    ContainerCreateBody {
        // Put the whole command into `Entrypoint` instead of `Cmd`. A commit must restore the image's own settings, and
        // it can restore an empty `Entrypoint` but not an empty `Cmd`.
        entrypoint: Some(command.argv.clone()),
        env: Some(env.into_iter().map(|(name, value)| format!("{name}={value}")).collect()),
        working_dir: command.workdir.clone(),
        user: command.user.clone(),
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        host_config: Some(HostConfig { oom_score_adj: Some(OOM_SCORE_OF_STEPS), ..step_config(spec) }),
        ..bare_body(spec, image)
    }
}

/// Builds the configuration of a container whose first process will be a supervisor. The configuration contains nothing
/// about the step's command. `joined` is the network of another container, which also gives the new container its host
/// name and its `/etc/hosts`.
pub(crate) fn supervised_body(
    spec: &ContainerSpec,
    image: Option<&ImageConfig>,
    joined: Option<String>,
    has_ipv6: bool,
) -> ContainerCreateBody {
    let member = spec.command.provided.member.as_deref();
    let neighbours = member.iter().flat_map(|it| &it.hosts).map(|(name, address)| format!("{name}:{address}"));
    let hosts: Vec<_> = spec.hosts.iter().map(|name| format!("{name}:127.0.0.1")).chain(neighbours).collect();
    let mut host = HostConfig { extra_hosts: (!hosts.is_empty()).then_some(hosts), ..step_config(spec) };
    if spec.command.provided.docker {
        // A confined supervisor may not signal the processes of a privileged container, so the step would never end.
        host.security_opt.get_or_insert_default().extend(["apparmor=unconfined", "label=disable"].map(str::to_owned));
    }
    let hostname = member.map(|member| member.hostname.clone());
    if member.is_some_and(|member| !member.dropped_capabilities.is_empty()) {
        // The supervisor keeps its capabilities, and needs this one to take them from the processes that it starts.
        host.cap_add.get_or_insert_default().push("SETPCAP".to_owned());
    }
    let read_only = member.and_then(|member| member.read_only.as_ref());
    host.readonly_rootfs = read_only.map(|_| true);
    let working_dir = read_only.and_then(|root| root.workdir.clone()).filter(|dir| dir.starts_with('/'));
    let body = |host| ContainerCreateBody { host_config: Some(host), hostname, working_dir, ..bare_body(spec, image) };
    match joined {
        Some(network) => body(HostConfig { network_mode: Some(network), ..host }),
        None => own_network(body(host), spec.network, has_ipv6),
    }
}

/// Builds the host configuration with a step's limits, devices and shape (its mounts and ulimits).
fn step_config(spec: &ContainerSpec) -> HostConfig {
    let device_requests = devices::requests(&spec.command.provided.devices);
    with_shape(HostConfig { device_requests, ..host_config(&spec.resources) }, &spec.shape, &spec.tenant)
}

/// Returns the user who runs a container's first command, or `None` if that user is root.
pub(crate) fn unprivileged_user<'a>(spec: &'a ContainerSpec, image: Option<&'a ImageConfig>) -> Option<&'a str> {
    unprivileged(spec.command.user.as_deref(), image.and_then(|image| image.user.as_deref()))
}

/// Like [`unprivileged_user`], for the users that a step and its image name.
pub(crate) fn unprivileged<'a>(of_step: Option<&'a str>, of_image: Option<&'a str>) -> Option<&'a str> {
    let user = of_step.filter(|user| !user.is_empty()).or(of_image)?;
    (!matches!(user, "" | "0" | "root")).then_some(user)
}

fn bare_body(spec: &ContainerSpec, image: Option<&ImageConfig>) -> ContainerCreateBody {
    // Turn off the image's health check, which would run alongside the step. Do so only if the image has a health
    // check, because snapshots inherit this setting.
    let watched = image.is_some_and(|config| config.healthcheck.is_some());
    ContainerCreateBody {
        image: Some(spec.image.clone()),
        healthcheck: watched.then(|| HealthConfig { test: Some(vec!["NONE".to_owned()]), ..Default::default() }),
        tty: Some(false),
        open_stdin: Some(false), // standard input is /dev/null
        attach_stdin: Some(false),
        ..Default::default()
    }
}

/// Gives a new container its own network namespace, in which its host name resolves. Also enables the address `::1` if
/// the kernel has IPv6, because `/etc/hosts` lists that address.
pub(crate) fn own_network(mut body: ContainerCreateBody, network: Network, has_ipv6: bool) -> ContainerCreateBody {
    let host = body.host_config.get_or_insert_default();
    // Map the host name to `127.0.0.1` if the container has no network, or has services. On a bridge network, the host
    // name would otherwise resolve to the container's bridge address. A service that binds to the host name would then
    // be unreachable under its service name, which resolves to the loopback address.
    if body.hostname.is_none() && (network == Network::None || host.extra_hosts.is_some()) {
        // The entry in `/etc/hosts` needs the host name in advance, so we choose a name in the Engine's format: twelve
        // hex digits. The first is a letter, because a number would be taken for an address.
        let name = format!("c{}", &Uuid::new_v4().simple().to_string()[..11]);
        host.extra_hosts.get_or_insert_default().push(format!("{name}:127.0.0.1"));
        body.hostname = Some(name);
    }
    if network == Network::None {
        // The worker's name server, which can be reached only while a command has `internet` or `allow`. The other two
        // settings keep the host's search domains and options out.
        host.dns = Some(vec![OWN_ADDRESS.to_string()]);
        host.dns_search = Some(vec![".".to_owned()]);
        host.dns_options = Some(vec!["ndots:1".to_owned()]);
    }
    let mode = match network {
        Network::None => "none",
        Network::Bridge => "bridge",
    };
    host.network_mode = Some(mode.to_owned());
    if has_ipv6 {
        let sysctls = host.sysctls.get_or_insert_default();
        sysctls.insert(LOOPBACK_SYSCTL.to_owned(), "0".to_owned());
    }
    body
}

/// The host configuration that all of Longshore's containers share. It does not include the network.
pub(crate) fn host_config(resources: &Resources) -> HostConfig {
    let memory = resources.memory_bytes.map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
    HostConfig {
        security_opt: Some(vec!["no-new-privileges".to_owned()]),
        cap_drop: Some(vec!["ALL".to_owned()]),
        cap_add: Some(LinuxCapabilities::GRANTED.map(str::to_owned).to_vec()),
        memory,
        memory_swap: memory, // memory and swap together: no swap
        cpu_period: resources.cpus.map(|_| CPU_PERIOD_US),
        cpu_quota: resources.cpus.map(cpu_quota),
        pids_limit: Some(resources.pids.map_or(NO_PIDS_LIMIT, i64::from)),
        init: Some(false),
        // Turn off Docker's logging. The worker keeps the output, so the Engine's disk needs no second copy.
        log_config: Some(HostConfigLogConfig { typ: Some("none".to_owned()), config: None }),
        restart_policy: Some(RestartPolicy { name: Some(RestartPolicyNameEnum::NO), maximum_retry_count: None }),
        auto_remove: Some(false), // the container may be committed before its removal
        ..Default::default()
    }
}

/// Converts a number of cores into a CPU quota per period. Docker's `NanoCpus` setting is avoided for two reasons. Such
/// a limit cannot be removed later. The Engine also refuses a value above its number of CPUs, although a step must be
/// able to run on any host.
#[expect(clippy::cast_possible_truncation, reason = "a float that is too large becomes the largest integer")]
pub(crate) fn cpu_quota(cores: f64) -> i64 {
    (cores * CPU_PERIOD_US as f64).round() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_limits_include_swap() {
        let resources = Resources { memory_bytes: Some(64 << 20), cpus: Some(0.25), pids: Some(10) };
        let limited = host_config(&resources);
        assert_eq!((limited.memory, limited.memory_swap), (Some(64 << 20), Some(64 << 20)));
        assert_eq!(
            (limited.cpu_period, limited.cpu_quota, limited.pids_limit),
            (Some(100_000), Some(25_000), Some(10))
        );
        let free = host_config(&Resources::default());
        assert_eq!((free.memory, free.cpu_quota, free.pids_limit), (None, None, Some(NO_PIDS_LIMIT)));
    }
}
