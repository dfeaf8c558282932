//! Words an event as a message for Slack, or for a chat that takes Slack's format.

use longshore_core::view::{StepView, Verdict};
use longshore_wire::format::{self, count, percent};
use longshore_wire::repositories::labels::{AUTHOR, BRANCH, COMMIT, REPOSITORY, TITLE, short_name};
use longshore_wire::webhooks::WebhookEvent;

use super::Payload;

/// How many steps a message names.
const STEPS_MAX: usize = 5;

/// The body of the delivery. `url` is the address of the web UI.
pub fn message(Payload { event, run, step, .. }: &Payload, steps: &[StepView], url: &str) -> String {
    let label = |key| escaped(run.labels.get(key).map_or("", String::as_str));
    let link = format!("<{url}/runs/{}|{}>", run.run, escaped(&short_name(run)));
    let outcome = run.outcome.map(|outcome| outcome.to_string().replace('_', " ")).unwrap_or_default();
    let took = format::duration(run.took_ms().unwrap_or(0));
    let mut lines = vec![match event {
        WebhookEvent::BranchFailed => format!("🔴 {} of {} is red: {link} {outcome}", label(BRANCH), label(REPOSITORY)),
        WebhookEvent::BranchFixed => format!("🟢 {link} is green again on {} of {}", label(BRANCH), label(REPOSITORY)),
        WebhookEvent::BatchSettled => format!("The batch {link} has ended after {took}: {outcome}"),
        WebhookEvent::RunSettled => format!("{link} has ended after {took}: {outcome}"),
        WebhookEvent::StepSettled => format!("A step of {link} has ended"),
    }];
    if run.labels.contains_key(TITLE) {
        lines.push(format!("{:.10} {} by {}", label(COMMIT), label(TITLE), label(AUTHOR)));
    }
    let notable: Vec<_> =
        step.iter().chain(steps.iter().filter(|it| it.fails_its_run() || it.rows.is_some())).collect();
    lines.extend(notable.iter().take(STEPS_MAX).map(|it| escaped(&format!("• {}: {}", it.step, result(it)))));
    lines.extend((notable.len() > STEPS_MAX).then(|| format!("• and {} more", notable.len() - STEPS_MAX)));
    serde_json::json!({ "text": lines.join("\n") }).to_string()
}

fn result(step: &StepView) -> String {
    let Some(rows) = step.rows.as_ref().filter(|rows| rows.counts.results() > 0) else {
        return step.outcome.as_ref().map(format::outcome).unwrap_or_default();
    };
    let passed = rows.counts.of(Verdict::Passed);
    let scored = passed + rows.counts.of(Verdict::Failed);
    let rate = (scored > 0)
        .then(|| format!("{} of {} passed ({})", count(passed), count(scored), percent(passed as f64 / scored as f64)));
    let unscored = rows.total.unwrap_or(0).saturating_sub(scored);
    rate.into_iter()
        .chain((unscored > 0).then(|| format!("{} without a score", count(unscored))))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Keeps a commit's title from making links and mentions. Some chats also read a plain `@channel` or Markdown's links,
/// which a zero-width space breaks.
fn escaped(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    text.replace('@', "@\u{200b}").replace("](", "]\u{200b}(")
}
