//! Decides whose fault it is when a data set row's attempt goes wrong (P37).
//!
//! Whatever counts as the fleet's fault leaves the score, so an answer must not be able to cause it. Once a row's own
//! code has run, a problem is therefore the row's, unless there is evidence that its cause lies elsewhere.
//!
//! | the step's command | without such evidence |
//! |---|---|
//! | has started | the row has failed |
//! | has not started | the coordinator tries the step again, with a [`control`] |
//! | has not started, but starts in the control | the row has failed |
//! | does not start in the control either | the pipeline is wrong, and the row is not scored |

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::Engine;
use longshore_protocol::features::RowFault;
use longshore_protocol::{InfraStage, Outcome};
use tokio::time::timeout;

use super::control;
use super::task::{End, Evidence, Task};
use crate::state::context::Context;

/// An Engine that takes longer than this to describe itself counts as down.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Applies the rule to an attempt that has ended. `was_interrupted` says that the worker has restarted during it.
pub(super) async fn decide<E: Engine>(
    context: &Arc<Context<E>>,
    task: &mut Task,
    end: End,
    was_interrupted: bool,
) -> End {
    let reason = match &end.outcome {
        _ if task.job.spec.features.row.is_none() => return end,
        Outcome::Infra { reason, .. } => reason.clone(),
        Outcome::Error { reason } if !task.started => reason.clone(),
        _ => return end,
    };
    // A step is admitted just before it gets its files. What goes wrong earlier has nothing to do with them.
    let got_its_files = task.started || task.room.is_some();
    let is_suspect = end.evidence == Evidence::AgainstCommand
        || (got_its_files && !was_interrupted && !Box::pin(lies_elsewhere(context, task, &end)).await);
    if !is_suspect {
        let is_explained = end.evidence == Evidence::Outside || end.lacks_input_from.is_some();
        // Nobody retries an error. One that only coincides with a fault of the fleet would leave its row unscored.
        let is_undecided = got_its_files && !is_explained && matches!(end.outcome, Outcome::Error { .. });
        return if is_undecided { End { outcome: Outcome::infra(InfraStage::Prepare, reason), ..end } } else { end };
    }
    if task.started {
        return failed(task, &reason, end).await;
    }
    let Some(control) = task.job.control.take() else { return End { row_fault: Some(RowFault::Possible), ..end } };
    let end = End { may_still_run: true, ..end };
    let Err(of_control) = Box::pin(control::start(context, task, *control)).await else {
        task.note("the step does start on the files from before the row's code ran").await;
        return failed(task, &reason, end).await;
    };
    if lies_elsewhere(context, task, &of_control).await {
        let reason = format!("{reason}; a control on the files from before the row's code ran could not be made");
        task.note(&format!("the control could not be made: {}", of_control.outcome)).await;
        return End { outcome: Outcome::infra(InfraStage::Prepare, reason), ..end };
    }
    task.note("the step does not start on the files from before the row's code ran either, so the row is not scored")
        .await;
    end
}

/// Whether there is evidence that a problem's cause lies outside the step's container.
async fn lies_elsewhere<E: Engine>(context: &Context<E>, task: &Task, end: &End) -> bool {
    let has_fleets_cause =
        end.outcome.cause().is_some() || matches!(end.outcome, Outcome::Infra { stage: InfraStage::Lease, .. });
    end.evidence == Evidence::Outside
        || has_fleets_cause
        || task.attempt.stop.reason().is_some()
        // An Engine that is going down can report any error before it stops answering.
        || !matches!(timeout(ANSWER_MAX, context.engine.info()).await, Ok(Ok(_)))
        || context.had_outage_since(task.delivered)
}

/// The container is removed at once, because its files may be what fills the disk.
async fn failed(task: &mut Task, reason: &str, end: End) -> End {
    task.note("nothing shows a fault of the fleet, so the row counts as failed").await;
    let reason = match &end.outcome {
        Outcome::Infra { stage: InfraStage::Snapshot, .. } => format!("its files could not be kept: {reason}"),
        _ => reason.to_owned(),
    };
    End { outcome: Outcome::Error { reason }, row_fault: Some(RowFault::Certain), may_still_run: true, ..end }
}
