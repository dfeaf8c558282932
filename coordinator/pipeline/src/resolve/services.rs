//! Resolves a step's `services`.

use indexmap::IndexMap;
use longshore_protocol::features::{Probe, Service};

use super::resolver::{Resolver, all};
use crate::file::keys::RawStep;
use crate::file::nested_keys::{RawReady, RawService};
use crate::file::scalars::{Either, Scalar};
use crate::file::tree::Node;
use crate::matrix::Values;
use crate::{feature_limits, limits};

/// Databases take seconds, and a JVM on a busy host a minute.
const READY_DEFAULT_MS: u64 = 120_000;

impl Resolver<'_> {
    pub(super) fn services(&mut self, step: &RawStep, node: &Node, values: &Values) -> Option<Vec<Service>> {
        let written = step.services.as_ref().or(self.raw.defaults.services.as_ref()).into_iter().flatten();
        let list = self.own_or_default(node, "services");
        let places = self.list("services", list)?;
        let services = all(written.zip(places).map(|(service, place)| self.service(service, place, values)))?;
        self.check(feature_limits::services(&services), list).map(|()| services)
    }

    fn service(&mut self, raw: &RawService, node: &Node, values: &Values) -> Option<Service> {
        let named = self.check(feature_limits::service_name(&raw.name), node.get("name"));
        let image = self.image(&raw.image, node.get("image"), values);
        let command = self.words(&raw.command, node.get("command"), values);
        let env = self.variables(&raw.env, node.get("env"), values);
        let resources = self.resources(&[(&raw.resources, node.get("resources"))]);
        let ready = raw.ready.as_ref().zip(node.get("ready"));
        let probe = ready.map_or(Some(None), |(ready, place)| self.probe(&raw.name, ready, place, values).map(Some));
        let timeout = ready.and_then(|(ready, _)| ready.timeout.as_ref());
        let timeout_ms = self.duration(timeout, ready.and_then(|(_, place)| place.get("timeout")), limits::timeout_ms);
        let ((), (image, build), (resources, shape)) = (named?, image?, resources?);
        Some(Service {
            name: raw.name.clone(),
            image,
            build,
            command: command?,
            env: env?,
            probe: probe?,
            ready_timeout_ms: timeout_ms?.unwrap_or(READY_DEFAULT_MS),
            resources,
            shape,
            privileged: raw.privileged.unwrap_or_default(),
        })
    }

    fn probe(&mut self, service: &str, ready: &RawReady, node: &Node, values: &Values) -> Option<Probe> {
        let probe = match (&ready.command, ready.port, &ready.http) {
            (Some(Either::Short(script)), None, None) => {
                let script = self.render(script, node.get("command"), values)?;
                Ok(Probe::Command(vec!["/bin/sh".to_owned(), "-ec".to_owned(), script]))
            }
            (Some(Either::Long(words)), None, None) => {
                Ok(Probe::Command(self.words(words, node.get("command"), values)?))
            }
            (None, Some(port), None) => Ok(Probe::Port(port)),
            (None, None, Some(url)) => http(service, &self.render(url, node.get("http"), values)?),
            _ => Err("`ready` needs one of `command`, `port` and `http`".to_owned()),
        };
        self.check(probe.and_then(|probe| feature_limits::probe(&probe).map(|()| probe)), Some(node))
    }

    fn words(&mut self, words: &[Scalar], place: Option<&Node>, values: &Values) -> Option<Vec<String>> {
        let places = place.map(Node::items).unwrap_or_default();
        all(words.iter().zip(places).map(|(word, place)| self.render(&word.0, Some(place), values)))
    }

    /// Variables that must be known at submission.
    pub(super) fn variables(
        &mut self,
        written: &IndexMap<String, Scalar>,
        place: Option<&Node>,
        values: &Values,
    ) -> Option<IndexMap<String, String>> {
        let variables = written.iter().map(|(name, value)| {
            let check = |value: &str| limits::env_name(name).and_then(|()| limits::env_value(name, value));
            Some((name.clone(), self.checked(&value.0, place?.get(name), values, check)?))
        });
        all(variables).map(IndexMap::from_iter)
    }
}

fn http(service: &str, url: &str) -> Result<Probe, String> {
    let wrong = || format!("`http` must be an address of the service, such as `http://{service}:8080/health`");
    let rest = url.strip_prefix("http://").ok_or_else(wrong)?;
    let (authority, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
    let (host, port) = authority.split_once(':').unwrap_or((authority, "80"));
    let port = port.parse().ok().filter(|_| [service, "localhost", "127.0.0.1"].contains(&host));
    Ok(Probe::Http { port: port.ok_or_else(wrong)?, path: path.to_owned() })
}
