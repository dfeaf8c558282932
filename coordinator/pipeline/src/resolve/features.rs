//! The keys for what a step has beside its command: `outputs`, `secrets` and `caches`. A step's list replaces that of
//! `defaults`.

use longshore_protocol::features::{CacheDir, Extras, SecretUse, Shape};

use super::resolver::{Resolver, all};
use crate::feature_limits;
use crate::file::keys::RawStep;
use crate::file::scalars::Either;
use crate::file::tree::Node;
use crate::matrix::Values;

impl Resolver<'_> {
    /// Without the build, and whether its values are read. `shape` is that of its `resources`.
    pub(super) fn extras(&mut self, step: &RawStep, node: &Node, shape: Shape, values: &Values) -> Option<Extras> {
        let outputs = self.outputs(step, node, values);
        let secrets = self.secrets(step, node, values);
        let services = self.services(step, node, values);
        let shape = Shape { caches: self.caches(step, node, values)?, ..shape };
        self.check(feature_limits::shape(&shape), self.own_or_default(node, "caches"))?;
        let secrets = secrets?;
        let outside = feature_limits::secrets_outside_caches(&secrets, &shape.caches);
        self.check(outside, self.own_or_default(node, "secrets"))?;
        let entrypoint = step.entrypoint.unwrap_or_default();
        Some(Extras { outputs: outputs?, secrets, services: services?, entrypoint, shape, ..Extras::default() })
    }

    fn outputs(&mut self, step: &RawStep, node: &Node, values: &Values) -> Option<Vec<String>> {
        let written = step.outputs.iter().zip(self.list("outputs", node.get("outputs"))?);
        all(written.map(|(pattern, place)| self.checked(pattern, Some(place), values, feature_limits::written_output)))
    }

    fn secrets(&mut self, step: &RawStep, node: &Node, values: &Values) -> Option<Vec<SecretUse>> {
        let written = step.secrets.as_ref().or(self.raw.defaults.secrets.as_ref()).into_iter().flatten();
        let places = self.list("secrets", self.own_or_default(node, "secrets"))?;
        all(written.zip(places).map(|(secret, place)| {
            let (name, file) = match secret {
                Either::Short(name) => (name, None),
                Either::Long(long) => (&long.name, long.file.as_ref()),
            };
            let name = self.render(name, place.get("name").or(Some(place)), values)?;
            let secret = SecretUse { name, file: self.optional(file, place.get("file"), values, |_| Ok(()))? };
            self.check(feature_limits::secret(&secret), Some(place)).map(|()| secret)
        }))
    }

    fn caches(&mut self, step: &RawStep, node: &Node, values: &Values) -> Option<Vec<CacheDir>> {
        let written = step.caches.as_ref().or(self.raw.defaults.caches.as_ref()).into_iter().flatten();
        let places = self.list("caches", self.own_or_default(node, "caches"))?;
        all(written.zip(places).map(|(cache, place)| {
            let path = self.render(&cache.path, place.get("path"), values)?;
            let key = self.optional(cache.key.as_ref(), place.get("key"), values, |_| Ok(()))?;
            let key = key.unwrap_or_else(|| path.clone());
            let cache = CacheDir { path, key, exclusive: cache.exclusive.unwrap_or_default() };
            self.check(feature_limits::cache(&cache), Some(place)).map(|()| cache)
        }))
    }
}
