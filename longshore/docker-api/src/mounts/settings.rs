//! Reads the ways in which Docker's clients ask for a mount: `Binds`, `Mounts`, `Tmpfs` and `Volumes`.

use std::path::{Component, Path, PathBuf};

use bollard::models::{self, ContainerConfig, HostConfig, MountPoint, MountType};
use serde_json::{Value, json};

use crate::body::is_set;
use crate::error::{Error, Result};

/// The options of `-v` that change nothing here: the defaults, and those for security labels and Docker Desktop.
const WITHOUT_EFFECT: [&str; 8] = ["rw", "private", "rprivate", "z", "Z", "cached", "delegated", "consistent"];

pub(super) struct Mount {
    /// The path in the container, without `.` and `..`.
    pub(super) target: PathBuf,
    pub(super) is_read_only: bool,
    pub(super) kind: Kind,
}

pub(super) enum Kind {
    Bind {
        source: PathBuf,
        /// Whether a missing source becomes a directory.
        creates: bool,
    },
    /// An anonymous volume, which begins with the image's files.
    Volume,
    Tmpfs {
        bytes: Option<i64>,
    },
    /// A tmpfs of `HostConfig.Tmpfs`, which the container's [`Spec`](crate::spec::Spec) asks for.
    InSpec,
}

pub(super) fn read(config: &ContainerConfig, host: &HostConfig) -> Result<Vec<Mount>> {
    let of_binds = host.binds.iter().flatten().map(|text| short(text));
    let of_mounts = host.mounts.iter().flatten().map(long);
    let of_tmpfs = host.tmpfs.iter().flatten().map(|(target, _)| Mount::new(target, false, Kind::InSpec));
    let mut all: Vec<Mount> = Vec::new();
    for mount in of_binds.chain(of_mounts).chain(of_tmpfs) {
        let mount = mount?;
        if all.iter().any(|other| other.target == mount.target) {
            return Err(Error::invalid(format!("Duplicate mount point: {}", mount.target.display())));
        }
        all.push(mount);
    }
    // Docker's SDK repeats the targets of its bind mounts here.
    for target in config.volumes.iter().flatten() {
        let volume = Mount::new(target, false, Kind::Volume)?;
        if all.iter().all(|other| other.target != volume.target) {
            all.push(volume);
        }
    }
    Ok(all)
}

/// Reads `[SOURCE:]TARGET[:OPTIONS]`.
fn short(text: &str) -> Result<Mount> {
    let (source, target, options) = match text.split(':').collect::<Vec<_>>()[..] {
        [target] => return Mount::new(target, false, Kind::Volume),
        [source, target] if !source.is_empty() => (source, target, "rw"),
        [source, target, options] if !source.is_empty() => (source, target, options),
        _ => return Err(Error::invalid(format!("invalid volume specification: '{text}'"))),
    };
    if !source.starts_with('/') {
        return Err(named_volume(source));
    }
    if let Some(option) = options.split(',').find(|it| *it != "ro" && !WITHOUT_EFFECT.contains(it)) {
        return Err(not_served(&format!("the option `{option}` of `Binds`")));
    }
    Mount::new(target, options.split(',').any(|it| it == "ro"), Kind::Bind { source: source.into(), creates: true })
}

fn long(mount: &models::Mount) -> Result<Mount> {
    let source = mount.source.as_deref().unwrap_or_default();
    let is_read_only = mount.read_only == Some(true);
    let kind = match mount.typ {
        Some(MountType::BIND) if !source.starts_with('/') => {
            return Err(Error::invalid(format!("invalid mount path: '{source}' mount path must be absolute")));
        }
        Some(MountType::BIND) => {
            let creates = mount.bind_options.as_ref().is_some_and(|it| it.create_mountpoint == Some(true));
            Kind::Bind { source: source.into(), creates }
        }
        Some(MountType::VOLUME) if !source.is_empty() => return Err(named_volume(source)),
        Some(MountType::VOLUME) => Kind::Volume,
        Some(MountType::TMPFS) if is_read_only => return Err(not_served("`ReadOnly` for a tmpfs")),
        Some(MountType::TMPFS) => {
            Kind::Tmpfs { bytes: mount.tmpfs_options.as_ref().and_then(|it| it.size_bytes).filter(|it| *it > 0) }
        }
        _ => return Err(not_served(&format!("`Mounts` of the type {}", json!(mount.typ)))),
    };
    let options = [json!(mount.bind_options), json!(mount.volume_options), json!(mount.tmpfs_options)];
    if let Some((key, _)) = options.iter().filter_map(Value::as_object).flatten().find(|(key, it)| !is_served(key, it))
    {
        return Err(not_served(&format!("`{key}` of `Mounts`")));
    }
    Mount::new(mount.target.as_deref().unwrap_or_default(), is_read_only, kind)
}

fn is_served(option: &str, value: &Value) -> bool {
    match option {
        "CreateMountpoint" | "SizeBytes" | "Labels" => true,
        "Propagation" => matches!(value.as_str(), Some("" | "private" | "rprivate")),
        _ => !is_set(value),
    }
}

impl Mount {
    fn new(written: &str, is_read_only: bool, kind: Kind) -> Result<Self> {
        let mut target = PathBuf::new();
        for part in Path::new(written).components() {
            if part == Component::ParentDir {
                target.pop();
            } else {
                target.push(part);
            }
        }
        if !target.is_absolute() {
            return Err(Error::invalid(format!("invalid mount path: '{written}' mount path must be absolute")));
        }
        Ok(Self { target, is_read_only, kind })
    }

    pub(super) fn described(&self) -> Option<MountPoint> {
        let (typ, source) = match &self.kind {
            Kind::Bind { source, .. } => ("bind", source.display().to_string()),
            Kind::Volume => ("volume", String::new()),
            Kind::Tmpfs { .. } => ("tmpfs", String::new()),
            Kind::InSpec => return None,
        };
        Some(MountPoint {
            typ: Some(typ.to_owned()),
            source: Some(source),
            destination: Some(self.target.display().to_string()),
            rw: Some(!self.is_read_only),
            propagation: Some(if matches!(self.kind, Kind::Bind { .. }) { "rprivate" } else { "" }.to_owned()),
            ..MountPoint::default()
        })
    }
}

fn named_volume(name: &str) -> Error {
    not_served(&format!("named volumes, such as `{name}`; mount a directory by its absolute path"))
}

fn not_served(what: &str) -> Error {
    Error::invalid(format!("Longshore does not serve {what}"))
}

#[cfg(test)]
mod tests;
