//! The flags that restrict the steps on a host: resource limits, network rules and the container runtime.

use clap::Args;
use longshore_pipeline::size_bytes;
use longshore_worker::egress::{Destination, EgressConfig};
use longshore_worker::{Config, HostLimits, Limits};

use crate::failure::Failure;

/// The smallest memory limit that the Docker Engine accepts.
const MEMORY_BYTES_MIN: u64 = 6 << 20;
const CPUS_MIN: f64 = 0.01;

const PROXY_VARIABLES: [&str; 4] = ["https_proxy", "http_proxy", "all_proxy", "no_proxy"];

#[derive(Args, Clone, Debug)]
pub(crate) struct GuardArgs {
    /// Resource limits for steps that set none, for example memory=2GiB,cpus=1,pids=1024,disk=10GiB [default:
    /// --max-limits]
    #[arg(long, env = "LONGSHORE_DEFAULT_LIMITS", value_name = "LIMITS", value_parser = limits)]
    default_limits: Option<Limits>,

    /// Highest limits that a step may request, in the format of --default-limits [default: no maximum]
    #[arg(long, env = "LONGSHORE_MAX_LIMITS", value_name = "LIMITS", value_parser = limits)]
    max_limits: Option<Limits>,

    /// Kill a step, service or sandbox only at this multiple of the memory that it asks for [default: 1]
    #[arg(long, env = "LONGSHORE_MEMORY_HEADROOM", value_name = "FACTOR", value_parser = headroom)]
    memory_headroom: Option<f64>,

    /// Non-public hosts that steps with `network: internet` or `allow` may reach: NAME[:PORT], ADDRESS[:PORT] or
    /// ADDRESS/BITS, separated by commas
    #[arg(long, env = "LONGSHORE_NETWORK_ALLOW", value_name = "HOSTS", value_parser = destinations)]
    network_allow: Vec<Destinations>,

    /// Hosts that steps with `network: internet` or `allow` may never reach, in the format of --network-allow
    #[arg(long, env = "LONGSHORE_NETWORK_DENY", value_name = "HOSTS", value_parser = destinations)]
    network_deny: Vec<Destinations>,

    /// Run steps under this container runtime, such as runsc [default: the Docker Engine's default runtime]
    #[arg(long, env = "LONGSHORE_RUNTIME", value_name = "NAME")]
    runtime: Option<String>,
}

/// This alias hides the inner `Vec` from clap, which would otherwise group the values by occurrence of the flag.
type Destinations = Vec<Destination>;

impl GuardArgs {
    /// Applies the resource limits, network rules and container runtime to a worker's configuration.
    pub(crate) fn apply(self, config: Config) -> Result<Config, Failure> {
        let default = self.default_limits.unwrap_or_default();
        let max = self.max_limits.unwrap_or_default();
        if let Some((default, max)) = default.above(&max) {
            return Err(Failure::input(format!("--default-limits has `{default}`, and --max-limits only `{max}`")));
        }
        let runtime = self.runtime.filter(|name| !name.is_empty());
        if config.direct && (runtime.is_some() || default.disk_bytes.or(max.disk_bytes).is_some()) {
            return Err(Failure::input("--runtime and a limit on the disk need a supervisor, and --direct has none"));
        }
        let allow = self.network_allow.concat();
        let deny = self.network_deny.concat();
        let egress = EgressConfig { allow, deny, proxies: proxies(), ..config.egress };
        // The host's process ids are divided among the slots. With a custom runtime, give each container only a third
        // as many. A runtime such as gVisor uses two host tasks for each process in the container, plus some tasks for
        // itself.
        let shares = config.slots.saturating_mul(if runtime.is_some() { 3 } else { 1 });
        let limits = HostLimits { default, max, memory_headroom: self.memory_headroom, share_of_pids: None };
        Ok(Config { limits: limits.with_share_of_pids(shares), egress, runtime, ..config })
    }
}

/// This process's proxy variables. Empty if no proxy is set.
fn proxies() -> Vec<(String, String)> {
    let names = PROXY_VARIABLES.into_iter().flat_map(|name| [name.to_owned(), name.to_uppercase()]);
    let set = |name: String| std::env::var(&name).ok().filter(|value| !value.is_empty()).map(|value| (name, value));
    let all: Vec<_> = names.filter_map(set).collect();
    if all.iter().all(|(name, _)| name.eq_ignore_ascii_case("no_proxy")) { Vec::new() } else { all }
}

fn parts(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|part| !part.is_empty())
}

fn destinations(text: &str) -> Result<Destinations, String> {
    parts(text).map(str::parse).collect()
}

fn headroom(text: &str) -> Result<f64, &'static str> {
    let factor = if text.is_empty() { Some(1.0) } else { text.trim().parse().ok() };
    factor.filter(|factor| (1.0..=100.0).contains(factor)).ok_or("write a number from 1 to 100, such as 1.5 or 3")
}

fn limits(text: &str) -> Result<Limits, String> {
    let mut limits = Limits::default();
    for part in parts(text) {
        let wrong = |what: &str| format!("`{part}`: write {what}");
        let size =
            |text, least, what| Some(size_bytes(text)?).filter(|bytes| *bytes >= least).ok_or_else(|| wrong(what));
        match part.split_once('=').map(|(key, value)| (key.trim(), value.trim())) {
            Some(("memory", text)) => {
                limits.resources.memory_bytes = Some(size(text, MEMORY_BYTES_MIN, "6MiB or more")?);
            }
            Some(("disk", text)) => limits.disk_bytes = Some(size(text, 1 << 20, "1MiB or more")?),
            Some(("cpus", text)) => {
                let cores = text.parse().ok().filter(|cores| (CPUS_MIN..=1e6).contains(cores));
                limits.resources.cpus = Some(cores.ok_or_else(|| wrong("a number of at least 0.01"))?);
            }
            Some(("pids", text)) => {
                limits.resources.pids = Some(
                    text.parse().ok().filter(|pids| *pids > 1).ok_or_else(|| wrong("a whole number of at least 2"))?,
                );
            }
            _ => return Err(wrong("memory=SIZE, cpus=CORES, pids=N or disk=SIZE")),
        }
    }
    Ok(limits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_read_or_refused() {
        let Limits { resources, disk_bytes } = limits("memory=1GiB, cpus = 0.5,pids=64,disk=2MiB,").unwrap();
        assert_eq!((resources.memory_bytes, resources.cpus, resources.pids), (Some(1 << 30), Some(0.5), Some(64)));
        assert_eq!((disk_bytes, limits("")), (Some(2 << 20), Ok(Limits::default())));
        for wrong in ["memory", "mem=1GiB", "memory=1KiB", "cpus=0", "cpus=NaN", "pids=-1", "disk=much"] {
            assert!(limits(wrong).is_err(), "{wrong}");
        }
    }
}
