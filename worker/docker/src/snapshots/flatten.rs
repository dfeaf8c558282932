//! Makes a snapshot with one layer: the container's whole tree, instead of one more layer on those of its image.
//!
//! overlay2 stops at 125 layers, so a chain of commits is flattened before it reaches that limit. The container is
//! exported, filtered and imported in one stream, which needs constant memory and only the Engine's disk. Then a
//! container is created from the imported image and committed without being started. This is needed because a commit
//! can set all of an image's configuration, and an import cannot (`docs/internals/decisions/snapshots.md`).

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bollard::errors::Error as ClientError;
use bollard::models::{ContainerCreateBody, ImageInspect};
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, CreateImageOptionsBuilder, InspectContainerOptionsBuilder,
};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, Stream, StreamExt, TryStreamExt};
use longshore_engine::EngineError;
use longshore_protocol::process::blocking;
use longshore_protocol::{SnapshotId, WorkerId};
use parking_lot::Mutex;

use super::draft::{Draft, Reach};
use super::remove::Snapshots;
use super::sieve::{Entry, Sieve, SieveError};
use super::time_limit;
use crate::api::{Api, QUESTION, errors};
use crate::containers::{self, layer_of, names_of};
use crate::images::{exchanged, with_unstarted};

/// The maximum number of layers in a snapshot. overlay2 allows 125, and other drivers at least as many. The remaining
/// layers are left for users who build an image on top of a snapshot.
pub(crate) const LAYERS_MAX: usize = 100;

/// An import needs an eighth more space than the files themselves, for directories and the Engine's file list.
const OVERHEAD_DIVISOR: u64 = 8;

/// Whether a commit on this image would have too many layers.
pub(crate) fn is_needed(image: &ImageInspect) -> bool {
    let layers = image.root_fs.as_ref().and_then(|root| root.layers.as_ref()).map_or(0, Vec::len);
    layers + 1 > LAYERS_MAX
}

impl Snapshots {
    /// Commits a container as one layer, and returns the size of its files. `free` is the free disk
    /// space that the supervisor has seen. After an error, [`remove_unfinished`](Self::remove_unfinished) finds what is
    /// left.
    pub(super) async fn commit_flat(
        &self,
        container: &str,
        image: &ImageInspect,
        draft: &Draft<'_>,
        free: Option<u64>,
    ) -> Result<Option<u64>, EngineError> {
        let names = Names::of(container);
        tracing::info!(%container, "flattening");
        // First remove anything that an earlier try to flatten has left under these names.
        self.remove_names(&names).await?;
        let made = async {
            let Tree { bytes, created } = check_room(&self.api, container, image, free).await?;
            let limit = self.time_limit.of(bytes);
            import(&self.api, container, &names, image, created, limit).await?;
            names.create(&self.api).await?;
            let own = self.api.inspect(&names.container).await?.config.unwrap_or_default();
            let image = exchanged::unmarked(image.config.clone().unwrap_or_default());
            Box::pin(self.commit_as(&names.container, &own, image, draft, limit)).await.map(|()| bytes)
        };
        let made = made.await;
        if let Err(error) = self.remove_names(&names).await {
            tracing::warn!(%container, %error, "cannot clean up after flattening a snapshot");
        }
        made
    }

    /// Copies an image's files into a flat snapshot. This needs nothing but the Engine's API.
    pub(crate) async fn flatten_image(&self, image: &str, snapshot: &SnapshotId) -> Result<(), EngineError> {
        let snapshots = self.clone();
        let snapshot = snapshot.clone();
        let flatten = |api: Api, container: String| async move {
            let image = snapshots.parent_of(&container, &api.inspect(&container).await?).await?;
            let draft = snapshots.draft();
            Box::pin(snapshots.commit_flat(&container, &image, &draft, None)).await?;
            draft.publish(&snapshot, Reach::Anywhere).await
        };
        with_unstarted(&self.api, image, Vec::new(), flatten).await?;
        self.remove_unused().await
    }

    /// Removes the temporary container, and untags the imported image. That image is the snapshot's parent, so the
    /// Engine keeps it as long as the snapshot exists.
    async fn remove_names(&self, names: &Names) -> Result<(), EngineError> {
        containers::remove(&self.api, &names.container).await?;
        self.remove_image(&names.image()).await
    }

    /// Removes the temporary containers and images that remain if this worker was killed while flattening or syncing a
    /// snapshot.
    pub(crate) async fn remove_unfinished(&self, worker: &WorkerId) -> Result<(), EngineError> {
        let own = format!("longshore.{worker}.");
        let prefixes = [prefix(worker.as_str()), format!("{own}sync.")];
        for container in self.api.list_containers(Some(("name", &own))).await? {
            let unfinished = names_of(&container).find(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)));
            if let Some(name) = unfinished {
                containers::remove(&self.api, name).await?;
            }
        }
        self.remove_drafts(|owner| owner == worker).await?;
        let found = self.api.list_images(&repository(worker.as_str())).await?;
        for name in found.into_iter().flat_map(|image| image.repo_tags) {
            self.remove_image(&name).await?;
        }
        Ok(())
    }
}

/// The names of the temporary objects that exist while a container is flattened. They contain the worker's id, so that
/// the worker finds them after a crash.
struct Names {
    container: String,
    repository: String,
    tag: String,
}

impl Names {
    fn of(container: &str) -> Self {
        let fence = container.splitn(3, '.').nth(2).unwrap_or_default().replace('.', "-");
        let worker = container.split('.').nth(1).unwrap_or_default();
        Self { container: format!("{}{fence}", prefix(worker)), repository: repository(worker), tag: fence }
    }

    fn image(&self) -> String {
        format!("{}:{}", self.repository, self.tag)
    }

    /// Creates a container that will be committed without ever being started. It has a command only because the Engine
    /// requires one.
    async fn create(&self, api: &Api) -> Result<(), EngineError> {
        let body = ContainerCreateBody {
            image: Some(api.exact(&self.image())),
            entrypoint: Some(vec!["never".to_owned()]),
            ..ContainerCreateBody::default()
        };
        let options = CreateContainerOptionsBuilder::new().name(&self.container).build();
        api.limited("create", QUESTION, api.client().create_container(Some(options), body)).await.map(drop)
    }
}

fn prefix(worker: &str) -> String {
    format!("longshore.{worker}.flat.")
}

fn repository(worker: &str) -> String {
    // Convert the worker's id, because a repository name must be in lower case.
    format!("longshore-flat/{}", worker.to_ascii_lowercase())
}

/// The total size of a container's files, and the container's creation time.
struct Tree {
    bytes: Option<u64>,
    /// When the container was created, in seconds since the Unix epoch.
    created: u64,
}

/// Measures the container's files, and fails if the Engine's disk is known to be too full for a flattened copy.
async fn check_room(api: &Api, container: &str, image: &ImageInspect, free: Option<u64>) -> Result<Tree, EngineError> {
    // The Engine would count an exchanged layer with the size of its placeholder.
    let is_ordinary = exchanged::base_of(image.config.as_ref()).is_none();
    let options = InspectContainerOptionsBuilder::new().size(is_ordinary).build();
    let call = api.client().inspect_container(container, Some(options));
    // Use a long timeout, because the Engine visits every file to compute the container's size.
    let inspected = api.limited("size", time_limit::AT_LEAST, call).await;
    let inspected = inspected.map_err(|error| errors::gone(error, container))?;
    let free = free_bytes(layer_of(&inspected)).await.or(free);
    let bytes = if is_ordinary {
        inspected.size_root_fs.and_then(|size| u64::try_from(size).ok())
    } else {
        Some(exported_bytes(api, container, free.unwrap_or(u64::MAX)).await?)
    };
    if let Some((size, free)) = bytes.zip(free)
        && free < size + size / OVERHEAD_DIVISOR
    {
        let reason = format!("{free} bytes are free, and the flat snapshot of {container} takes at least {size}");
        return Err(EngineError::DiskFull { reason });
    }
    Ok(Tree { bytes, created: created(api, inspected.id.as_deref().unwrap_or(container)).await? })
}

/// The size of a container's files as a tar. Stops counting above `enough`.
async fn exported_bytes(api: &Api, container: &str, enough: u64) -> Result<u64, EngineError> {
    let mut tar = api.client().export_container(container).boxed();
    let mut bytes = 0;
    while bytes <= enough {
        let piece = api.limited("size", time_limit::AT_LEAST, tar.try_next()).await;
        let Some(piece) = piece.map_err(|error| errors::gone(error, container))? else { break };
        bytes += piece.len() as u64;
    }
    Ok(bytes)
}

/// The free space on the disk that holds the container's files. Returns `None` if the Engine is on another host or in
/// another mount namespace.
async fn free_bytes(layer: Option<PathBuf>) -> Option<u64> {
    let layer = layer?;
    let stat = blocking(move || rustix::fs::statvfs(&layer)).await.ok()?;
    Some(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// Returns the container's creation time. This uses Docker's list call, which returns the time as a number, whereas the
/// inspect call returns only text.
async fn created(api: &Api, id: &str) -> Result<u64, EngineError> {
    let found = api.list_containers(Some(("id", id))).await?;
    let created = found.into_iter().next().and_then(|container| container.created);
    Ok(created.and_then(|created| u64::try_from(created).ok()).unwrap_or(u64::MAX))
}

async fn import(
    api: &Api,
    container: &str,
    names: &Names,
    image: &ImageInspect,
    created: u64,
    limit: Duration,
) -> Result<(), EngineError> {
    let broken = Arc::new(Mutex::new(None));
    let tree = export(api, container, created, Arc::clone(&broken));
    let options = CreateImageOptionsBuilder::new().from_src("-").repo(&api.exact(&names.repository)).tag(&names.tag);
    let options = options.platform(&platform(image)).build();
    let mut progress = api.client().create_image(Some(options), Some(bollard::body_try_stream(tree)), None);
    let importing = async {
        while progress.try_next().await?.is_some() {}
        Ok(())
    };
    let imported = api.limited("flatten", limit, importing).await;
    // If the export failed, report that error instead of the Engine's complaint about a truncated tar.
    let broken = broken.lock().take();
    broken.map_or(imported, Err)
}

fn platform(image: &ImageInspect) -> String {
    let parts = [&image.os, &image.architecture, &image.variant];
    let parts: Vec<&str> =
        parts.into_iter().filter_map(|part| part.as_deref()).filter(|part| !part.is_empty()).collect();
    parts.join("/")
}

/// The container's tree as a tar, without the files that the Engine puts into every container. An error ends the
/// stream, and is put into `broken`.
fn export(
    api: &Api,
    container: &str,
    created: u64,
    broken: Arc<Mutex<Option<EngineError>>>,
) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
    let tree = api.client().export_container(container).boxed();
    let sieve = Sieve::new(move |entry: Entry<'_>| is_engines_own(&entry, created));
    let next = |mut export: Export<_>| async move {
        match export.next().await {
            Ok(piece) => Ok(piece.map(|piece| (piece, export))),
            Err(error) => {
                export.broken.lock().get_or_insert(error);
                Err(io::Error::other("the export was interrupted"))
            }
        }
    };
    stream::try_unfold(Export { tree, sieve, api: api.clone(), broken }, next)
}

struct Export<F> {
    tree: BoxStream<'static, Result<Bytes, ClientError>>,
    sieve: Sieve<F>,
    api: Api,
    broken: Arc<Mutex<Option<EngineError>>>,
}

impl<F: FnMut(Entry<'_>) -> bool> Export<F> {
    /// The next piece that is not empty; `None` at the end of a complete tar.
    async fn next(&mut self) -> Result<Option<Bytes>, EngineError> {
        let bad_tar = |error: SieveError| EngineError::Refused {
            operation: "export",
            status: 500,
            reason: format!("what the Engine exported is not a whole tar: {error}"),
        };
        while let Some(piece) = self.tree.next().await {
            let piece = piece.map_err(|error| self.api.error("export", error))?;
            let kept = self.sieve.pass(piece).map_err(bad_tar)?;
            if !kept.is_empty() {
                return Ok(Some(kept.freeze()));
            }
        }
        // Check that the tar is complete. An Engine that fails in the middle ends its answer as if it were complete.
        self.sieve.finish().map_err(bad_tar).map(|()| None)
    }
}

/// Whether a tar entry is a mount point that the Engine added when it created the container. An ordinary commit leaves
/// such files out. A file that an image or a step put at the same path is told apart by its metadata, or by being older
/// than the container.
fn is_engines_own(entry: &Entry<'_>, created: u64) -> bool {
    let form = match entry.path {
        b".dockerenv" | b"dev/console" | b"etc/hostname" | b"etc/hosts" | b"etc/resolv.conf" => {
            entry.kind == b'0' && entry.size == 0 && entry.mode == 0o755
        }
        b"etc/mtab" => entry.kind == b'2' && entry.link == b"/proc/mounts",
        b"dev/pts" | b"dev/shm" => entry.kind == b'5' && entry.mode == 0o755,
        _ => false,
    };
    form && entry.mtime >= created
}

#[cfg(test)]
mod tests {
    use bollard::models::ImageInspectRootFs;
    use longshore_engine::ContainerName;

    use super::*;

    #[test]
    fn only_entries_as_new_as_the_container_are_the_engines() {
        let file = Entry { path: b"etc/hosts", kind: b'0', size: 0, link: b"", mode: 0o755, mtime: 100 };
        assert!(is_engines_own(&file, 100));
        assert!(!is_engines_own(&file, 101), "older than the container: the image's");
        assert!(!is_engines_own(&Entry { size: 1, ..file }, 100));
        assert!(!is_engines_own(&Entry { mode: 0o644, ..file }, 100));
        assert!(!is_engines_own(&Entry { path: b"etc/passwd", ..file }, 100));
        let link = Entry { path: b"etc/mtab", kind: b'2', link: b"/proc/mounts", ..file };
        assert!(is_engines_own(&link, 100) && !is_engines_own(&Entry { link: b"../proc/mounts", ..link }, 100));
        let dir = Entry { path: b"dev/shm", kind: b'5', ..file };
        assert!(is_engines_own(&dir, 100) && !is_engines_own(&Entry { path: b"dev", ..dir }, 100));
    }

    #[test]
    fn a_commit_with_too_many_layers_is_flattened() {
        let of = |layers: usize| ImageInspect {
            root_fs: Some(ImageInspectRootFs { typ: "layers".to_owned(), layers: Some(vec![String::new(); layers]) }),
            ..ImageInspect::default()
        };
        assert!(!is_needed(&ImageInspect::default()) && !is_needed(&of(LAYERS_MAX - 1)));
        assert!(is_needed(&of(LAYERS_MAX)) && is_needed(&of(120)));
    }

    #[test]
    fn an_unfinished_flattening_has_its_workers_name() {
        let container = ContainerName::parse("longshore.W-1.0123456789abcdef0123456789abcdef.7").unwrap();
        let names = Names::of(container.as_str());
        assert_eq!(names.container, "longshore.W-1.flat.0123456789abcdef0123456789abcdef-7");
        assert!(names.container.starts_with(&prefix(container.owner().as_str())));
        assert!(ContainerName::parse(&names.container).is_none(), "it is no attempt's");
        assert_eq!(names.image(), "longshore-flat/w-1:0123456789abcdef0123456789abcdef-7");
    }
}
