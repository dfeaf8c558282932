//! Reads the test reports of a step, and puts their tests into the blob store. Nothing here changes an outcome.

use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::Duration;

use longshore_engine::{Engine, Extract, Extracted};
use longshore_protocol::InfraStage;
use longshore_protocol::features::TestReport;
use longshore_protocol::job::Base;
use longshore_protocol::process::blocking;

use super::sources::Staged;
use super::{outputs, secrets, summary};
use crate::reports::{self, Inherited, REPORTS_BYTES_MAX};
use crate::state::context::Context;
use crate::step::task::{End, Task, in_time};

/// The maximum number of files whose problems are listed in the log. A wrong pattern may match thousands.
const NAMED_MAX: usize = 10;

/// The Engine's archives give file times in whole seconds. So without a supervisor, a step waits this long if it has
/// inherited a report. Otherwise an equal report that the step writes could get the same time, and be left out.
const ENGINE_TIME_RESOLUTION: Duration = Duration::from_secs(1);

/// Records which test reports earlier steps have left in the container, so that they are not counted for this step. A
/// read error is ignored here, because [`upload`] reports it later.
pub(super) async fn note_inherited<E: Engine>(context: &Context<E>, task: &mut Task, staged: Option<Staged>) {
    // The container may come from a snapshot in which one of the step's own sources is already unpacked. Test reports
    // in that source belong to this step, and not to an earlier one.
    let own_target = match (staged, &task.job.base) {
        (Some(Staged::Base(index)), Base::Image { .. }) => Some(task.job.spec.sources[index].target.clone()),
        _ => None,
    };
    let workdir = PathBuf::from(task.job.spec.workdir.as_deref().unwrap_or("/"));
    let caches = task.job.spec.features.shape.caches.clone();
    let is_own = move |name: &str| {
        // Try the name both as a relative and as an absolute path, because the tar does not say which kind of pattern
        // matched.
        let is_below = |dir: &String| workdir.join(name).starts_with(dir) || Path::new("/").join(name).starts_with(dir);
        own_target.as_ref().is_some_and(is_below) && !caches.iter().any(|cache| is_below(&cache.path))
    };
    let request = request_of(task);
    let extracted = context.retrying("extract", || outputs::extract(context, task, &[], &request)).await;
    if let Ok((Extracted::Packed { files: 1.., .. }, archive)) = extracted {
        let tar = archive.tar().clone();
        task.inherited_reports = blocking(move || Inherited::of(BufReader::new(tar), is_own)).await.unwrap_or_default();
        context.attempts.found_reports(&task.attempt.claim, task.inherited_reports.clone()).await;
        if !task.workspace.is_supervised() {
            tokio::time::sleep(ENGINE_TIME_RESOLUTION).await;
        }
    }
}

fn request_of(task: &Task) -> Extract {
    let spec = &task.job.spec;
    Extract {
        workdir: spec.workdir.clone(),
        patterns: spec.features.junit.clone(),
        bytes_max: REPORTS_BYTES_MAX,
        with_metadata: true,
    }
}

/// Adds the tests to [`Task::outputs`], and says in the log what was left out. Call before the container is cleaned.
pub(super) async fn upload<E: Engine>(context: &Context<E>, task: &mut Task, end: &End) {
    if !task.started || !task.hands_out(end) || secrets::receive(task, InfraStage::Snapshot).await.is_err() {
        return;
    }
    let mut notes = Vec::new();
    match in_time(&mut task.attempt.stop.clone(), store(context, task, &mut notes)).await {
        Ok(Ok(Some(tests))) => task.outputs.get_or_insert_default().tests = Some(tests),
        Ok(Err(reason)) => notes.push(format!("the test reports are left out: {reason}")),
        Ok(Ok(None)) if notes.is_empty() => notes.push("the test reports name no test".to_owned()),
        Ok(Ok(None)) | Err(_) => {}
    }
    for note in notes {
        task.note(&task.mask_text(&note)).await;
    }
}

async fn store<E: Engine>(
    context: &Context<E>,
    task: &Task,
    notes: &mut Vec<String>,
) -> Result<Option<TestReport>, String> {
    let request = request_of(task);
    let extracted = context.retrying("extract", || outputs::extract(context, task, &[], &request)).await;
    let (extracted, archive) = extracted.map_err(|error| error.to_string())?;
    match extracted {
        Extracted::Packed { missing, .. } => {
            notes.extend(missing.iter().map(|pattern| format!("the test report `{pattern}` does not exist")));
        }
        Extracted::TooLarge(file) => {
            return Err(format!("with `{file}` they have more than {} MiB", REPORTS_BYTES_MAX >> 20));
        }
        Extracted::Unreadable(reason) => return Err(reason),
    }
    let tar = archive.tar().clone();
    let mut masker = (!task.secrets.is_empty()).then(|| task.masker());
    let inherited = task.inherited_reports.clone();
    let read = blocking(move || {
        let mut mask = |text: &str| match &mut masker {
            Some(masker) => String::from_utf8_lossy(&[masker.push(text.as_bytes()), masker.finish()].concat()).into(),
            None => text.to_owned(),
        };
        let mut read = reports::read(BufReader::new(tar), &inherited, &mut mask)?;
        Ok::<_, std::io::Error>((std::mem::take(&mut read.problems), read.into_list()))
    });
    let (problems, list) = read.await.map_err(|error| format!("the worker's disk: {error}"))?;
    let named = problems.iter().take(NAMED_MAX);
    notes.extend(named.map(|(file, why)| format!("the test report `{}` is left out: {why}", file.escape_debug())));
    notes.extend(
        (problems.len() > NAMED_MAX).then(|| format!("{} more test reports are left out", problems.len() - NAMED_MAX)),
    );
    let Some((lines, counts)) = list else { return Ok(None) };
    Ok(Some(TestReport { blob: summary::put(context, task, lines).await?, counts }))
}
