//! Tries a whole exchange with a test container, once for each Engine and version.

use std::io::Cursor;
use std::path::PathBuf;
use std::time::Duration;

use longshore_engine::{EngineError, ExecMode};
use longshore_supervisor::wire::MARKER;
use tokio::time::Instant;

use super::placeholder::{self, Subject};
use crate::api::{QUESTION, errors, identity_of};
use crate::containers;
use crate::findings::{self, Findings};
use crate::parts::{Parts, Trial};

/// How often the worker asks whether its Engine has been upgraded. The question takes the Engine 25 ms.
const PASSED_FOR: Duration = Duration::from_secs(10);

/// How long a failed trial counts. Its cause may have been a passing fault of the host.
const FAILED_FOR: Duration = Duration::from_mins(10);

/// The file that the test container gets.
const WITNESS: &str = "witness";

/// Returns the directory of the Engine's layers if exchanges work, and otherwise the reason why they do not. Fails
/// if the Engine cannot be tried now.
pub(crate) async fn verdict(parts: &Parts) -> Result<Result<PathBuf, String>, EngineError> {
    if parts.supervisors.exec_mode().await != ExecMode::Supervised {
        return Ok(Err("containers have no supervisor".to_owned()));
    }
    if !parts.supervisors.duty().is_some_and(|duty| duty.exchanges) {
        return Ok(Err("`--snapshots commit` was given".to_owned()));
    }
    let mut last = parts.trial.lock().await;
    if let Some(Trial { at, verdict, .. }) = &*last
        && at.elapsed() < if verdict.is_ok() { PASSED_FOR } else { FAILED_FOR }
    {
        return Ok(verdict.clone());
    }
    let info = parts.api.limited("info", QUESTION, Box::pin(parts.api.client().info())).await;
    let engine = identity_of(&info?);
    let verdict = match last.take().filter(|last| last.engine == engine && last.verdict.is_ok()) {
        Some(last) => last.verdict,
        None => match Box::pin(recall_or_try(parts, &engine)).await {
            Err(error @ (EngineError::Unreachable { .. } | EngineError::DiskFull { .. })) => return Err(error),
            Err(EngineError::Refused { operation: "layers", reason, .. }) => Err(reason),
            tried => tried.map_err(|error| error.to_string()),
        },
    };
    if let Err(because) = &verdict {
        tracing::info!(because, "layers cannot be exchanged on this Engine, so snapshots use `docker commit`");
    }
    Ok(last.insert(Trial { engine, at: Instant::now(), verdict }).verdict.clone())
}

/// Runs the trial, unless the worker of an earlier local run has passed it.
async fn recall_or_try(parts: &Parts, engine: &str) -> Result<PathBuf, EngineError> {
    let Some(file) = parts.supervisors.duty().and_then(|duty| duty.findings.clone()) else { return run(parts).await };
    let saved = Findings::read(&file, &findings::Subject::now(engine)).await;
    if let Some(home) = saved.as_ref().and_then(|saved| saved.exchanges_in.clone()) {
        return Ok(home);
    }
    let home = run(parts).await?;
    if let Some(saved) = saved {
        Findings { exchanges_in: Some(home.clone()), ..saved }.write(file).await;
    }
    Ok(home)
}

async fn run(parts: &Parts) -> Result<PathBuf, EngineError> {
    let name = Box::pin(parts.supervisors.create_for_trial()).await?;
    let tried = Box::pin(exchange_files_of(parts, &name)).await;
    parts.supervisors.end(&name).await;
    parts.supervisors.forget(&name).await;
    parts.snapshots.drop_placeholder(&name).await;
    containers::remove(&parts.api, &name).await?;
    parts.snapshots.remove_unused().await?;
    tried
}

async fn exchange_files_of(parts: &Parts, container: &str) -> Result<PathBuf, EngineError> {
    let subject = Subject::inspect(parts, container).await?;
    parts.snapshots.preparation(container).prepared.lock().await.image = Some(subject.draft.clone());
    parts.supervisors.inject_at_root(container, Cursor::new(placeholder::tar_of(WITNESS, ""))).await?;
    let layer = placeholder::create(parts, &subject.parent, &subject.draft).await?;
    let exchange = subject.exchange(parts, layer).await?;
    let home = exchange.overlay.home().to_owned();
    placeholder::fill(parts, exchange).await?;
    parts.supervisors.end(container).await;
    containers::await_end(&parts.api, container).await?;
    // The files must outlive their container.
    containers::remove(&parts.api, container).await?;
    let has = |name| placeholder::has_file(&parts.api, &subject.draft, name);
    if !has(WITNESS).await? || has(MARKER).await? {
        return Err(errors::refused("layers", 400, "a new container did not get the exchanged files".to_owned()));
    }
    Ok(home)
}
