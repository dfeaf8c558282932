//! Ensures that a step's container has the current run's sources, even if the parent step came from the cache (P36).
//!
//! [`inject`] writes a source from its base and deltas. [`update`] brings a cached parent's sources up to date, using
//! the [`survey`] in which the parent's worker recorded the state of those sources. [`stage`] keeps either result as a
//! snapshot, where many steps would repeat the work. [`withheld`] dates the files that a parent did not get.

mod inject;
pub(crate) mod stage;
pub(super) mod survey;
mod update;
mod withheld;

use std::collections::BTreeSet;
use std::path::Path;

use longshore_engine::{ContainerName, Engine, EngineError};
use longshore_protocol::job::StepSpec;
use longshore_protocol::sources::name_in_container;
use longshore_protocol::{Blob, InfraStage};

use self::inject::{Destination, Layers};
use crate::files::filter::Choice;
use crate::state::context::Context;
use crate::step::task::End;

/// Which sources a new container already has, because it was created from a snapshot that includes them (a staged
/// snapshot).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Staged {
    /// The parent's sources, already updated to those of this run.
    Update,
    /// The container has the base tar of the step's source at this index. The later changes to that source still have
    /// to be applied.
    Base(usize),
}

/// Updates the parent's sources, then adds the step's own. This is safe to repeat after a failure. Returns a log line
/// for each source that had files skipped because a cache is mounted at their path.
pub(super) async fn inject_all<E: Engine>(
    context: &Context<E>,
    container: &ContainerName,
    spec: &StepSpec,
    staged: Option<Staged>,
) -> Result<Vec<String>, End> {
    let to = Destination { container, user: spec.user.as_deref(), shape: &spec.features.shape };
    let mut updated = BTreeSet::new();
    let mut withheld = None;
    let mut mtime = 0;
    if let Some(tracked) = &spec.features.tracked_sources {
        if staged != Some(Staged::Update) {
            Box::pin(update::apply(context, to, tracked)).await?;
        }
        if tracked.completes_parent {
            let times = Box::pin(withheld::times(context, container, &tracked.inherited, &spec.sources)).await?;
            mtime = withheld.insert(times).of_others;
        }
        for earlier in &tracked.overwritten {
            let sources = tracked.inherited.get(..earlier.sources).unwrap_or_default();
            let update = Box::pin(update::load(context, &earlier.survey, sources)).await?;
            mtime = mtime.max(update::time_after(update.built_at).await);
            updated.extend(update.written.into_keys());
        }
    }
    let keeps_times = updated.is_empty() && withheld.is_none();
    let mut notes = Vec::new();
    for (index, source) in spec.sources.iter().enumerate() {
        let mut layers = Layers::load(context, source).await?;
        layers.skips_base = staged == Some(Staged::Base(index));
        let choose_time = |name: &[u8]| {
            let name = name_in_container(&source.target, name);
            match &withheld {
                Some(times) => Choice::CopyWithTime(times.kept.get(&name).copied().unwrap_or(mtime)),
                None if updated.contains(&name) => Choice::CopyWithTime(mtime),
                None => Choice::Copy,
            }
        };
        let hidden = Box::pin(layers.inject(context, to, if keeps_times { None } else { Some(&choose_time) })).await?;
        let hidden = hidden.map(|name| Path::new(&source.target).join(name));
        notes.extend(
            hidden.map(|path| format!("{} is left out, like all files that a cache mount hides", path.display())),
        );
    }
    Ok(notes)
}

/// Reads a source's manifest, or the record of how a cached step changed its sources (a [`survey`]), from the blob
/// store. Retries as often as the download of a tar.
async fn read<E: Engine>(context: &Context<E>, blob: Blob) -> Result<Vec<u8>, String> {
    let call = || async { context.blobs.read(blob.clone()).await.map_err(|reason| EngineError::Input { reason }) };
    Box::pin(context.retrying("inject", call)).await.map_err(|error| error.to_string())
}

fn unprepared(reason: String) -> End {
    End::infra(InfraStage::Prepare, reason).outside()
}
