//! Loads the Markdown summaries that steps wrote, and renders them for the web UI.

use longshore_core::view::StepView;
use longshore_protocol::StepName;
use longshore_protocol::process::blocking;
use longshore_service::Service;
use serde::Serialize;

use crate::markdown;

/// A web page shows at most this many step summaries, and stops earlier once their size reaches `SHOWN_BYTES`. The
/// remaining summaries appear only on their steps' own pages.
const SHOWN_MAX: usize = 20;
const SHOWN_BYTES: usize = 256 * 1024;

#[derive(Serialize)]
pub(crate) struct Summaries<'a> {
    /// Each step's name with its sanitized HTML.
    shown: Vec<(&'a StepName, String)>,
    more: usize,
}

impl<'a> Summaries<'a> {
    pub(crate) async fn of(service: &Service, steps: &'a [StepView]) -> Self {
        let has_one = |step: &&StepView| step.outputs.as_ref().is_some_and(|outputs| outputs.summary.is_some());
        let all: Vec<&StepView> = steps.iter().filter(has_one).collect();
        let mut rest = all.into_iter();
        let mut shown = Vec::new();
        let mut bytes = 0;
        while shown.len() < SHOWN_MAX
            && bytes < SHOWN_BYTES
            && let Some(step) = rest.next()
        {
            // The rest of the page must still render if the blob store fails.
            let read =
                service.summary_of(step).await.inspect_err(|error| tracing::warn!(%error, "cannot read a summary"));
            let text = read.ok().flatten().unwrap_or_else(|| "*The blob store does not have it now.*".to_owned());
            let html = blocking(move || markdown::to_html(&text)).await;
            bytes += html.len();
            shown.push((&step.step, html));
        }
        Self { shown, more: rest.count() }
    }
}
