//! Finds the log that a client names.

use longshore_core::view::{AttemptView, RebuildView, StepPhase, StepView};
use longshore_protocol::{ExecutionId, RunId, StepName};
use longshore_storage::store::{Store, StoreError};

/// The log of a step or rebuild.
pub(super) struct NamedLog {
    pub(super) execution: ExecutionId,
    pub(super) phase: StepPhase,
    pub(super) attempts: Vec<AttemptView>,
    /// Whether the step runs once for each row of a data set. If so, each row has a log and the step itself has none.
    pub(super) has_rows: bool,
}

/// Finds a log by name. The name is either a step's name, or a name such as `build~1` for a rebuild, which reruns a
/// step to restore its lost files (P20).
pub(super) async fn find_log(store: &dyn Store, run: RunId, name: &StepName) -> Result<Option<NamedLog>, StoreError> {
    if let Some(view) = store.step(run, name).await? {
        let StepView { execution, phase, attempts, rows, .. } = view;
        return Ok(Some(NamedLog { execution, phase, attempts, has_rows: rows.is_some() }));
    }
    let Some((of, _)) = name.as_str().rsplit_once('~') else { return Ok(None) };
    let Some(view) = store.step(run, &of.into()).await? else { return Ok(None) };
    let rebuild = view.rebuilds.into_iter().find(|rebuild| rebuild.name == *name);
    Ok(rebuild.map(|RebuildView { execution, phase, attempts, .. }| NamedLog {
        execution,
        phase,
        attempts,
        has_rows: false,
    }))
}
