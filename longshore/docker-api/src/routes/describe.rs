//! A container as `docker inspect` and `docker ps` show it.

use std::net::Ipv4Addr;

use axum::Json;
use bollard::models::{
    ContainerConfig, ContainerInspectResponse, ContainerState, ContainerSummary, ContainerSummaryHostConfig,
    ContainerSummaryNetworkSettings, EndpointSettings, HealthStatusEnum, HostConfig, HostConfigLogConfig,
    NetworkSettings, PortBinding, PortMap, PortSummary, PortSummaryTypeEnum,
};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::request::Named;
use crate::container::{Container, State};
use crate::networks::Endpoint;
use crate::ports::Port;

/// How Docker writes a time that has not come.
const NEVER: &str = "0001-01-01T00:00:00Z";

pub(super) async fn inspect(Named(container): Named) -> Json<Value> {
    let state = container.state();
    let spec = &container.spec;
    let time = |time: Option<Timestamp>| Some(time.map_or(NEVER.to_owned(), |it| it.to_string()));
    let log_options = spec.host.log_config.as_ref().and_then(|it| it.config.clone()).unwrap_or_default();
    let mut described = json!(ContainerInspectResponse {
        id: Some(container.id.clone()),
        name: Some(format!("/{}", container.name.lock())),
        created: time(Some(container.created)),
        path: spec.start.argv.first().cloned(),
        args: Some(spec.start.argv[1..].to_vec()),
        image: Some(container.image_id.clone()),
        platform: Some("linux".to_owned()),
        restart_count: Some(0),
        mounts: Some(container.mounts.described()),
        config: Some(ContainerConfig { tty: spec.config.tty.or(Some(false)), ..spec.config.clone() }),
        host_config: Some(HostConfig {
            log_config: Some(HostConfigLogConfig {
                typ: Some(spec.log_driver().to_owned()),
                config: Some(log_options)
            }),
            ..spec.host.clone()
        }),
        network_settings: Some(network_settings(&container, &state)),
        state: Some(ContainerState {
            status: status(&state).parse().ok(),
            running: Some(state.program.is_some()),
            paused: Some(state.is_paused),
            restarting: Some(false),
            dead: Some(false),
            oom_killed: Some(state.out_of_memory),
            // Harnesses kill this process id on their own machine if a container does not stop.
            pid: Some(0),
            exit_code: Some(state.exit_code),
            error: Some(String::new()),
            started_at: time(state.started),
            finished_at: time(state.finished),
            health: state.health.clone(),
        }),
        ..ContainerInspectResponse::default()
    });
    // The SDK's users index these fields, which bollard leaves out while they are null.
    for Endpoint { network, aliases } in &container.endpoints {
        let endpoint = &mut described["NetworkSettings"]["Networks"][&network.name];
        endpoint["Aliases"] = json!((!aliases.is_empty()).then_some(aliases));
        endpoint["DriverOpts"] = Value::Null;
    }
    Json(described)
}

fn network_settings(container: &Container, state: &State) -> NetworkSettings {
    let exposed = container.spec.config.exposed_ports.iter().flatten().filter(|_| state.program.is_some());
    let mut ports: PortMap = exposed.map(|port| (port.clone(), None)).collect();
    for Port { inside, outside } in &state.ports {
        let binding =
            PortBinding { host_ip: Some(Ipv4Addr::LOCALHOST.to_string()), host_port: Some(outside.to_string()) };
        ports.entry(format!("{inside}/tcp")).or_default().get_or_insert_default().push(binding);
    }
    let endpoint = |Endpoint { network, .. }: &Endpoint| EndpointSettings {
        network_id: Some(network.id.clone()),
        ip_address: Some(String::new()),
        gateway: Some(String::new()),
        ..EndpointSettings::default()
    };
    let networks = container.endpoints.iter().map(|it| (it.network.name.clone(), endpoint(it))).collect();
    NetworkSettings { ports: Some(ports), networks: Some(networks), ..NetworkSettings::default() }
}

pub(super) fn summary(container: &Container) -> ContainerSummary {
    let state = container.state();
    let spec = &container.spec;
    let quoted = |word: &String| if word.contains(' ') { format!("'{word}'") } else { word.clone() };
    let port = |port: &Port| PortSummary {
        ip: Some(Ipv4Addr::LOCALHOST.to_string()),
        private_port: port.inside,
        public_port: Some(port.outside),
        typ: Some(PortSummaryTypeEnum::TCP),
    };
    ContainerSummary {
        id: Some(container.id.clone()),
        names: Some(vec![format!("/{}", container.name.lock())]),
        image: spec.config.image.clone(),
        image_id: Some(container.image_id.clone()),
        command: Some(spec.start.argv.iter().map(quoted).collect::<Vec<_>>().join(" ")),
        created: Some(container.created.as_second()),
        ports: Some(state.ports.iter().map(port).collect()),
        labels: spec.config.labels.clone(),
        state: status(&state).parse().ok(),
        status: Some(match state {
            State { lost: Some(_), .. } => "Dead".to_owned(),
            State { program: Some(_), started: Some(time), .. } => format!("Up {}{}", age(time), remark(&state)),
            State { finished: Some(time), exit_code, .. } => format!("Exited ({exit_code}) {} ago", age(time)),
            _ => "Created".to_owned(),
        }),
        host_config: Some(ContainerSummaryHostConfig {
            network_mode: container.endpoints.first().map(|it| it.network.name.clone()),
            annotations: None,
        }),
        network_settings: Some(ContainerSummaryNetworkSettings {
            networks: network_settings(container, &state).networks,
        }),
        mounts: Some(container.mounts.described()),
        ..ContainerSummary::default()
    }
}

pub(super) fn status(state: &State) -> &'static str {
    match state {
        State { lost: Some(_), .. } => "dead",
        State { is_paused: true, .. } => "paused",
        State { program: Some(_), .. } => "running",
        State { finished: Some(_), .. } => "exited",
        _ => "created",
    }
}

/// What `docker ps` adds to the age of a running container.
fn remark(state: &State) -> &'static str {
    match state.health.as_ref().and_then(|health| health.status) {
        _ if state.is_paused => " (Paused)",
        Some(HealthStatusEnum::STARTING) => " (health: starting)",
        Some(HealthStatusEnum::HEALTHY) => " (healthy)",
        Some(HealthStatusEnum::UNHEALTHY) => " (unhealthy)",
        _ => "",
    }
}

fn age(since: Timestamp) -> String {
    match Timestamp::now().duration_since(since).as_secs() {
        ..2 => "1 second".to_owned(),
        seconds @ 2..120 => format!("{seconds} seconds"),
        seconds @ 120..7200 => format!("{} minutes", seconds / 60),
        seconds => format!("{} hours", seconds / 3600),
    }
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;

    use super::*;

    #[test]
    fn an_age_has_the_largest_unit_of_which_two_have_passed() {
        let ago = |seconds| age(Timestamp::now() - SignedDuration::from_secs(seconds));
        assert_eq!(ago(-60), "1 second");
        assert!(ago(60).ends_with(" seconds"));
        assert_eq!(ago(180), "3 minutes");
        assert_eq!(ago(7200), "2 hours");
    }
}
