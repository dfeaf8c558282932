//! What a command does when steps of the run that it follows wait for an approval.

use std::collections::BTreeMap;

use longshore_client::ClientError;
use longshore_pipeline::select_names;
use longshore_protocol::{RunId, StepName};
use longshore_wire::runs::RunEvent;
use reqwest::StatusCode;

use crate::embedded::Embedded;
use crate::failure::Failure;
use crate::render::format::shell_quoted;
use crate::render::sanitize::printable;
use crate::render::screen;

/// The steps that are waiting for approval, each with its question.
pub(crate) struct Asking(BTreeMap<StepName, String>);

impl Asking {
    /// Finds the waiting steps. Each appears in only one event, since nothing else changes about a step while it waits.
    pub(crate) fn among<'a>(events: impl IntoIterator<Item = &'a RunEvent>) -> Self {
        let steps = events.into_iter().flat_map(|event| match event {
            RunEvent::View { view } => &view.steps[..],
            RunEvent::Step { step } => std::slice::from_ref(step),
            RunEvent::Run { .. } | RunEvent::End => &[],
        });
        Self(steps.filter_map(|step| Some((step.step.clone(), step.awaits_approval.clone()?))).collect())
    }

    pub(crate) fn tell(&self, run: RunId) {
        for (step, question) in &self.0 {
            note(step, question, &format!("give it with `longshore approve {run} {}`", shell_quoted(step.as_str())));
        }
    }

    /// Approves the steps that `--approve` names, and cancels the other waiting steps. Nobody could approve them later,
    /// because no other process can reach a run inside this process.
    pub(crate) async fn answer(mut self, here: &Embedded, run: RunId) -> Result<(), Failure> {
        for typed in here.approved() {
            let before = self.0.len();
            self.0.retain(|step, _| !select_names(typed, [step.as_str()].into_iter())[0]);
            if self.0.len() < before {
                match here.client().approve_steps(run, typed).await {
                    // An earlier request has already decided these steps, or they were cancelled.
                    Ok(_) | Err(ClientError::Refused { status: StatusCode::CONFLICT, .. }) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        for (step, question) in &self.0 {
            let name = shell_quoted(step.as_str());
            note(step, question, &format!("it is cancelled; run it with `longshore retry {run} --approve {name}`"));
            here.client().cancel_steps(run, step.as_str()).await?;
        }
        Ok(())
    }
}

fn note(step: &StepName, question: &str, hint: &str) {
    let colon = if question.is_empty() { "" } else { ": " };
    screen::note(&format!("longshore: {step} needs an approval{colon}{}\n  {hint}", printable(question)));
}
