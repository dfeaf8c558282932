//! A step's result does not wait for its log (P11), so the last lines of a step that has ended can still be on their way.
//! A client that does not follow the log would take it for complete.

use std::time::Duration;

use longshore_core::view::AttemptView;
use longshore_protocol::{Attempt, StepName};
use longshore_service::runs::find::FoundRun;
use longshore_service::{Service, ServiceError};
use tokio::time::{Instant, timeout_at};

use super::named_log::find_log;

/// How long a request waits for the last lines. They normally follow the result within milliseconds, but after a crash
/// they can take until the worker's lease ends.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// What a client reads at the end of such a log.
pub(super) const NOT_COMPLETE: &str =
    "… the log is not complete, because its last lines have not arrived yet; follow the log to wait for them";

/// Waits for the logs of the selected attempts that have ended. Returns those that are still not complete.
pub(super) async fn wait(
    service: &Service,
    run: &FoundRun,
    step: Option<&StepName>,
    attempt: Option<Attempt>,
) -> Result<Vec<(StepName, Attempt)>, ServiceError> {
    if run.done {
        return Ok(Vec::new());
    }
    let deadline = Instant::now() + WAIT_MAX;
    let mut wake = service.wake(run);
    let mut late = late_logs(run, step).await?;
    late.retain(|(_, late)| attempt.is_none_or(|wanted| wanted == *late));
    while !late.is_empty()
        && let Some(wake) = &mut wake
        && Instant::now() < deadline
        && timeout_at(deadline, wake.wait()).await == Ok(true)
    {
        // Attempts that end meanwhile do not count, or a busy run would always have some.
        let still_late = late_logs(run, step).await?;
        late.retain(|log| still_late.contains(log));
    }
    Ok(late)
}

/// The logs that can still grow although their attempts have ended.
async fn late_logs(run: &FoundRun, step: Option<&StepName>) -> Result<Vec<(StepName, Attempt)>, ServiceError> {
    let mut late = Vec::new();
    let mut add = |name: &StepName, attempts: &[AttemptView]| {
        let is_late = |view: &&AttemptView| view.ended_at_ms.is_some() && !view.log_closed;
        late.extend(attempts.iter().filter(is_late).map(|view| (name.clone(), view.attempt)));
    };
    if let Some(step) = step {
        add(step, &find_log(&*run.store, run.summary.run, step).await?.map_or_default(|log| log.attempts));
    } else {
        for view in run.view().await?.steps {
            add(&view.step, &view.attempts);
            view.rebuilds.iter().for_each(|rebuild| add(&rebuild.name, &rebuild.attempts));
        }
    }
    Ok(late)
}
