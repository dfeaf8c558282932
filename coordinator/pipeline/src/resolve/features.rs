//! Passes a step's keys to the [features](crate::features) that read them. A list in the step replaces the list in
//! `defaults`.

use longshore_protocol::features::{Features, Shape};

use super::resolver::Resolver;
use crate::features::{caches, datasets, docker, outputs, pull, reports, secrets, services, shape};
use crate::file::keys::RawStep;
use crate::matrix::Values;
use crate::reader::Reader as _;
use crate::syntax::tree::Node;

impl Resolver<'_> {
    /// Resolves a step's features. Three are set elsewhere: the image build, the network, and whether other steps read
    /// this step's values. `shape` holds the container settings from the step's `resources`.
    pub(super) fn features(&mut self, step: &RawStep, node: &Node, shape: Shape, values: &Values) -> Option<Features> {
        let defaults = &self.raw.defaults;
        let named = self.builds;
        let [of_secrets, of_services, of_caches, of_datasets] =
            ["secrets", "services", "caches", "datasets"].map(|key| self.own_or_default(node, key));
        let (disk, of) = match &step.resources.disk {
            Some(own) => (Some(own), Some(node)),
            None => (defaults.resources.disk.as_ref(), self.root.get("defaults")),
        };
        let disk_bytes = self.size(disk, of.and_then(|of| of.get("resources")?.get("disk")), values, shape::disk);
        let outputs = outputs::read(self, "outputs", &step.outputs, node.get("outputs"), values);
        let junit = reports::read(self, step.reports.as_ref(), node.get("reports"), values);
        let secrets = secrets::read(self, either(step.secrets.as_ref(), defaults.secrets.as_ref()), of_secrets, values);
        let services = either(step.services.as_ref(), defaults.services.as_ref());
        let services = services::read(self, named, services, of_services, values);
        let engine = step.docker.as_ref().or(defaults.docker.as_ref()).zip(self.own_or_default(node, "docker"));
        let services = services.and_then(|services| docker::add(self, named, engine, values, services));
        let caches = caches::read(self, either(step.caches.as_ref(), defaults.caches.as_ref()), of_caches, values)?;
        let shape = Shape { caches, sudo: step.sudo.or(defaults.sudo).unwrap_or_default(), ..shape };
        self.check(shape::check(&shape), of_caches)?;
        let datasets = either(step.datasets.as_ref(), defaults.datasets.as_ref());
        let shape = Shape { datasets: datasets::read(self, datasets, of_datasets, values)?, ..shape };
        self.check(shape::check(&shape), of_datasets)?;
        let secrets = secrets?;
        let files = secrets.iter().filter_map(|secret| secret.file.as_deref());
        self.check(datasets::check_writable(&shape, "the secret's file", files), of_secrets)?;
        self.check(secrets::check_names(&secrets), of_secrets)?;
        self.check(secrets::check_outside(&secrets, &shape.caches), of_secrets)?;
        let entrypoint = step.entrypoint.unwrap_or_default();
        let fresh = step.fresh.or(defaults.fresh).unwrap_or_default();
        let pull = match step.pull.as_ref().or(defaults.pull.as_ref()) {
            Some(text) => {
                let place = self.own_or_default(node, "pull");
                let text = self.render(text, place, values)?;
                Some(self.check(pull::pull_policy(&text), place)?)
            }
            None => None,
        };
        Some(Features {
            outputs: outputs?,
            junit: junit?,
            secrets,
            services: services?,
            entrypoint,
            shape,
            fresh,
            pull,
            disk_bytes: disk_bytes?,
            ..Features::default()
        })
    }
}

fn either<'a, T>(own: Option<&'a Vec<T>>, default: Option<&'a Vec<T>>) -> &'a [T] {
    own.or(default).map_or(&[], Vec::as_slice)
}
