//! The key `volumes`. A bind mount becomes a volume that begins with a copy of the project's files.

use std::collections::BTreeMap;
use std::path::Path;

use longshore_protocol::features::{Shape, VolumeMount};

use super::model::Project;
use super::resources::TMPFS_BYTES;
use super::values::{Read, bytes, each_key, flag, only, refuse, text, wrong};
use crate::limits;
use crate::syntax::tree::Node;

/// The mounts of all services. A volume's number is the position of its first mount.
#[derive(Default)]
pub(super) struct Volumes(Vec<Written>);

#[derive(Default)]
struct Written {
    /// A path in the project, the name of a volume, or nothing for an anonymous one.
    source: String,
    target: String,
    is_bind: bool,
    is_read_only: bool,
    must_exist: bool,
    tmpfs_bytes: Option<u64>,
}

impl Volumes {
    /// Reads one mount. A tmpfs is added to `shape` instead.
    pub(super) fn mount(
        &mut self,
        project: &Project<'_>,
        root: &Node,
        node: &Node,
        shape: &mut Shape,
    ) -> Read<Option<VolumeMount>> {
        let here = |reason| wrong(node, reason);
        let mut new = if node.is_map() { long(node) } else { short(node) }?;
        limits::mount_point("the mount", &new.target).and(limits::count("volumes", self.0.len() + 1)).map_err(here)?;
        if let Some(size) = new.tmpfs_bytes {
            shape.noexec.push(new.target.clone());
            shape.tmpfs.insert(new.target, size);
            return Ok(None);
        }
        if new.is_bind {
            new.source = project.path(&new.source).map_err(here)?;
            if new.must_exist && (project.read)(&new.source) == Ok(None) {
                return Err(here(format!("the project has no `{}`", new.source)));
            }
            if let Some(other) = self.0.iter().find(|other| other.overlaps(&new) || new.overlaps(other)) {
                let both = format!("`{}` and `{}`", other.source, new.source);
                return Err(here(format!("a sandbox cannot serve `volumes` with {both}, unless both are read-only")));
            }
        } else if !new.source.is_empty() {
            check_declared(root, node, &new.source)?;
        }
        let mount = VolumeMount {
            volume: self.number_of(&new),
            path: new.target.clone(),
            is_read_only: new.is_read_only,
            ..VolumeMount::default()
        };
        self.0.push(new);
        Ok(Some(mount))
    }

    fn number_of(&self, mount: &Written) -> usize {
        self.0.iter().position(|other| other.source == mount.source && !mount.source.is_empty()).unwrap_or(self.0.len())
    }

    pub(super) fn into_binds(self) -> BTreeMap<usize, String> {
        self.0.iter().filter(|it| it.is_bind).map(|it| (self.number_of(it), it.source.clone())).collect()
    }
}

impl Written {
    /// Whether a change through one mount would have to show in the other's separate copy.
    fn overlaps(&self, inner: &Self) -> bool {
        let contains =
            self.is_bind && self.source != inner.source && Path::new(&inner.source).starts_with(&self.source);
        contains && !(self.is_read_only && inner.is_read_only)
    }
}

fn check_declared(root: &Node, mount: &Node, name: &str) -> Read<()> {
    let declared = root.get("volumes").and_then(|all| all.get(name));
    let declared = declared.ok_or_else(|| wrong(mount, format!("the file's `volumes` do not have `{name}`")))?;
    each_key(declared, |entry| match &*entry.key {
        "name" | "labels" => Ok(()),
        "driver" | "external" => only(entry, &["local", "false"]),
        _ => Err(refuse(entry)),
    })
}

/// Reads `[SOURCE:]TARGET[:OPTIONS]`.
fn short(node: &Node) -> Read<Written> {
    let written = text(node)?;
    let (source, rest) = written.split_once(':').unwrap_or(("", &written));
    let (target, options) = rest.split_once(':').unwrap_or((rest, "rw"));
    if let Some(option) = options.split(',').find(|it| !["ro", "rw", "z", "Z", "cached", "delegated"].contains(it)) {
        return Err(wrong(node, format!("a sandbox cannot serve `{option}` of `volumes`")));
    }
    Ok(Written {
        source: source.to_owned(),
        target: target.to_owned(),
        is_bind: source.starts_with(['.', '/', '~']),
        is_read_only: options.split(',').any(|it| it == "ro"),
        ..Written::default()
    })
}

fn long(node: &Node) -> Read<Written> {
    let mut mount = Written::default();
    each_key(node, |entry| {
        match (&*entry.key, entry.node.text()) {
            ("source", _) => mount.source = text(&entry.node)?,
            ("target", _) => mount.target = text(&entry.node)?,
            ("read_only", _) => mount.is_read_only = flag(&entry.node)?,
            ("type", "bind") => mount.is_bind = true,
            ("type", "tmpfs") => mount.tmpfs_bytes = mount.tmpfs_bytes.or(Some(TMPFS_BYTES)),
            ("type", "volume") | ("consistency", _) => {}
            ("bind" | "tmpfs" | "volume", _) => each_key(&entry.node, |option| match &*option.key {
                "size" => bytes(&option.node, option.node.text()).map(|size| mount.tmpfs_bytes = Some(size)),
                "create_host_path" => flag(&option.node).map(|creates| mount.must_exist = !creates),
                "selinux" => Ok(()),
                _ => Err(refuse(option)),
            })?,
            _ => return Err(refuse(entry)),
        }
        Ok(())
    })?;
    Ok(mount)
}
