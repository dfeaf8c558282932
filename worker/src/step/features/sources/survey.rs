//! Records how a cached step has changed its source files (P36). This record is called a survey. A failure here does
//! not affect the step's outcome, because a missing survey only causes a cache miss for runs with different sources.

use std::collections::BTreeSet;
use std::path::Path;

use longshore_engine::clock::now_ms;
use longshore_engine::scratch::CHUNK_BYTES;
use longshore_engine::{ContainerName, Engine, Extract, Extracted};
use longshore_protocol::Blob;
use longshore_protocol::job::Source;
use longshore_protocol::sources::{Entry, Layout, Owner, Surveyor};
use tokio::io::{BufReader, duplex};

use super::read;
use crate::files::survey;
use crate::state::context::Context;
use crate::step::features::summary::put;
use crate::step::task::{End, Task, in_time};

/// Records what the step has done to its sources, and adds that survey to [`Task::outputs`], if the job asks for one.
/// Call before the container is cleaned.
pub(crate) async fn upload<E: Engine>(context: &Context<E>, task: &mut Task, end: &End) {
    let spec = &task.job.spec;
    let Some(tracked) = spec.features.tracked_sources.as_ref().filter(|tracked| tracked.survey) else { return };
    if !end.outcome.is_passed() || end.may_still_run {
        return;
    }
    let sources = [&tracked.inherited[..], &spec.sources[..]].concat();
    match in_time(&mut task.attempt.stop.clone(), Box::pin(store(context, task, &sources))).await {
        Ok(Ok(Some(survey))) => task.outputs.get_or_insert_default().survey = Some(survey),
        Ok(Err(reason)) => task.note(&format!("runs with other sources cannot use this result: {reason}")).await,
        Ok(Ok(None)) | Err(_) => {}
    }
}

/// Reads the sources in the container, and uploads a record of their state. Returns `None` if the step has removed its
/// sources, or its supervisor is too old.
async fn store<E: Engine>(context: &Context<E>, task: &Task, sources: &[Source]) -> Result<Option<Blob>, String> {
    let layout = Layout::load(sources, |blob| read(context, blob)).await?;
    let mut surveyor = Surveyor::new(&layout, now_ms() / 1000);
    let add = |name: &[u8], found: &Entry, owner| surveyor.add(name, found, owner);
    match scan(context, task.workspace.container(), patterns_of(sources), &layout, add).await? {
        Scan::Complete => {}
        // Leave out the reason. It would include a file name that the command chose, which may contain a secret.
        Scan::Unreadable => return Err("a file among its sources cannot be read".to_owned()),
        Scan::WithoutTimes => return Ok(None),
    }
    let survey = surveyor.finish().encode();
    let bytes = survey.len() as u64;
    Ok(Some((put(context, task, survey).await?, bytes)))
}

/// How a [`scan`] ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scan {
    Complete,
    Unreadable,
    /// Nothing matched, or the supervisor is too old to send modification times.
    WithoutTimes,
}

/// Calls `add` for each entry of the container that matches `patterns`. Only the files in `layout` are hashed.
pub(super) async fn scan<E: Engine>(
    context: &Context<E>,
    container: &ContainerName,
    patterns: Vec<String>,
    layout: &Layout,
    add: impl FnMut(&[u8], &Entry, Owner),
) -> Result<Scan, String> {
    let request = Extract { patterns, bytes_max: u64::MAX, with_metadata: true, ..Extract::default() };
    let (mut writer, reader) = duplex(CHUNK_BYTES);
    let extracted = async move { context.engine.extract(container, &request, &mut writer).await };
    let surveyed = survey::read(BufReader::with_capacity(CHUNK_BYTES, reader), layout, add);
    let (extracted, has_times) = tokio::join!(extracted, surveyed);
    if !matches!(extracted.map_err(|error| error.to_string())?, Extracted::Packed { .. }) {
        return Ok(Scan::Unreadable);
    }
    Ok(if has_times.map_err(|error| error.to_string())? { Scan::Complete } else { Scan::WithoutTimes })
}

/// Returns one glob pattern for each outermost target directory.
pub(super) fn patterns_of(sources: &[Source]) -> Vec<String> {
    let targets: BTreeSet<&Path> = sources.iter().map(|source| Path::new(&source.target)).collect();
    let outermost = targets.iter().filter(|target| !target.ancestors().skip(1).any(|above| targets.contains(above)));
    outermost.map(|target| literal(&target.to_string_lossy())).collect()
}

/// Returns the glob pattern that matches only `path`.
pub(super) fn literal(path: &str) -> String {
    path.replace('[', "[[]").replace('*', "[*]").replace('?', "[?]")
}
