//! Cache directories, which stay on the host between runs. The Engine mounts them, and [`inputs`](super::inputs) never
//! writes source files into a cache directory.

use longshore_engine::{CacheMount, Engine, HostCache};
use longshore_protocol::job::Job;

use crate::state::context::Context;

/// Records the use of a job's caches. Disk cleanup removes caches that have not been used for a long time.
pub(super) fn note_use<E: Engine>(context: &Context<E>, job: &Job) {
    for cache in &job.spec.features.shape.caches {
        context.host_caches.note_use(&HostCache::volume(&job.tenant, &cache.key));
    }
}

pub(super) fn mounts(job: &Job) -> Vec<CacheMount> {
    let caches = job.spec.features.shape.caches.iter();
    caches.map(|cache| CacheMount { path: cache.path.clone(), exclusive: cache.exclusive }).collect()
}
