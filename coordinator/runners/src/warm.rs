//! Keeps a repository's caches as a layer above the runner program.
//!
//! A job's container is never committed. The directories that the job has changed are copied into a new sandbox, in
//! which they replace those of the current layer. So concurrent jobs keep each other's directories.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use longshore_documents::repositories::WarmGenerations;
use longshore_sandboxes::{Following, Output, Sandbox, SandboxError};
use longshore_supervisor::calls::{Call, Start};
use longshore_supervisor::wire::Status;
use longshore_wire::repositories::Repository;
use tokio::time::timeout;
use tokio_util::bytes::Bytes;
use tokio_util::sync::CancellationToken;

use crate::error::{Result, RunnerError};
use crate::fleet::{Fleet, as_root, script};
use crate::layers::{Layer, Layers, key_of};
use crate::profile::Profile;
use crate::program;

const SCRIPT: &str = include_str!("scripts/warm.sh");

/// Replaced directories still take space in the layers below, so the layers are merged when there are this many.
const DEPTH_MAX: u32 = 8;

/// How long a renewal may wait for its turn, and then for its helper. The job's sandbox stays for as long.
const TURN_WAIT: Duration = Duration::from_mins(1);
const HELPER_WAIT: Duration = Duration::from_secs(15);

/// The repository's warm layer above this version of the program.
pub(crate) async fn layer(fleet: &Fleet, profile: &Profile, base: &Layer) -> Result<Option<Layer>> {
    Ok(fleet.layer(&key(profile)).await?.filter(|warm| profile.is_warm && warm.version == base.version))
}

/// How often the repository's warm directories were emptied.
pub(crate) async fn generation(fleet: &Fleet, repository: &Repository) -> Result<u64> {
    Ok(fleet.service.store.get::<WarmGenerations>(&repository.id).await?.unwrap_or_default())
}

/// Deletes the repository's warm layers from before they were last emptied.
pub(crate) async fn discard_outdated(fleet: &Fleet, repository: &Repository, generation: u64) -> Result<()> {
    let current = key_prefix(repository, generation);
    for layer in fleet.service.store.list::<Layers>(&repository.prefix()).await? {
        if !layer.key.starts_with(&current) {
            fleet.discard_layer(&layer).await?;
        }
    }
    Ok(())
}

/// Takes the warm directories from the sandbox of a job that can be trusted.
pub(crate) async fn renew(fleet: &Fleet, profile: &Profile, job: &Arc<Sandbox>) -> Result<()> {
    if profile.generation != Some(generation(fleet, &profile.repository).await?) {
        return Ok(());
    }
    fleet.sandboxes.call(&Arc::clone(job).into(), &Call::KillAll).await?;
    let own: Vec<_> = profile.label.warm.iter().map(String::as_str).collect();
    let change = fleet.run(job, as_root(warm_script("survey", &own))).await?;
    if change.is_empty() {
        return Ok(());
    }
    let Ok(_alone) = timeout(TURN_WAIT, fleet.lock(&key(profile))).await else { return Ok(()) };
    let Some(base) = fleet.layer(&program::key(profile)).await? else { return Ok(()) };
    let below = layer(fleet, profile, &base).await?.unwrap_or_else(|| base.clone());
    // The jobs of a matrix often bring the same files.
    if below.last_change == change {
        return Ok(());
    }
    let mut new = stack(fleet, profile, job, "changed", below).await?;
    if new.depth >= DEPTH_MAX {
        let merged = async {
            let deep = helper(fleet, profile, &new).await?;
            fleet.using(&deep, Box::pin(stack(fleet, profile, &deep, "kept", base.clone()))).await
        };
        new = match merged.await {
            Ok(merged) => merged,
            Err(_) => stack(fleet, profile, job, "changed", base).await?,
        };
    }
    metrics::counter!("longshore_runner_warm_renewals_total").increment(1);
    fleet.save_layer(&Layer { last_change: change, ..new }).await
}

/// Adds the directories of one of the lists in the sandbox `from` to a layer.
async fn stack(fleet: &Fleet, profile: &Profile, from: &Arc<Sandbox>, list: &str, below: Layer) -> Result<Layer> {
    let to = helper(fleet, profile, &below).await?;
    let work = async {
        let tar = fleet.sandboxes.start(Arc::clone(from).into(), as_root(warm_script("pack", &[list]))).await?;
        fleet.upload(&to, stream::try_unfold(tar.without_limit(), next_piece)).await?;
        fleet.run(&to, as_root(warm_script("unpack", &[]))).await?;
        Ok(fleet.sandboxes.files_of(&to).await?)
    };
    let files = fleet.using(&to, Box::pin(work)).await?;
    Ok(Layer { key: key(profile), files, depth: below.depth + 1, ..below })
}

async fn helper(fleet: &Fleet, profile: &Profile, layer: &Layer) -> Result<Arc<Sandbox>> {
    let late = CancellationToken::new();
    let mut creating = Box::pin(fleet.create(profile.helper(Some(layer.files.clone())), &late));
    if let Ok(created) = timeout(HELPER_WAIT, &mut creating).await {
        return Ok(created?);
    }
    late.cancel();
    creating.await.map_err(|_| RunnerError::Unusable("the sandbox for the copy did not start in time".to_owned()))
}

async fn next_piece(mut tar: Following) -> std::result::Result<Option<(Bytes, Following)>, SandboxError> {
    loop {
        match tar.next().await? {
            Output::Stdout(bytes) => return Ok(Some((bytes, tar))),
            Output::Stderr(bytes) => {
                tracing::debug!(said = %String::from_utf8_lossy(&bytes), "packing warm directories");
            }
            Output::Ended(ended) if ended.status == Status::Code(0) => return Ok(None),
            Output::Ended(_) | Output::Gap(_) => {
                return Err(SandboxError::Invalid("their archive is incomplete".to_owned()));
            }
        }
    }
}

fn warm_script(verb: &str, arguments: &[&str]) -> Start {
    script(SCRIPT, &[&[verb], arguments].concat())
}

fn key(profile: &Profile) -> String {
    let added = profile.repository.added_at_ms.to_string();
    let own = profile.label.warm.join("\n");
    // The script has the usual directories. A layer must not outlive a change of that list.
    let hash = key_of(&[&program::key(profile), &added, &profile.name, &own, SCRIPT]);
    key_prefix(&profile.repository, profile.generation.unwrap_or_default()) + &hash
}

fn key_prefix(repository: &Repository, generation: u64) -> String {
    format!("{}{generation}/", repository.prefix())
}
