//! The key `resources`: a container's limits, and the other settings that it is created with.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use longshore_protocol::features::Shape;
use longshore_protocol::job::Resources;
use schemars::JsonSchema;
use serde::Deserialize;

use super::caches;
use crate::deferred::Template;
use crate::diagnostic::Diagnostic;
use crate::expression::OPEN;
use crate::limits::{self, Check, count, mount_point, unique};
use crate::matrix::Values;
use crate::reader::Reader;
use crate::row_limits::Limit;
use crate::rows::RowLimits;
use crate::syntax::scalars::{Scalar, SizeText, Templated};
use crate::syntax::tree::Node;

/// The ulimits that Docker supports.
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

/// A container's resource limits. A limit that is not set gets the host's default.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawResources {
    /// CPU time in cores: 0.5 is half a core.
    #[schemars(extend("examples" = [0.5, 2]))]
    pub(crate) cpus: Option<Templated<f64>>,
    /// Memory, including swap.
    pub(crate) memory: Option<Templated<SizeText>>,
    /// Number of processes and threads.
    #[schemars(range(min = 1))]
    pub(crate) pids: Option<Templated<u32>>,
    /// How many of the host's GPUs are reserved for the step.
    #[schemars(range(max = 64))]
    pub(crate) gpus: Option<Templated<u32>>,
    /// How much the command may write, caches included.
    pub(crate) disk: Option<Templated<SizeText>>,
    /// The size of `/dev/shm`; `64MiB` by default.
    pub(crate) shm: Option<Templated<SizeText>>,
    /// Directories in memory, each with its size: `/tmp: 1GiB`.
    #[serde(default)]
    #[schemars(extend("examples" = [{"/tmp": "1GiB"}]))]
    pub(crate) tmpfs: IndexMap<String, Templated<SizeText>>,
    /// Limits of each process, a number or `unlimited`: `nofile: 65536`.
    #[serde(default)]
    pub(crate) ulimits: IndexMap<String, Scalar>,
}

impl RawResources {
    fn limits(&self) -> impl Iterator<Item = (Limit, &str)> {
        let written = [
            (Limit::Cpus, self.cpus.as_ref().map(|it| &*it.text)),
            (Limit::Memory, self.memory.as_ref().map(|it| &*it.text)),
            (Limit::Pids, self.pids.as_ref().map(|it| &*it.text)),
            (Limit::Gpus, self.gpus.as_ref().map(|it| &*it.text)),
        ];
        written.into_iter().filter_map(|(limit, text)| Some((limit, text?)))
    }
}

/// The limits of a container that have been read so far.
pub(crate) struct Limits {
    pub(crate) known: RowLimits,
    /// The limits whose values come from a data set row's fields. `None` if the container belongs to a service rather
    /// than a step.
    pub(crate) by_row: Option<BTreeMap<Limit, Template>>,
}

impl Limits {
    /// Creates the limits of a step if `timeout_ms` is given, and those of a service otherwise.
    pub(crate) fn new(timeout_ms: Option<u64>) -> Self {
        let known = RowLimits { resources: Resources::default(), gpus: 0, timeout_ms: timeout_ms.unwrap_or_default() };
        Self { known, by_row: timeout_ms.map(|_| BTreeMap::new()) }
    }

    /// Reads one limit, replacing its earlier value.
    pub(crate) fn read(
        &mut self,
        reader: &mut impl Reader,
        limit: Limit,
        text: &str,
        place: Option<&Node>,
        values: &Values,
    ) -> Option<()> {
        let text = if let Some(by_row) = &mut self.by_row {
            let template = reader.by_row(text, place, values)?;
            if !template.is_plain() {
                by_row.insert(limit, template);
                return Some(());
            }
            by_row.remove(&limit);
            template.to_string()
        } else {
            reader.render(text, place, values)?
        };
        reader.check(self.known.set(limit, &text), place)
    }
}

/// Reads `resources` from several layers, such as `defaults` and the step. Each layer overrides the earlier layers, key
/// by key.
pub(crate) fn read(
    reader: &mut impl Reader,
    layers: &[(&RawResources, Option<&Node>)],
    limits: &mut Limits,
    values: &Values,
) -> Option<Shape> {
    let mut shape = Shape::default();
    let mut valid = true;
    for (at, &(raw, node)) in layers.iter().enumerate() {
        let place = |key| node.and_then(|node| node.get(key));
        let is_overridden = |limit| layers[at + 1..].iter().any(|(later, _)| later.limits().any(|(it, _)| it == limit));
        // Skip a templated limit if a later layer overrides it. Otherwise a template in `defaults` that uses `row`
        // would be an error in a step without rows, even if that step sets its own limit.
        for (limit, text) in raw.limits().filter(|(limit, text)| !text.contains(OPEN) || !is_overridden(*limit)) {
            valid &= limits.read(reader, limit, text, place(limit.key()), values).is_some();
        }
        let shm = reader.size(raw.shm.as_ref(), place("shm"), values, memory_dir);
        valid &= shm.is_some();
        shape.shm_bytes = shm.flatten().or(shape.shm_bytes);
        for (path, size) in &raw.tmpfs {
            let entry = place("tmpfs")?.entry(path)?;
            if let Err(message) = mount_point("the tmpfs", path) {
                reader.report(Diagnostic::new(message).at(entry.key_span.clone(), "invalid path"));
                valid = false;
            }
            let size = reader.size(Some(size), Some(&entry.node), values, memory_dir).flatten();
            valid &= size.map(|size| shape.tmpfs.insert(path.clone(), size)).is_some();
        }
        for (name, limit) in &raw.ulimits {
            let place = place("ulimits")?.get(name);
            let text = reader.render(&limit.0, place, values)?;
            // A value that is not a number gets the same error message as a number that is out of range.
            let limit = if text == "unlimited" { -1 } else { text.parse().unwrap_or(i64::MIN) };
            valid &= reader.check(ulimit(name, limit), place).is_some();
            shape.ulimits.insert(name.clone(), limit);
        }
    }
    valid.then_some(Shape { gpus: limits.known.gpus, ..shape })
}

pub(crate) fn check(shape: &Shape) -> Check {
    limits::gpus(shape.gpus)?;
    count("caches", shape.caches.len())?;
    count("tmpfs", shape.tmpfs.len())?;
    shape.caches.iter().try_for_each(caches::check)?;
    super::datasets::check(shape)?;
    shape.shm_bytes.iter().chain(shape.tmpfs.values()).try_for_each(|bytes| memory_dir(*bytes))?;
    shape.tmpfs.keys().try_for_each(|path| mount_point("the tmpfs", path))?;
    shape.ulimits.iter().try_for_each(|(name, limit)| ulimit(name, *limit))?;
    unique("two mounts have the path", shape.mount_points().map(|path| path.trim_end_matches('/')))?;
    // Reject two caches with the same key, because the step would wait for a lock that it already holds.
    unique("two caches have the key", shape.caches.iter().map(|cache| &*cache.key))
}

/// Rejects a very small disk limit: a single directory already takes 4 KiB.
pub(crate) fn disk(bytes: u64) -> Check {
    if bytes >= 1 << 20 { Ok(()) } else { Err("`disk` must be at least `1MiB`".to_owned()) }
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

/// Checks the size of an in-memory directory. 0 is rejected, because the kernel treats it as no limit.
fn memory_dir(bytes: u64) -> Check {
    if (4096..=1 << 40).contains(&bytes) { Ok(()) } else { Err("the size must be `4KiB` to `1024GiB`".to_owned()) }
}
