//! The web page for the instances of a matrix. It shows a table that can be sorted and filtered, or a grid if the
//! instances have data rows.

use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use longshore_core::view::{StepView, Verdict};
use longshore_http::ApiError;
use longshore_pipeline::find_name;
use longshore_protocol::RunId;
use longshore_service::caller::Caller;
use longshore_service::results::{Member, Order};
use longshore_service::runs::find::FoundRun;
use longshore_service::{Service, ServiceError};
use longshore_storage::store::results::RowState;
use longshore_wire::workers::Hosts;
use serde::Serialize;
use serde_json::json;

use crate::failures::Failures;
use crate::frame::Frame;
use crate::grid::{Grid, label};
use crate::progress::{Progress, durations, histogram};
use crate::render::Answer;
use crate::step_list::by_name_in_file;
use crate::table::{Asked, LINES, Line, Table, filled};
use crate::usual::command_ms;

/// The display data for a step that runs once for each data row, covering all of the step's matrix instances.
#[derive(Serialize)]
pub(crate) struct WithRows<'a> {
    name: &'a str,
    /// The progress of each matrix instance. For a large matrix, only the first instances are included.
    members: Vec<Progress>,
    instances: usize,
    grid: Option<Grid>,
}

impl<'a> WithRows<'a> {
    /// Collects the display data for `steps`, or returns `None` if they have no data rows. If `grid_after` is set, the
    /// result includes a grid of results that starts after that row number.
    pub(crate) async fn of(
        found: &FoundRun,
        name: &'a str,
        steps: &[&StepView],
        members_max: usize,
        grid_after: Option<u64>,
    ) -> Result<Option<Self>, ApiError> {
        let with_rows =
            steps.iter().filter_map(|step| Some((*step, Member::of(&found.store, found.summary.run, step)?)));
        let (views, members): (Vec<_>, Vec<_>) = with_rows.unzip();
        let grid = match grid_after.filter(|_| members.len() <= members_max) {
            Some(after) => Grid::of_rows(&members, after).await?,
            None => None,
        };
        let shown = members.iter().zip(views).take(members_max).map(|(member, view)| Progress::of_rows(member, view));
        Ok((!members.is_empty()).then(|| Self { name, members: shown.collect(), instances: members.len(), grid }))
    }

    pub(crate) fn has_grid(&self) -> bool {
        self.grid.is_some()
    }
}

pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, String)>, PathRejection>,
    asked: Result<Query<Asked>, QueryRejection>,
) -> Answer {
    let Path((run, typed)) = path?;
    let Query(asked) = asked?;
    let frame = Frame::of(&service, &caller, run).await?;
    let Frame { found, view, .. } = &frame;
    let groups = by_name_in_file(&view.steps);
    let name = find_name(&typed, groups.keys().copied()).ok_or(ServiceError::NotFound("step"))?;
    let steps = groups[name].as_slice();
    let cursor = filled(&asked.cursor).map_or(Ok(0), str::parse::<u32>);
    let cursor = cursor.map_err(|_| ServiceError::BadRequest("`cursor` is not a number".to_owned()))?;
    if let Some(with_rows) = WithRows::of(found, name, steps, usize::MAX, Some(cursor.into())).await? {
        let shown = json!({ "asked": asked, "with_rows": with_rows });
        return frame.page("grid.html", shown).await;
    }
    let shown = json!({
        "asked": asked,
        "progress": Progress::of_matrix(name, steps).ok_or(ServiceError::NotFound("step"))?,
        "failures": Failures::of_steps(&service, found, steps).await?,
        "histogram": histogram(&durations(steps)),
        "table": table(steps, &asked, cursor as usize, &service.hosts(&caller))?,
    });
    frame.page("matrix.html", shown).await
}

/// Builds one page of the table of a matrix's instances. All instances of a run are in memory, so the cursor is simply
/// the number of lines to skip.
fn table<'a>(steps: &[&'a StepView], asked: &Asked, skip: usize, hosts: &Hosts) -> Result<Table<'a>, ApiError> {
    let state = asked.state()?;
    let is_wanted = |(_, step): &(u64, &StepView)| {
        state.is_none_or(|state| state == RowState::of(step.outcome.as_ref().map(Verdict::of)))
            && label(&step.step).contains(&asked.key)
    };
    let mut wanted: Vec<(u64, &StepView)> = (1..).zip(steps.iter().copied()).filter(is_wanted).collect();
    match asked.order {
        Order::Number => {}
        Order::Key => wanted.sort_by_key(|(_, step)| step.step.as_str()),
        Order::Duration => wanted.sort_by_key(|(_, step)| command_ms(step)),
    }
    if asked.descending {
        wanted.reverse();
    }
    let next = Some(skip + LINES as usize).filter(|end| *end < wanted.len());
    let lines = wanted.into_iter().skip(skip).take(LINES as usize);
    let lines = lines.map(|(number, step)| Line::of_instance(step, number, label(&step.step), hosts));
    Ok(Table::of(lines.collect(), next.map(|next| next.to_string())))
}
