//! Containers under another runtime than the Engine's default, such as gVisor (`docs/internals/decisions/runtime.md`).

use std::path::Path;

use bollard::models::HostConfig;
use bollard::query_parameters::DownloadFromContainerOptionsBuilder;
use futures_util::TryStreamExt as _;
use longshore_engine::EngineError;
use longshore_protocol::job::Resources;
use longshore_supervisor::wire::{PROBES, ROOTS_AT};

use super::errors::broken;
use crate::api::{Api, QUESTION};
use crate::containers::read_only_bind;

/// A mount point whose only purpose is to keep `/tmp` from being empty. gVisor would mount an in-memory file system
/// over an empty `/tmp`, and snapshots would miss the files in it.
const IN_TMP: &str = "/tmp/.longshore";

/// The part of a container's process limit that is reserved for gVisor's own threads.
const OWN_PIDS: u32 = 1024;

/// Configures a container to use `runtime`. `empty` is an empty directory. Returns the paths of the probes, which
/// the supervisor creates and the Engine must be able to see.
pub(super) fn apply(host: &mut HostConfig, runtime: &str, empty: &Path, volumes: &[String]) -> &'static [&'static str] {
    host.runtime = Some(runtime.to_owned());
    // Give the container the OOM score of steps. Under this runtime the OOM score applies to the whole sandbox, not
    // just to the supervisor.
    host.oom_score_adj = Some(crate::containers::OOM_SCORE_OF_STEPS);
    let mounts = host.mounts.get_or_insert_default();
    let mut covered =
        mounts.iter().flat_map(|mount| &mount.target).chain(host.tmpfs.iter().flat_map(|it| it.keys())).chain(volumes);
    if covered.any(|path| Path::new(path) == Path::new("/tmp")) {
        return &PROBES[..1];
    }
    mounts.push(read_only_bind(empty, IN_TMP));
    &PROBES
}

/// Lets a container's supervisor enter a root. It gives up these capabilities then, and they mean nothing to the host.
/// The container does not mount the store, because a step that has broken gVisor could read it through the gofer.
pub(super) fn plan_root(host: &mut HostConfig, empty: &Path) {
    host.cap_add.get_or_insert_default().extend(["SYS_ADMIN", "SETPCAP"].map(str::to_owned));
    host.mounts.get_or_insert_default().push(read_only_bind(empty, ROOTS_AT));
}

/// Computes the container's process limit from the step's `pids` limit. The runtime needs two host tasks for each
/// process in the container, and dies silently if it hits the container's limit. So the supervisor enforces the step's
/// own limit, and the container's limit is only a backstop.
pub(super) fn outer(resources: Resources) -> Resources {
    Resources { pids: resources.pids.map(|pids| pids.saturating_mul(2).saturating_add(OWN_PIDS)), ..resources }
}

/// The inverse of [`outer`]: computes the step's limits from the container's.
pub(super) fn inner(resources: Resources) -> Resources {
    Resources { pids: resources.pids.map(|pids| pids.saturating_sub(OWN_PIDS) / 2), ..resources }
}

/// Fails unless the Engine sees the files that a new supervisor has written. If it does not see them, snapshots would
/// also lack the step's files.
pub(super) async fn check_writes(api: &Api, container: &str, probes: &[&str]) -> Result<(), EngineError> {
    for probe in probes {
        let options = DownloadFromContainerOptionsBuilder::new().path(probe).build();
        let call = api.client().download_from_container(container, Some(options)).try_for_each(async |_| Ok(()));
        match api.limited("archive", QUESTION, call).await {
            Err(EngineError::Refused { status: 404, .. }) => {
                let dir = Path::new(probe).parent().unwrap_or(Path::new("/")).display();
                let why = format!(
                    "the Engine does not see what is written to {dir} under its runtime, so snapshots would lack it; \
                     give gVisor the argument `--overlay2=none`"
                );
                return Err(broken(container, &why));
            }
            found => found?,
        }
    }
    Ok(())
}
