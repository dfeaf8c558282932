//! Rewrites a container's configuration so that Podman makes of it what Docker would.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use bollard::models::{ContainerCreateBody, Mount, MountType};
use longshore_engine::EngineError;

use super::devices;
use crate::api::Api;

const HOSTS: &str = "/etc/hosts";
const RESOLV_CONF: &str = "/etc/resolv.conf";

pub(super) async fn adapt(api: &Api, body: &mut ContainerCreateBody) -> Result<(), EngineError> {
    let host = body.host_config.get_or_insert_default();
    // Podman silently ignores a request to a GPU driver.
    for request in host.device_requests.iter_mut().flatten().filter(|request| request.driver.is_none()) {
        let names: Vec<_> = request.device_ids.iter().flatten().map(|id| format!("nvidia.com/gpu={id}")).collect();
        *request = devices::requests(&names).into_iter().flatten().next().unwrap_or_default();
    }
    // On Docker, a container also gets the host name and these files of the container whose network it joins.
    if let Some(other) = host.network_mode.as_ref().and_then(|mode| mode.strip_prefix("container:")) {
        let other = api.inspect(other).await?;
        for (target, usual) in [(HOSTS, other.hosts_path), (RESOLV_CONF, other.resolv_conf_path)] {
            let mounted = other.mounts.iter().flatten().find(|mount| mount.destination.as_deref() == Some(target));
            let file = mounted.and_then(|mount| mount.source.clone()).or(usual).filter(|file| !file.is_empty());
            host.mounts.get_or_insert_default().extend(file.map(|file| bind(file, target)));
        }
        body.hostname = other.config.and_then(|config| config.hostname);
    }
    Ok(())
}

/// Writes `/etc/hosts` and `/etc/resolv.conf` into `dir` and mounts them, if the container has the network `none`.
/// Podman would give it no name server, and a line with the container's name, which differs from step to step.
pub(crate) async fn write_network_files(dir: &Path, body: &mut ContainerCreateBody) -> io::Result<()> {
    let Some(host) = body.host_config.as_mut().filter(|host| host.network_mode.as_deref() == Some("none")) else {
        return Ok(());
    };
    let extra = host.extra_hosts.iter().flatten().filter_map(|entry| entry.split_once(':'));
    let names = [("localhost", "127.0.0.1"), ("localhost ip6-localhost ip6-loopback", "::1")].into_iter().chain(extra);
    let hosts: Vec<_> = names.map(|(name, address)| format!("{address}\t{name}\n")).collect();
    let servers = host.dns.iter().flatten().map(|server| format!("nameserver {server}\n"));
    let resolver: Vec<_> =
        servers.chain(host.dns_options.iter().flatten().map(|it| format!("options {it}\n"))).collect();
    for (name, target, lines) in [("hosts", HOSTS, hosts), ("resolv.conf", RESOLV_CONF, resolver)] {
        let file = dir.join(name);
        tokio::fs::write(&file, lines.concat()).await?;
        tokio::fs::set_permissions(&file, Permissions::from_mode(0o644)).await?;
        host.mounts.get_or_insert_default().push(bind(file.display().to_string(), target));
    }
    Ok(())
}

fn bind(file: String, target: &str) -> Mount {
    Mount { typ: Some(MountType::BIND), source: Some(file), target: Some(target.to_owned()), ..Default::default() }
}
