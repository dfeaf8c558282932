//! Handles steps that are waiting for approval while the CLI is following their run.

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
    /// Finds the steps that are waiting for approval according to `events`. No step is reported twice, because a step
    /// causes no further events while it is waiting.
    pub(crate) fn among<'a>(events: impl IntoIterator<Item = &'a RunEvent>) -> Self {
        let steps = events.into_iter().flat_map(|event| match event {
            RunEvent::View { view } => &view.steps[..],
            RunEvent::Step { step } => std::slice::from_ref(step),
            RunEvent::Run { .. } | RunEvent::End => &[],
        });
        Self(steps.filter_map(|step| Some((step.step.clone(), step.awaits_approval.clone()?))).collect())
    }

    pub(crate) fn tell(&self, run: RunId) {
        let run = run.short();
        for (step, question) in &self.0 {
            note(step, question, &format!("give it with `longshore approve {run} {}`", shell_quoted(step.as_str())));
        }
    }

    /// Approves the steps that `--approve` names, and cancels the other waiting steps. The run executes inside this
    /// process, so no other command could approve those steps later.
    pub(crate) async fn answer(mut self, here: &Embedded, run: RunId) -> Result<(), Failure> {
        for typed in here.approved() {
            let before = self.0.len();
            self.0.retain(|step, _| !select_names(typed, [step.as_str()].into_iter())[0]);
            if self.0.len() < before {
                match here.client().approve_steps(run, typed).await {
                    // Ignore a conflict. It means that an earlier request has already approved or cancelled these
                    // steps.
                    Ok(_) | Err(ClientError::Refused { status: StatusCode::CONFLICT, .. }) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        for (step, question) in &self.0 {
            let name = shell_quoted(step.as_str());
            let hint = format!("it is cancelled; run it with `longshore retry {} --approve {name}`", run.short());
            note(step, question, &hint);
            here.client().cancel_steps(run, step.as_str()).await?;
        }
        Ok(())
    }
}

fn note(step: &StepName, question: &str, hint: &str) {
    let colon = if question.is_empty() { "" } else { ": " };
    screen::note(&format!("longshore: {step} needs an approval{colon}{}\n  {hint}", printable(question)));
}
