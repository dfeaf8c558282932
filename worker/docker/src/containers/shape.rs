//! A container's *shape*: the settings that cannot change after its creation, such as its caches, data sets, tmpfs
//! mounts and ulimits.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard::models::{
    ChangeType, HostConfig, Mount, MountBindOptions, MountType, MountVolumeOptions, ResourcesUlimits,
};
use longshore_engine::{ContainerName, EngineError, HostCache};
use longshore_protocol::features::Shape;

use crate::api::Api;

/// The timeout for listing a container's changes, for which the Engine compares all of its files with the image.
const CHANGES: Duration = Duration::from_mins(2);

/// Adds a shape (its mounts and ulimits) to a container's configuration. The Engine makes the volumes that
/// are missing.
pub(crate) fn with_shape(host: HostConfig, shape: &Shape, tenant: &str) -> HostConfig {
    if shape.is_empty() {
        return host;
    }
    let caches = shape.caches.iter().map(|cache| Mount {
        typ: Some(MountType::VOLUME),
        source: Some(HostCache::volume(tenant, &cache.key).name().to_owned()),
        target: Some(cache.path.clone()),
        // Keep Docker from copying the image's files into a new volume. Otherwise a cache would begin with the files of
        // whichever image came first.
        volume_options: Some(MountVolumeOptions { no_copy: Some(true), ..Default::default() }),
        ..Default::default()
    });
    let datasets = shape.datasets.iter().filter_map(|dataset| {
        // Leave out the mounts below the directory, which would stay writable before Docker 25.
        let bind_options = Some(MountBindOptions { non_recursive: Some(true), ..Default::default() });
        Some(Mount { bind_options, ..read_only_bind(&dataset.source.as_ref()?.dir, &dataset.path) })
    });
    let tmpfs = shape.tmpfs.iter().map(|(path, bytes)| {
        // The Engine's default is `noexec`, but builds run what they write.
        let exec = if shape.noexec.contains(path) { "noexec" } else { "exec" };
        (path.clone(), format!("{exec},mode=1777,size={bytes}"))
    });
    let ulimits = shape.ulimits.iter().map(|(name, limit)| ResourcesUlimits {
        name: Some(name.clone()),
        soft: Some(*limit),
        hard: Some(*limit),
    });
    HostConfig {
        mounts: Some(caches.chain(datasets).collect()),
        tmpfs: Some(tmpfs.collect()),
        ulimits: Some(ulimits.collect()),
        shm_size: shape.shm_bytes.map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX)),
        security_opt: host.security_opt.filter(|_| !shape.sudo), // no-new-privileges
        ..host
    }
}

/// Mounts a path of the Engine's host, which must exist.
pub(crate) fn read_only_bind(source: impl AsRef<Path>, target: &str) -> Mount {
    Mount {
        typ: Some(MountType::BIND),
        source: Some(source.as_ref().display().to_string()),
        target: Some(target.to_owned()),
        read_only: Some(true),
        ..Default::default()
    }
}

/// Whether a container has a cache at this path.
pub(crate) fn has_cache_at(host: Option<&HostConfig>, path: &str) -> bool {
    let mut mounts = host.and_then(|host| host.mounts.as_ref()).into_iter().flatten();
    mounts.any(|mount| {
        mount.typ == Some(MountType::VOLUME) && mount.target.as_deref().map(Path::new) == Some(Path::new(path))
    })
}

/// The paths of a container's caches, data sets and tmpfs mounts, without the leading `/`.
pub(crate) fn mount_points(shape: &Shape) -> impl Iterator<Item = &Path> {
    shape.mount_points().map(|path| Path::new(path.trim_start_matches('/')))
}

/// The paths that exist in a container but not in its image, without the leading `/`. A directory precedes its
/// contents.
pub(crate) async fn added_paths(api: &Api, container: &ContainerName) -> Result<Vec<PathBuf>, EngineError> {
    let call = api.client().container_changes(container.as_str());
    let changes = api.limited("changes", CHANGES, call).await?.unwrap_or_default();
    let added = changes.into_iter().filter(|change| change.kind == ChangeType::_1);
    let mut added: Vec<_> = added.map(|change| PathBuf::from(change.path.trim_start_matches('/'))).collect();
    added.sort_unstable();
    Ok(added)
}

/// Whether the Engine has refused a container because of its mounts or ulimits.
pub(crate) fn is_wrong_shape(reason: &str) -> bool {
    ["rlimit", "ulimit", "Duplicate mount point", "not a directory"].iter().any(|words| reason.contains(words))
}
