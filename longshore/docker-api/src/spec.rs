//! A container's settings. A setting that would change a result and cannot be served is refused by its name.

use std::collections::BTreeMap;

use bollard::models::{ContainerConfig, HostConfig, ImageInspect};
use longshore_supervisor::calls::{Program, Size, Start};
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::ports::Port;

/// The keys of `HostConfig` that a compose file has in the same form.
const AS_IN_COMPOSE: [(&str, &str); 6] = [
    ("Memory", "mem_limit"),
    ("CpusetCpus", "cpuset"),
    ("PidsLimit", "pids_limit"),
    ("ShmSize", "shm_size"),
    ("ExtraHosts", "extra_hosts"),
    ("SecurityOpt", "security_opt"),
];

/// The keys that are served in another way.
const SERVED: &str =
    "AutoRemove CapAdd ConsoleSize CpuPeriod CpuQuota Init NanoCpus PortBindings PublishAllPorts Tmpfs Ulimits";

/// The keys that would have no effect on an idle host without swap.
const WITHOUT_EFFECT: &str =
    "BlkioWeight ContainerIDFile CpuShares LogConfig MemoryReservation MemorySwap MemorySwappiness";

/// The names of the signals, from number 1 on.
const SIGNALS: &str = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP \
    TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS";

/// Docker's default for `CpuPeriod`, in microseconds.
const CPU_PERIOD: i64 = 100_000;

pub(crate) struct Spec {
    pub(crate) config: ContainerConfig,
    pub(crate) host: HostConfig,
    pub(crate) ports: Vec<Port>,
    /// How the container's program starts. Commands get the same variables.
    pub(crate) start: Start,
}

impl Spec {
    /// Reads the body of a request for a container.
    pub(crate) fn read(body: &Value, ignored_capabilities: &[String]) -> Result<Self> {
        check(body)?;
        let config = ContainerConfig::deserialize(body).map_err(Error::invalid)?;
        let host = Option::<HostConfig>::deserialize(&body["HostConfig"]).map_err(Error::invalid)?.unwrap_or_default();
        let plain = |name: &String| name.to_uppercase().trim_start_matches("CAP_").to_owned();
        let mut added = host.cap_add.iter().flatten().map(plain);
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
        Ok(Self { config, host, ports, start })
    }

    /// The container as a service of a compose file.
    pub(crate) fn service(&self, platform: &str) -> Value {
        let Self { config, host, .. } = self;
        let period = host.cpu_period.filter(|it| *it > 0).unwrap_or(CPU_PERIOD);
        let by_quota = host.cpu_quota.unwrap_or(0) as f64 / period as f64;
        let tmpfs = host.tmpfs.iter().flatten().map(|(path, options)| format!("{path}:{options}"));
        let ulimits = host.ulimits.iter().flatten();
        let ulimits =
            ulimits.map(|it| (it.name.clone().unwrap_or_default(), json!({ "soft": it.soft, "hard": it.hard })));
        let own = [
            ("image", json!(config.image)),
            ("hostname", json!(config.hostname)),
            ("user", json!(config.user)),
            ("working_dir", json!(config.working_dir)),
            ("platform", json!(platform)),
            ("network_mode", json!(self.network())),
            ("cpus", json!(by_quota.max(host.nano_cpus.unwrap_or(0) as f64 / 1e9))),
            ("tmpfs", tmpfs.collect()),
        ];
        let host = json!(host);
        let all = AS_IN_COMPOSE.into_iter().map(|(docker, compose)| (compose, host[docker].clone())).chain(own);
        all.filter(|(_, value)| is_set(value)).chain([("ulimits", ulimits.collect())]).collect()
    }

    pub(crate) fn network(&self) -> &'static str {
        let is_offline =
            self.host.network_mode.as_deref() == Some("none") || self.config.network_disabled == Some(true);
        if is_offline { "none" } else { "bridge" }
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
        if self.start.argv.is_empty() { Err(Error::invalid("no command specified")) } else { Ok(()) }
    }
}

fn check(body: &Value) -> Result<()> {
    let refuse = |what: &str, hint: &str| Err(Error::invalid(format!("Longshore does not serve `{what}`{hint}")));
    for (key, value) in body["HostConfig"].as_object().into_iter().flatten().filter(|(_, value)| is_set(value)) {
        let mut known = SERVED.split(' ').chain(WITHOUT_EFFECT.split(' ')).chain(AS_IN_COMPOSE.map(|(name, _)| name));
        match (key.as_str(), value.as_str().or(value["Name"].as_str())) {
            ("NetworkMode", Some("default" | "bridge" | "none")) | ("RestartPolicy", Some("no")) => {}
            ("Binds" | "Mounts" | "VolumesFrom", _) => {
                return refuse(key, ", because the container runs on another machine; copy the files with `docker cp`");
            }
            ("NetworkMode" | "Links", _) => {
                return refuse(key, "; containers reach each other with `longshore sandbox create --compose`");
            }
            _ if known.any(|name| name == key) => {}
            _ => return refuse(key, ""),
        }
    }
    let is_asked = |key: &&str| is_set(&body[key]) && body[key]["Test"] != json!(["NONE"]);
    ["Healthcheck", "Domainname", "MacAddress"].into_iter().find(is_asked).map_or(Ok(()), |key| refuse(key, ""))
}

/// Clients send zeros, -1 and empty texts for what the user has not set.
fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(flag) => *flag,
        Value::Number(number) => number.as_f64() > Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(all) => all.iter().any(is_set),
        Value::Object(all) => all.values().any(is_set),
    }
}

fn tcp_port(text: &str) -> Result<u16> {
    let port = text.trim_end_matches("/tcp").parse();
    port.map_err(|_| Error::invalid(format!("Longshore publishes only single TCP ports, and not `{text}`")))
}

fn variables(pairs: Option<&[String]>) -> BTreeMap<String, String> {
    let split = pairs.into_iter().flatten().filter_map(|pair| pair.split_once('='));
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
