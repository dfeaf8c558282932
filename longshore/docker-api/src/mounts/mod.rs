//! A container's mounts. A bind mount is a volume in the sandbox, which is synchronised with its source on the client's
//! machine before and after everything that a client makes the container do.
//!
//! | module | what it does |
//! |---|---|
//! | `settings` | reads `Binds`, `Mounts` and `Volumes` |
//! | `sources` | decides which of the client's directories may be mounted, and opens them |
//! | `volumes` | asks the fleet for the volumes |
//! | `events` | chooses what to synchronise when a container starts, runs a command or ends |
//! | `bind`, `round` | synchronise one bind mount |
//! | `replica`, `plan` | remember each side's files, and decide which side's version wins |
//! | `conflicts` | keeps a container's version that has lost |
//! | `endpoint` | reads and writes the files of either side |

mod bind;
mod conflicts;
mod endpoint;
mod events;
mod plan;
mod replica;
mod round;
mod settings;
mod sources;
mod volumes;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bollard::models::{ImageInspect, MountPoint};
use longshore_supervisor::mirror::RelativePath;
use serde_json::Value;

use self::bind::Bind;
use self::settings::{Kind, Mount};
pub(crate) use self::sources::Sources;
use crate::error::Result;
use crate::fleet::{Fleet, Sandbox};
use crate::spec::Spec;

pub(crate) struct Mounts {
    all: Vec<Mount>,
    binds: Vec<Arc<Bind>>,
    sources: Arc<Sources>,
}

impl Mounts {
    /// Reads a container's mounts, and refuses those that cannot be served.
    pub(crate) fn open(spec: &Spec, sources: &Arc<Sources>, container: &str) -> Result<Self> {
        let all = settings::read(&spec.config, &spec.host)?;
        let mut binds = Vec::new();
        for mount in &all {
            let Kind::Bind { source, creates } = &mount.kind else { continue };
            let opened = sources.open(source, *creates)?;
            binds.push(Arc::new(Bind::new(mount, binds.len(), opened, container)));
        }
        Ok(Self { all, binds, sources: Arc::clone(sources) })
    }

    /// Creates the container's sandbox with a volume for each mount. The volumes of bind mounts are still empty.
    pub(crate) async fn create_sandbox(&self, fleet: &Fleet, name: &str, mut service: Value) -> Result<Sandbox> {
        if !self.all.is_empty() {
            service["volumes"] = volumes::in_compose(&self.all, &self.binds).into();
        }
        let project = volumes::upload_project(fleet, &self.all, &self.binds).await?;
        fleet.create(name, service, project).await
    }

    /// Connects the bind mounts with their volumes.
    pub(crate) async fn attach(&self, sandbox: &Sandbox, image: &ImageInspect) -> Result<()> {
        let of_image = image.config.iter().flat_map(|config| &config.volumes).flatten().map(PathBuf::from);
        let mut targets: Vec<_> = self.all.iter().map(|mount| mount.target.clone()).chain(of_image).collect();
        targets.extend(self.binds.iter().map(|bind| bind.writable_at.clone()));
        for bind in &self.binds {
            let hidden = targets.iter().filter_map(|target| below(&bind.target, target)).collect();
            bind.attach(sandbox.wake().await?, hidden).await?;
        }
        Ok(())
    }

    /// The mounts as `docker inspect` shows them.
    pub(crate) fn described(&self) -> Vec<MountPoint> {
        self.all.iter().filter_map(Mount::described).collect()
    }
}

/// Where the mount point `inner` is within the mount at `outer`.
fn below(outer: &Path, inner: &Path) -> Option<RelativePath> {
    let rest: PathBuf = inner.strip_prefix(outer).ok()?.components().collect();
    RelativePath::new(rest.into_os_string().into_encoded_bytes()).filter(|path| !path.is_root())
}
