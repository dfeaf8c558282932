//! Finds the objects that a live or dead worker has on an Engine. A worker uses them to recognise its Engine. The
//! objects of dead workers are removed.

use std::collections::BTreeSet;

use longshore_engine::EngineError;
use longshore_protocol::WorkerId;

use super::api::Api;
use super::containers::{self, names_of};
use super::images::{EMPTY_IMAGE, ensure_empty_image};
use super::parts::Parts;
use super::recovery;

/// The repository in which each worker tags the empty image, so that it can recognise its Engine later. The repository
/// is not below `longshore/`, where snapshots are listed.
const MARKS: &str = "longshore-worker";

/// Marks the Engine as used by this worker, by tagging the empty image with the worker's id.
pub(super) async fn mark(api: &Api, worker: &WorkerId) -> Result<(), EngineError> {
    if is_marked(api, worker).await? {
        return Ok(());
    }
    ensure_empty_image(api).await?;
    api.tag_image(EMPTY_IMAGE, &format!("{MARKS}:{worker}")).await
}

async fn is_marked(api: &Api, worker: &WorkerId) -> Result<bool, EngineError> {
    Ok(api.inspect_image(&format!("{MARKS}:{worker}")).await?.is_some())
}

/// Whether the Engine has this worker's marker tag, or one of its containers or snapshots.
pub(super) async fn holds(parts: &Parts, worker: &WorkerId) -> Result<bool, EngineError> {
    Ok(is_marked(&parts.api, worker).await? || !have_left(parts, vec![worker.clone()]).await?.is_empty())
}

/// Returns the given workers that still have a container or a snapshot on this Engine.
pub(super) async fn have_left(parts: &Parts, mut workers: Vec<WorkerId>) -> Result<BTreeSet<WorkerId>, EngineError> {
    let mut found = BTreeSet::new();
    if workers.is_empty() {
        return Ok(found);
    }
    let containers = containers(&parts.api).await?;
    let has_container = |worker: &mut WorkerId| {
        let prefix = format!("longshore.{worker}.");
        containers.iter().any(|(name, _)| name.starts_with(&prefix))
    };
    found.extend(workers.extract_if(.., has_container));
    if workers.is_empty() {
        return Ok(found);
    }
    let snapshots = Box::pin(parts.snapshots.list()).await?;
    let has_snapshot = |worker: &WorkerId| {
        // Convert the worker's id, because a repository name must be in lower case.
        let prefix = format!("longshore/{}:", worker.as_str().to_ascii_lowercase());
        snapshots.iter().any(|snapshot| snapshot.as_str().starts_with(&prefix))
    };
    found.extend(workers.into_iter().filter(has_snapshot));
    Ok(found)
}

/// Removes the helper containers and unfinished snapshots of dead workers. The containers of their attempts are
/// not removed here.
pub(super) async fn remove_dead(parts: &Parts, is_dead: impl Fn(&WorkerId, bool) -> bool) -> Result<(), EngineError> {
    let mut workers = BTreeSet::new();
    for (name, ended) in containers(&parts.api).await? {
        let Some(worker) = owner_of_own(&name).filter(|worker| is_dead(worker, ended)) else { continue };
        // Remove the container through the Engine alone. Its supervisor and its directory belong to the dead worker,
        // not to this process.
        containers::remove(&parts.api, &name).await?;
        workers.insert(worker);
    }
    for worker in workers {
        parts.snapshots.remove_unfinished(&worker).await?;
    }
    parts.snapshots.remove_drafts(|worker| is_dead(worker, false)).await?;
    recovery::settle(parts, |worker| is_dead(worker, false)).await
}

/// Extracts the worker's id from the name of a helper container: `longshore.<worker>.net.<n>`,
/// `longshore.<worker>.flat.<fence>`, `longshore.<worker>.sync.<random>`, `longshore.<worker>.init.<random>`, or
/// `longshore.<worker>.` with `ipv6`, `route`, `mount`, or 0.4.0's `view`. Returns `None` for the containers of attempts,
/// and for containers that are not Longshore's.
fn owner_of_own(container: &str) -> Option<WorkerId> {
    let mut parts = container.strip_prefix("longshore.")?.split('.');
    let worker = parts.next()?;
    let kind = parts.next()?;
    worker
        .parse()
        .ok()
        .filter(|_| matches!(kind, "net" | "flat" | "sync" | "init" | "ipv6" | "view" | "route" | "mount"))
}

/// The names of containers that may be Longshore's, and whether each has ended. A container that was never started does
/// not count as ended.
async fn containers(api: &Api) -> Result<Vec<(String, bool)>, EngineError> {
    let found = api.list_containers(Some(("name", "longshore."))).await?;
    let named = found.iter().filter_map(|container| {
        let ended =
            container.state.as_ref().is_some_and(|state| matches!(state.to_string().as_str(), "exited" | "dead"));
        Some((names_of(container).next()?.to_owned(), ended))
    });
    Ok(named.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_containers_of_workers_themselves_are_removed() {
        let worker = |name: &str| owner_of_own(name).map(|worker| worker.to_string());
        assert_eq!(worker("longshore.e1-2.net.1").as_deref(), Some("e1-2"));
        assert_eq!(worker("longshore.w.flat.0123-1").as_deref(), Some("w"));
        assert_eq!(worker("longshore.w.view").as_deref(), Some("w"));
        for other in ["longshore.w.0123456789abcdef0123456789abcdef.1", "longshore.net", "my-longshore.w.net.1", "web"]
        {
            assert_eq!(worker(other), None, "{other}");
        }
    }
}
