//! `resources`: the limits of a container, and what it is made with beside them.

use indexmap::IndexMap;
use longshore_protocol::features::Shape;
use longshore_protocol::job::Resources;
use schemars::JsonSchema;
use serde::Deserialize;

use super::caches;
use crate::diagnostic::Diagnostic;
use crate::limits::{self, Check, count, mount_point, unique};
use crate::reader::Reader;
use crate::syntax::scalars::{Scalar, SizeText};
use crate::syntax::tree::Node;

/// The limits that Docker knows.
const ULIMITS: [&str; 15] = [
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

/// Limits of a container; none by default.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawResources {
    /// Processor time in cores: 0.5 is half a core.
    pub(crate) cpus: Option<f64>,
    /// Memory, including swap.
    pub(crate) memory: Option<SizeText>,
    /// Number of processes and threads.
    #[schemars(range(min = 1))]
    pub(crate) pids: Option<u32>,
    /// The size of `/dev/shm`; `64MiB` by default.
    pub(crate) shm: Option<SizeText>,
    /// Directories in memory, each with its size: `/tmp: 1GiB`.
    #[serde(default)]
    pub(crate) tmpfs: IndexMap<String, SizeText>,
    /// Limits of each process, a number or `unlimited`: `nofile: 65536`.
    #[serde(default)]
    pub(crate) ulimits: IndexMap<String, Scalar>,
}

/// Each layer overrides those before it, key by key.
pub(crate) fn read(reader: &mut impl Reader, layers: &[(&RawResources, Option<&Node>)]) -> Option<(Resources, Shape)> {
    let (mut resources, mut shape, mut valid) = (Resources::default(), Shape::default(), true);
    for &(raw, node) in layers {
        let place = |key| node.and_then(|node| node.get(key));
        let memory = reader.size(raw.memory.as_ref(), place("memory"), limits::memory);
        let shm = reader.size(raw.shm.as_ref(), place("shm"), memory_dir);
        let cpus = reader.check(raw.cpus.map_or(Ok(()), limits::cpus), place("cpus"));
        valid &= memory.and(shm).and(cpus).is_some();
        resources.memory_bytes = memory.flatten().or(resources.memory_bytes);
        (resources.cpus, resources.pids) = (raw.cpus.or(resources.cpus), raw.pids.or(resources.pids));
        shape.shm_bytes = shm.flatten().or(shape.shm_bytes);
        for (path, size) in &raw.tmpfs {
            let entry = place("tmpfs")?.entry(path)?;
            if let Err(message) = mount_point("the tmpfs", path) {
                reader.report(Diagnostic::new(message).at(entry.key_span.clone(), "invalid path"));
                valid = false;
            }
            let size = reader.size(Some(size), Some(&entry.node), memory_dir).flatten();
            valid &= size.map(|size| shape.tmpfs.insert(path.clone(), size)).is_some();
        }
        for (name, limit) in &raw.ulimits {
            // What is no number gets the message of a wrong one.
            let limit = if limit.0 == "unlimited" { -1 } else { limit.0.parse().unwrap_or(i64::MIN) };
            valid &= reader.check(ulimit(name, limit), place("ulimits")?.get(name)).is_some();
            shape.ulimits.insert(name.clone(), limit);
        }
    }
    valid.then_some((resources, shape))
}

pub(crate) fn check(shape: &Shape) -> Check {
    count("caches", shape.caches.len())?;
    count("tmpfs", shape.tmpfs.len())?;
    shape.caches.iter().try_for_each(caches::check)?;
    shape.shm_bytes.iter().chain(shape.tmpfs.values()).try_for_each(|bytes| memory_dir(*bytes))?;
    shape.tmpfs.keys().try_for_each(|path| mount_point("the tmpfs", path))?;
    shape.ulimits.iter().try_for_each(|(name, limit)| ulimit(name, *limit))?;
    unique("two mounts have the path", shape.mount_points().map(|path| path.trim_end_matches('/')))?;
    // The step would wait for its own lock.
    unique("two caches have the key", shape.caches.iter().map(|cache| &*cache.key))
}

fn ulimit(name: &str, limit: i64) -> Check {
    if !ULIMITS.contains(&name) {
        return Err(format!("`{name}` is not a limit: known are {}", ULIMITS.join(", ")));
    }
    if limit < -1 {
        return Err(format!("`{name}` must be a whole number from 0, or `unlimited`"));
    }
    Ok(())
}

/// To the kernel, a size of 0 means no limit.
fn memory_dir(bytes: u64) -> Check {
    if (4096..=1 << 40).contains(&bytes) { Ok(()) } else { Err("the size must be `4KiB` to `1024GiB`".to_owned()) }
}
