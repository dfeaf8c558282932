//! Resolves the `resources` of a step or a service.

use longshore_protocol::features::Shape;
use longshore_protocol::job::Resources;

use super::resolver::Resolver;
use crate::diagnostic::Diagnostic;
use crate::file::nested_keys::RawResources;
use crate::file::scalars::SizeText;
use crate::file::tree::Node;
use crate::limits::{self, Check};
use crate::{feature_limits, units};

impl Resolver<'_> {
    /// Each layer overrides those before it, key by key.
    pub(super) fn resources(&mut self, layers: &[(&RawResources, Option<&Node>)]) -> Option<(Resources, Shape)> {
        let (mut resources, mut shape, mut valid) = (Resources::default(), Shape::default(), true);
        for &(raw, node) in layers {
            let place = |key| node.and_then(|node| node.get(key));
            let memory = self.size(raw.memory.as_ref(), place("memory"), limits::memory);
            let shm = self.size(raw.shm.as_ref(), place("shm"), feature_limits::memory_dir);
            let cpus = self.check(raw.cpus.map_or(Ok(()), limits::cpus), place("cpus"));
            valid &= memory.and(shm).and(cpus).is_some();
            resources.memory_bytes = memory.flatten().or(resources.memory_bytes);
            (resources.cpus, resources.pids) = (raw.cpus.or(resources.cpus), raw.pids.or(resources.pids));
            shape.shm_bytes = shm.flatten().or(shape.shm_bytes);
            for (path, size) in &raw.tmpfs {
                let entry = place("tmpfs")?.entry(path)?;
                if let Err(message) = feature_limits::mount_point("the tmpfs", path) {
                    self.diagnostics.add(Diagnostic::new(message).at(entry.key_span.clone(), "invalid path"));
                    valid = false;
                }
                let size = self.size(Some(size), Some(&entry.node), feature_limits::memory_dir).flatten();
                valid &= size.map(|size| shape.tmpfs.insert(path.clone(), size)).is_some();
            }
            for (name, limit) in &raw.ulimits {
                // What is no number gets the message of a wrong one.
                let limit = if limit.0 == "unlimited" { -1 } else { limit.0.parse().unwrap_or(i64::MIN) };
                valid &= self.check(feature_limits::ulimit(name, limit), place("ulimits")?.get(name)).is_some();
                shape.ulimits.insert(name.clone(), limit);
            }
        }
        valid.then_some((resources, shape))
    }

    #[expect(clippy::option_option, reason = "the outer one is `None` after an error, the inner one without a value")]
    pub(super) fn size(
        &mut self,
        text: Option<&SizeText>,
        place: Option<&Node>,
        check: impl Fn(u64) -> Check,
    ) -> Option<Option<u64>> {
        let Some(text) = text else { return Some(None) };
        let bytes = units::size_bytes(&text.0).and_then(|bytes| check(bytes).map(|()| bytes));
        self.check(bytes, place).map(Some)
    }
}
