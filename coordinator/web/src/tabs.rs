//! A run's other tabs: its failures, tests, graph, timeline and outputs.

use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use longshore_core::view::StepView;
use longshore_protocol::RunId;
use longshore_protocol::process::wall_ms;
use longshore_service::caller::Caller;
use longshore_service::{Service, ServiceError};
use serde_json::json;

use crate::failures::Failures;
use crate::frame::{Frame, pipeline_of};
use crate::graph::Graph;
use crate::grid::Grid;
use crate::progress::Progress;
use crate::render::Answer;
use crate::step_list::{INSTANCES_MAX, by_name_in_file};
use crate::summaries::Summaries;
use crate::test_list::TestList;
use crate::timeline::Timeline;

/// How many steps have their outputs listed. The other steps show their outputs on their own pages.
const OUTPUTS_MAX: usize = 100;

pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, String)>, PathRejection>,
) -> Answer {
    let Path((run, tab)) = path?;
    let frame = Frame::of(&service, &caller, run).await?;
    let Frame { found, view, .. } = &frame;
    let groups = by_name_in_file(&view.steps);
    let without_rows: Vec<_> =
        groups.iter().filter(|(_, steps)| steps.iter().all(|step| step.rows.is_none())).collect();
    let mut shown = match &*tab {
        "failures" => {
            let steps: Vec<_> = view.steps.iter().collect();
            json!({ "failures": Failures::of_steps(&service, found, &steps).await? })
        }
        "tests" => json!({ "tests": TestList::of(&frame, &view.steps).await? }),
        "graph" => {
            let graph = Graph::of(&*pipeline_of(&*found.store, run).await?, &groups);
            let large = without_rows.iter().filter(|(_, steps)| steps.len() > INSTANCES_MAX);
            let grids: Vec<_> =
                large.map(|(name, steps)| (Progress::of_matrix(name, steps), Grid::of_matrix(steps))).collect();
            json!({ "graph": graph, "grids": grids })
        }
        "timeline" => {
            let pipeline = pipeline_of(&*found.store, run).await?;
            let per_line = |steps: &[&StepView]| if steps.len() > INSTANCES_MAX { steps.len() } else { 1 };
            let lines: Vec<_> = without_rows.iter().flat_map(|(_, steps)| steps.chunks(per_line(steps))).collect();
            json!({ "timeline": Timeline::of(&pipeline, view, &lines, wall_ms()) })
        }
        "outputs" => {
            let summaries = Summaries::of(&service, &view.steps).await;
            let with_files =
                view.steps.iter().filter_map(|step| Some((&step.step, step.outputs.as_ref()?.files.as_ref()?)));
            json!({ "summaries": summaries, "outputs": with_files.take(OUTPUTS_MAX).collect::<Vec<_>>() })
        }
        _ => return Err(ServiceError::NotFound("page").into()),
    };
    shown["tab"] = tab.into();
    frame.page("tabs.html", shown).await
}
