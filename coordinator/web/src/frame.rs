//! What all pages of a run have in common: its commit as the headline, its buttons, its approvals and its tabs.

use indexmap::IndexMap;
use longshore_core::journal::Entry;
use longshore_core::view::{RowsView, RunSummary, RunView, StepView, Verdict};
use longshore_documents::accounts::cancels_of;
use longshore_documents::repositories::{TriggerKey, TriggerLog};
use longshore_http::ApiError;
use longshore_pipeline::Pipeline;
use longshore_protocol::RunId;
use longshore_protocol::features::TestCounts;
use longshore_service::caller::Caller;
use longshore_service::runs::find::FoundRun;
use longshore_service::{Service, ServiceError};
use longshore_storage::store::Store;
use longshore_wire::repositories::labels;
use serde_json::{Value, json};

use crate::failures::is_listed;
use crate::render::{Answer, page};
use crate::repositories::forge_url;
use crate::status::Status;
use crate::step_list::by_name_in_file;

/// How many pending approvals are shown. More appear as these are decided.
const APPROVALS_MAX: usize = 20;

/// A run that the caller may see.
pub(crate) struct Frame<'a> {
    pub(crate) service: &'a Service,
    pub(crate) caller: &'a Caller,
    /// INVARIANT: read before everything else on the page, so a page that says `done` has nothing outdated.
    pub(crate) found: FoundRun,
    pub(crate) view: RunView,
}

impl<'a> Frame<'a> {
    pub(crate) async fn of(service: &'a Service, caller: &'a Caller, run: RunId) -> Result<Self, ApiError> {
        let found = service.run_of(caller, run).await?;
        Ok(Self { service, caller, view: found.view().await?, found })
    }

    /// Renders a template that extends `frame.html`, with the values in the object `shown`.
    pub(crate) async fn page(&self, template: &'static str, mut shown: Value) -> Answer {
        let Self { service, caller, found, view: RunView { summary, steps } } = self;
        // Ignore cancellations that came after the run had settled, or before its last retry.
        let open = summary.retried_at_ms.unwrap_or(0)..=summary.settled_at_ms.unwrap_or(u64::MAX);
        let mut cancels = if found.is_own { cancels_of(&*service.store, summary.run).await? } else { Vec::new() };
        cancels.retain(|cancel| open.contains(&cancel.at_ms));
        let repository = match labels::repository_of(summary) {
            Some(id) => service.repository(caller, &id).await.ok(),
            None => None,
        };
        let outputs = || steps.iter().filter_map(|step| step.outputs.as_deref());
        shown["run"] = json!(summary);
        shown["done"] = json!(found.done || summary.interrupted);
        shown["is_own"] = json!(found.is_own);
        shown["frame"] = json!({
            "warnings": warnings(service, summary).await?,
            "forge_url": repository.and_then(|stored| forge_url(&stored.repository)),
            "cancels": cancels,
            "status": Status::of_run(summary),
            "took_ms": summary.took_ms(),
            "approvals": approvals(&by_name_in_file(steps)),
            "new_run": RunId::new(),
            "has_failed_rows": steps.iter().any(has_failed_rows),
            "has_rows_without_score": steps.iter().any(has_rows_without_score),
            "failures": steps.iter().filter(|step| is_listed(step)).count(),
            "tests": outputs().filter_map(|it| Some(it.tests.as_ref()?.counts)).sum::<TestCounts>(),
            "outputs": outputs().filter(|it| it.files.is_some() || it.summary.is_some()).count(),
        });
        Ok(page(template, Some(caller), &shown))
    }
}

pub(crate) async fn pipeline_of(store: &dyn Store, run: RunId) -> Result<Box<Pipeline>, ApiError> {
    let Some(Entry::Submitted { pipeline, .. }) = store.first_entry(run).await? else {
        return Err(ServiceError::NotFound("run").into());
    };
    Ok(pipeline)
}

/// Returns the warnings about a run's pipeline file, if a repository event started the run. The web UI shows them
/// because nobody has seen them in a terminal.
async fn warnings(service: &Service, run: &RunSummary) -> Result<Vec<String>, ApiError> {
    let event = run.labels.get(labels::EVENT_ID).and_then(|id| id.parse().ok());
    let Some((repository, event)) = labels::repository_of(run).zip(event) else { return Ok(Vec::new()) };
    let trigger = service.store.get::<TriggerLog>(TriggerKey { repository: &repository, event }).await?;
    let mut files = trigger.iter().flat_map(|trigger| &trigger.started);
    let own = files.find(|started| run.labels.get(labels::FILE) == Some(&started.file));
    Ok(own.iter().flat_map(|started| started.messages.lines()).map(str::to_owned).collect())
}

/// Lists the pending approvals. Each entry has the step name to approve, the number of waiting matrix instances, and
/// the question for the approver. A matrix's instances get separate entries if their questions differ, or if only one
/// is waiting.
fn approvals<'a>(groups: &IndexMap<&'a str, Vec<&'a StepView>>) -> Vec<(&'a str, usize, &'a str)> {
    let mut all = Vec::new();
    for (name, steps) in groups {
        let asking: Vec<_> =
            steps.iter().filter_map(|it| Some((it.step.as_str(), 1, it.awaits_approval.as_deref()?))).collect();
        match asking[..] {
            [(_, _, question), _, ..] if asking.len() == steps.len() && asking.iter().all(|it| it.2 == question) => {
                all.push((*name, asking.len(), question));
            }
            _ => all.extend(asking),
        }
    }
    all.truncate(APPROVALS_MAX);
    all
}

fn has_rows_without_score(step: &StepView) -> bool {
    let apart = [Verdict::Infra, Verdict::Unscored, Verdict::Cancelled];
    let is_cut_short = |rows: &RowsView| rows.counts.results() > 0 && rows.left > 0;
    step.rows.iter().any(|rows| is_cut_short(rows) || apart.iter().any(|verdict| rows.counts.of(*verdict) > 0))
}

/// Whether any of the step's data rows failed. The step itself can still have passed.
fn has_failed_rows(step: &StepView) -> bool {
    step.rows.as_ref().is_some_and(|rows| rows.counts.of(Verdict::Failed) > 0)
}
