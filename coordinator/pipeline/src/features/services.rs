//! The key `services`: containers that run alongside a step.

use indexmap::IndexMap;
use longshore_protocol::features::{Probe, Service, Shape};
use longshore_protocol::job::Resources;
use schemars::JsonSchema;
use serde::Deserialize;

use super::builds::{self, NamedBuilds, RawImage};
use super::shape::{self, Limits, RawResources};
use crate::limits::{self, Check, count, unique};
use crate::matrix::Values;
use crate::reader::{Reader, all};
use crate::syntax::scalars::{DurationText, Either, Scalar, Templated};
use crate::syntax::tree::Node;

/// A container beside a step.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [{"name": "db", "image": "postgres"}]))]
pub(crate) struct RawService {
    /// The host name by which the step and the other services reach the service.
    #[schemars(extend("examples" = ["db"]))]
    pub(crate) name: String,
    /// The service's image, or how to build it.
    pub(crate) image: RawImage,
    /// Arguments for the image's entrypoint; the image's own by default.
    #[serde(default)]
    pub(crate) command: Vec<Scalar>,
    /// The service's environment variables. It does not get those of the step.
    #[serde(default)]
    #[schemars(extend("examples" = [{"NAME": "value"}]))]
    pub(crate) env: IndexMap<String, Scalar>,
    /// The readiness check that must succeed before the step's command starts.
    pub(crate) ready: Option<RawReady>,
    /// Limits of the service's container.
    #[serde(default)]
    pub(crate) resources: RawResources,
    /// Whether the service runs privileged, with full rights on its host, as a Docker Engine requires. Only workers
    /// with `--allow-privileged` start such a service.
    pub(crate) privileged: Option<bool>,
}

/// How a service shows that it is ready: one of `command`, `port` and `http`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [{"port": 5432}, {"command": "pg_isready"}]))]
pub(crate) struct RawReady {
    /// A script, or a program and its arguments, that exits with 0 in the service's container.
    pub(crate) command: Option<Either<String, Vec<Scalar>>>,
    /// A TCP port that accepts connections.
    #[schemars(range(min = 1))]
    pub(crate) port: Option<u16>,
    /// A URL that responds with a status below 400, such as `http://web:8080/health`.
    #[schemars(extend("examples" = ["http://localhost:8080/health"]))]
    pub(crate) http: Option<String>,
    /// How long the service may take to become ready; `2m` by default.
    pub(crate) timeout: Option<Templated<DurationText>>,
}

pub(crate) fn read(
    reader: &mut impl Reader,
    named: &NamedBuilds<'_>,
    written: &[RawService],
    list: Option<&Node>,
    values: &Values,
) -> Option<Vec<Service>> {
    let places = reader.list("services", list)?;
    let services =
        all(written.iter().zip(places).map(|(service, place)| read_one(reader, named, service, place, values)))?;
    reader.check(check(&services), list).map(|()| services)
}

fn read_one(
    reader: &mut impl Reader,
    named: &NamedBuilds<'_>,
    raw: &RawService,
    node: &Node,
    values: &Values,
) -> Option<Service> {
    let has_name = reader.check(check_name(&raw.name), node.get("name"));
    let image = builds::read(reader, named, &raw.image, node.get("image"), values);
    let command = reader.words(&raw.command, node.get("command"), values);
    let env = reader.variables(&raw.env, node.get("env"), values);
    let sizes = read_resources(reader, &raw.resources, node, values);
    let ready = raw.ready.as_ref().zip(node.get("ready"));
    let probe =
        ready.map_or(Some(None), |(ready, place)| read_probe(reader, &raw.name, ready, place, values).map(Some));
    let timeout = ready.and_then(|(ready, _)| ready.timeout.as_ref());
    let timeout_ms =
        reader.duration(timeout, ready.and_then(|(_, place)| place.get("timeout")), values, limits::timeout_ms);
    let () = has_name?;
    let (image, build) = image?;
    let (resources, shape) = sizes?;
    Some(Service {
        name: raw.name.clone(),
        image,
        build,
        command: command?,
        env: env?,
        probe: probe?,
        ready_timeout_ms: timeout_ms?.unwrap_or(Service::READY_DEFAULT_MS),
        resources,
        shape,
        privileged: raw.privileged.unwrap_or_default(),
        docker: false,
    })
}

pub(super) fn read_resources(
    reader: &mut impl Reader,
    raw: &RawResources,
    node: &Node,
    values: &Values,
) -> Option<(Resources, Shape)> {
    let mut own_limits = Limits::new(None);
    let place = node.get("resources");
    let shape = shape::read(reader, &[(raw, place)], &mut own_limits, values);
    let shape = shape.filter(|shape| reader.check(no_gpus(shape), place.and_then(|it| it.get("gpus"))).is_some());
    let no_disk = raw.disk.as_ref().map_or(Ok(()), |_| Err("only a step can have a limit on the `disk`".to_owned()));
    let shape = reader.check(no_disk, place.and_then(|it| it.get("disk"))).and(shape);
    Some((own_limits.known.resources, shape?))
}

fn read_probe(
    reader: &mut impl Reader,
    service: &str,
    ready: &RawReady,
    node: &Node,
    values: &Values,
) -> Option<Probe> {
    let probe = match (&ready.command, ready.port, &ready.http) {
        (Some(Either::Short(script)), None, None) => {
            let script = reader.render(script, node.get("command"), values)?;
            Ok(Probe::Command(vec!["/bin/sh".to_owned(), "-ec".to_owned(), script]))
        }
        (Some(Either::Long(words)), None, None) => {
            Ok(Probe::Command(reader.words(words, node.get("command"), values)?))
        }
        (None, Some(port), None) => Ok(Probe::Port(port)),
        (None, None, Some(url)) => http(service, &reader.render(url, node.get("http"), values)?),
        // The schema check has already refused the value of the probe.
        (None, None, None) if ["command", "port", "http"].iter().any(|key| node.get(key).is_some()) => return None,
        _ => Err("`ready` needs one of `command`, `port` and `http`".to_owned()),
    };
    reader.check(probe.and_then(|probe| check_probe(&probe).map(|()| probe)), Some(node))
}

fn http(service: &str, url: &str) -> Result<Probe, String> {
    let wrong = || format!("`http` must be an address of the service, such as `http://{service}:8080/health`");
    let rest = url.strip_prefix("http://").ok_or_else(wrong)?;
    let (authority, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
    let (host, port) = authority.split_once(':').unwrap_or((authority, "80"));
    let port = port.parse().ok().filter(|_| [service, "localhost", "127.0.0.1"].contains(&host));
    Ok(Probe::Http { port: port.ok_or_else(wrong)?, path: path.to_owned() })
}

pub(super) fn check(services: &[Service]) -> Check {
    count("services", services.len())?;
    services.iter().try_for_each(check_one)?;
    unique("two services are called", services.iter().map(|service| &*service.name))?;
    let port = |service: &Service| match service.probe.as_ref()? {
        Probe::Port(port) | Probe::Http { port, .. } => Some(port.to_string()),
        Probe::Command(_) => None,
    };
    let ports: Vec<String> = services.iter().filter_map(port).collect();
    unique("the services of a step share one address, and two have the port", ports.iter().map(String::as_str))
}

fn check_one(service: &Service) -> Check {
    if service.docker && !service.privileged {
        return Err("a Docker Engine must be privileged".to_owned());
    }
    service.build.as_deref().map_or_else(|| limits::image(&service.image), builds::check)?;
    service.command.iter().try_for_each(|word| limits::arg("an argument", word, 0))?;
    limits::env(&service.env)?;
    service.probe.as_ref().map_or(Ok(()), check_probe)?;
    limits::timeout_ms(service.ready_timeout_ms)?;
    limits::resources(&service.resources)?;
    if !service.shape.caches.is_empty() {
        return Err("a service cannot have caches".to_owned());
    }
    if !service.shape.datasets.is_empty() {
        return Err("a service cannot have data sets".to_owned());
    }
    no_gpus(&service.shape)?;
    shape::check(&service.shape)
}

fn no_gpus(shape: &Shape) -> Check {
    if shape.gpus > 0 { Err("a service has no `gpus`: only the step's command gets them".to_owned()) } else { Ok(()) }
}

pub(super) fn check_name(name: &str) -> Check {
    let is_valid = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
        && name.len() <= 63
        && name != "localhost";
    if !is_valid {
        return Err(format!("`{name}` is not a service's name: use up to 63 of `a-z`, `0-9` and `-`, a letter first"));
    }
    Ok(())
}

fn check_probe(probe: &Probe) -> Check {
    match probe {
        Probe::Command(argv) => limits::command(&longshore_protocol::job::Command::Argv(argv.clone())),
        Probe::Port(0) | Probe::Http { port: 0, .. } => Err("the port must be 1 to 65535".to_owned()),
        Probe::Http { path, .. } if !path.starts_with('/') || !path.chars().all(|c| c.is_ascii_graphic()) => {
            Err("the path of `http` must begin with `/`, and have no spaces".to_owned())
        }
        Probe::Port(_) | Probe::Http { .. } => Ok(()),
    }
}
