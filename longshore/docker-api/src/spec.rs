//! A container's settings. A setting that would change a result and cannot be served is refused by its name.

use std::collections::{BTreeMap, BTreeSet};

use bollard::models::{ContainerConfig, HostConfig, ImageInspect};
use longshore_protocol::features::LinuxCapabilities;
use longshore_supervisor::calls::{Health, Program, Size, Start, UNSET};
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::body::{is_set, only, refusal};
use crate::error::{Error, Result};
use crate::health;
use crate::networks::{self, COMPOSE_HINT, Endpoint};
use crate::ports::Port;

/// The keys at the top of a request that are served. As on an Engine, `ArgsEscaped` and `Attach…` are only shown.
const SERVED_AT_TOP: &str = "ArgsEscaped AttachStderr AttachStdin AttachStdout Cmd Entrypoint Env ExposedPorts \
    Healthcheck HostConfig Hostname Image Labels NetworkDisabled NetworkingConfig OpenStdin Shell StdinOnce StopSignal \
    StopTimeout Tty User Volumes WorkingDir";

/// The keys of `HostConfig` that a compose file has in the same form.
const AS_IN_COMPOSE: [(&str, &str); 7] = [
    ("Memory", "mem_limit"),
    ("CpusetCpus", "cpuset"),
    ("PidsLimit", "pids_limit"),
    ("ShmSize", "shm_size"),
    ("CapDrop", "cap_drop"),
    ("ReadonlyRootfs", "read_only"),
    ("SecurityOpt", "security_opt"),
];

/// The keys that are served in another way.
const SERVED: &str = "AutoRemove Binds CapAdd ConsoleSize CpuPeriod CpuQuota ExtraHosts Init Mounts NanoCpus \
    NetworkMode PortBindings PublishAllPorts Tmpfs Ulimits";

/// The keys that would have no effect on an idle Linux host without swap.
const WITHOUT_EFFECT: &str =
    "BlkioWeight ContainerIDFile CpuCount CpuPercent CpuShares MemoryReservation MemorySwap MemorySwappiness";

/// The names of the signals, from number 1 on.
const SIGNALS: &str = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP \
    TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS";

/// The variables that every process gets, whatever its image has.
const ALWAYS_SET: [&str; 2] = ["HOSTNAME", "PATH"];

/// Docker's default for `CpuPeriod`, in microseconds.
const CPU_PERIOD: i64 = 100_000;

pub(crate) struct Spec {
    pub(crate) config: ContainerConfig,
    pub(crate) host: HostConfig,
    pub(crate) ports: Vec<Port>,
    /// How the container's program starts. Commands get the same variables.
    pub(crate) start: Start,
    /// The networks of `NetworkingConfig`, each with the container's aliases there.
    pub(crate) aliases: BTreeMap<String, Vec<String>>,
    pub(crate) health: Option<Health>,
    /// The variables that a process has unless a client removes them.
    inherited: BTreeSet<String>,
}

impl Spec {
    /// Reads the body of a request for a container, whose keys are spelled as in Docker's reference.
    pub(crate) fn read(body: &Value, ignored_capabilities: &[String]) -> Result<Self> {
        check(body)?;
        let config = ContainerConfig::deserialize(body).map_err(Error::invalid)?;
        let host = Option::<HostConfig>::deserialize(&body["HostConfig"]).map_err(Error::invalid)?.unwrap_or_default();
        let plain = |name: &String| LinuxCapabilities::plain(name);
        let mut added = host.cap_add.iter().flatten().map(plain).filter(|name| !is_granted(name));
        if let Some(name) = added.find(|name| !ignored_capabilities.iter().any(|it| plain(it) == *name)) {
            return Err(Error::invalid(format!(
                "Longshore adds no capability; to run without {name}, use `longshore docker --ignore-cap {name}`"
            )));
        }
        let mut ports = Vec::new();
        for (inside, bindings) in host.port_bindings.iter().flatten() {
            for binding in bindings.iter().flatten() {
                let outside = binding.host_port.as_deref().filter(|it| !it.is_empty()).map_or(Ok(0), tcp_port)?;
                ports.push(Port { inside: tcp_port(inside)?, outside });
            }
        }
        let size = host.console_size.iter().flatten().map(|it| u16::try_from(*it).unwrap_or(0));
        let base =
            Start { tag: Some("entrypoint".to_owned()), input: config.open_stdin == Some(true), ..Start::default() };
        let start = with_surroundings(base, config.env.as_deref(), (config.tty == Some(true)).then_some(size));
        let start = Start { as_init: host.init != Some(true), ..start };
        let mut aliases = BTreeMap::new();
        for (network, endpoint) in body["NetworkingConfig"]["EndpointsConfig"].as_object().into_iter().flatten() {
            only(endpoint, "Aliases")?;
            aliases.insert(network.clone(), Vec::deserialize(&endpoint["Aliases"]).unwrap_or_default());
        }
        Ok(Self { config, host, ports, start, aliases, health: None, inherited: BTreeSet::new() })
    }

    /// The container as a service of a compose file.
    pub(crate) fn service(&self, name: &str, platform: &str, endpoints: &[Endpoint]) -> Value {
        let Self { config, host, .. } = self;
        let period = host.cpu_period.filter(|it| *it > 0).unwrap_or(CPU_PERIOD);
        let by_quota = host.cpu_quota.unwrap_or(0) as f64 / period as f64;
        let tmpfs = host.tmpfs.iter().flatten().map(|(path, options)| format!("{path}:{options}"));
        let ulimits = host.ulimits.iter().flatten();
        let ulimits =
            ulimits.map(|it| (it.name.clone().unwrap_or_default(), json!({ "soft": it.soft, "hard": it.hard })));
        let is_offline = config.network_disabled == Some(true) || networks::is_offline(endpoints);
        let mut hosts = host.extra_hosts.clone().unwrap_or_default();
        for name in networks::own_names(endpoints, name) {
            if hosts.iter().all(|known| known.split([':', '=']).next() != Some(name)) {
                hosts.push(format!("{name}:127.0.0.1"));
            }
        }
        // Adding a granted capability only matters as an exception from `CapDrop`.
        let drops = host.cap_drop.as_ref().is_some_and(|it| !it.is_empty());
        let kept = host.cap_add.iter().flatten().filter(|name| drops && is_granted(&LinuxCapabilities::plain(name)));
        let own = [
            ("image", json!(config.image)),
            ("hostname", json!(config.hostname)),
            ("user", json!(config.user)),
            ("working_dir", json!(config.working_dir)),
            ("platform", json!(platform)),
            ("network_mode", json!(if is_offline { "none" } else { "bridge" })),
            ("extra_hosts", json!(hosts)),
            ("cap_add", kept.cloned().collect()),
            ("cpus", json!(by_quota.max(host.nano_cpus.unwrap_or(0) as f64 / 1e9))),
            ("tmpfs", tmpfs.collect()),
        ];
        let host = json!(host);
        let all = AS_IN_COMPOSE.into_iter().map(|(docker, compose)| (compose, host[docker].clone())).chain(own);
        // A limit of -1 is none.
        let all = all.filter(|(_, value)| is_set(value) && value.as_f64().is_none_or(|it| it > 0.0));
        all.chain([("ulimits", ulimits.collect())]).collect()
    }

    /// Fills in what the request has left to the image.
    pub(crate) fn complete(&mut self, program: &Program, image: &ImageInspect) -> Result<()> {
        let config = &mut self.config;
        let of_image = image.config.clone().unwrap_or_default();
        // Unlike in a compose file, an empty list keeps the image's command.
        if config.entrypoint.as_ref().is_none_or(Vec::is_empty) {
            config.cmd = config.cmd.take().filter(|it| !it.is_empty()).or(of_image.cmd);
        }
        config.entrypoint = config.entrypoint.take().or(of_image.entrypoint);
        let own = Program { entrypoint: config.entrypoint.clone(), command: config.cmd.clone(), ..Program::default() };
        self.start.argv = own.argv(program);
        for (own, default) in [
            (&mut config.user, of_image.user),
            (&mut config.working_dir, of_image.working_dir),
            (&mut config.stop_signal, of_image.stop_signal),
        ] {
            *own = Some(own.take().filter(|it| !it.is_empty()).or(default).unwrap_or_default());
        }
        config.shell = config.shell.take().filter(|it| !it.is_empty()).or(of_image.shell);
        let shell = config.shell.as_deref().unwrap_or_default();
        self.health = health::complete(&mut config.healthcheck, of_image.healthcheck, shell)?;
        self.inherited = variables(of_image.env.as_deref()).into_keys().chain(ALWAYS_SET.map(str::to_owned)).collect();
        let own = variables(config.env.as_deref());
        let is_kept = |pair: &String| pair.split_once('=').is_some_and(|(name, _)| !own.contains_key(name));
        config.env.get_or_insert_default().extend(of_image.env.into_iter().flatten().filter(is_kept));
        config.labels = Some(of_image.labels.into_iter().chain(config.labels.take()).flatten().collect());
        let exposed = config.exposed_ports.get_or_insert_default();
        exposed.extend(of_image.exposed_ports.unwrap_or_default());
        exposed.sort();
        exposed.dedup();
        for inside in exposed.iter().filter_map(|port| tcp_port(port).ok()) {
            if self.host.publish_all_ports == Some(true) && self.ports.iter().all(|it| it.inside != inside) {
                self.ports.push(Port { inside, outside: 0 });
            }
        }
        self.start = self.with_removals(self.start.clone());
        if self.start.argv.is_empty() { Err(Error::invalid("no command specified")) } else { Ok(()) }
    }

    /// Asks the sandbox to remove only those variables that the process would have, since older workers refuse that.
    pub(crate) fn with_removals(&self, mut start: Start) -> Start {
        // A container runtime sets a missing or empty `HOME`.
        start.env.get_mut("HOME").filter(|value| *value == UNSET).into_iter().for_each(String::clear);
        start.env.retain(|name, value| value != UNSET || self.inherited.contains(name));
        start
    }

    /// The log driver `none` keeps nothing for `docker logs`.
    pub(crate) fn log_driver(&self) -> &str {
        let driver = self.host.log_config.as_ref().and_then(|config| config.typ.as_deref());
        driver.filter(|it| !it.is_empty()).unwrap_or("json-file")
    }
}

fn check(body: &Value) -> Result<()> {
    let refuse = |what: &str, hint: &str| Err(refusal(what, hint));
    for (key, value) in body["HostConfig"].as_object().into_iter().flatten().filter(|(_, value)| is_set(value)) {
        let mut known = SERVED.split(' ').chain(WITHOUT_EFFECT.split(' ')).chain(AS_IN_COMPOSE.map(|(name, _)| name));
        match (key.as_str(), value.as_str().or(value["Name"].as_str()).or(value["Type"].as_str())) {
            ("RestartPolicy", None | Some("" | "no")) => only(value, "Name")?,
            // These values ask for what every container has.
            ("Isolation", Some("default"))
            | ("IpcMode", Some("private"))
            | ("LogConfig", None | Some("" | "json-file" | "local" | "none")) => {}
            ("Links", _) => return refuse(key, COMPOSE_HINT),
            _ if known.any(|name| name == key) => {}
            _ => return refuse(key, ""),
        }
    }
    // An empty list would lift the Engine's own restrictions.
    let lifted = ["MaskedPaths", "ReadonlyPaths"].into_iter().find(|key| body["HostConfig"][key].is_array());
    lifted.map_or_else(|| only(body, SERVED_AT_TOP), |key| refuse(key, ""))
}

fn is_granted(capability: &str) -> bool {
    LinuxCapabilities::GRANTED.contains(&capability)
}

fn tcp_port(text: &str) -> Result<u16> {
    let port = text.trim_end_matches("/tcp").parse();
    port.map_err(|_| refusal("PortBindings", &format!(" for {text}, but only for single TCP ports")))
}

/// A name without a value removes that variable.
fn variables(pairs: Option<&[String]>) -> BTreeMap<String, String> {
    let split = pairs.into_iter().flatten().map(|pair| pair.split_once('=').unwrap_or((pair, UNSET)));
    split.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Gives a process its variables, and a terminal with these rows and columns.
pub(crate) fn with_surroundings(
    mut start: Start,
    env: Option<&[String]>,
    size: Option<impl Iterator<Item = u16>>,
) -> Start {
    if let Some(mut size) = size {
        start.terminal = Some(Size { rows: size.next().unwrap_or(0), columns: size.next().unwrap_or(0) });
        start.env.entry("TERM".to_owned()).or_insert_with(|| "xterm".to_owned());
    }
    start.env.extend(variables(env));
    start
}

/// Reads a signal's name or number.
pub(crate) fn signal(text: &str) -> Result<u8> {
    let name = text.to_uppercase();
    let is_meant =
        |(known, number): &(&str, u8)| *known == name.trim_start_matches("SIG") || text.parse() == Ok(*number);
    let found = SIGNALS.split(' ').zip(1..).find(is_meant);
    found.map(|(_, number)| number).ok_or_else(|| Error::invalid(format!("invalid signal: {text}")))
}

#[cfg(test)]
mod tests;
