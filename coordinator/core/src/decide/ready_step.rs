//! Builds the sort key that gives a ready step its position among the steps that wait for the same workers.

use std::sync::Arc;

use longshore_protocol::RunId;

use crate::schedule::ReadyStep;
use crate::state::Run;

pub(super) fn ready_step(run: &Run, id: RunId, index: usize) -> ReadyStep {
    let depth = run.graph.depth[run.node(index)];
    ReadyStep { tenant: Arc::clone(&run.tenant), priority: run.planned(index).priority, run: id, step: index, depth }
}
