//! Words an event as a message for Slack, or for a chat that takes Slack's format.

use std::collections::BTreeMap;

use longshore_core::view::{RunSummary, StepView, Verdict};
use longshore_wire::format::{self, count, percent};
use longshore_wire::repositories::id_of;
use longshore_wire::repositories::labels::{AUTHOR, BRANCH, COMMIT, EVENT_ID, REPOSITORY, TITLE, short_name};
use longshore_wire::webhooks::WebhookEvent;

use super::{Payload, PipelineFile};

type Labels = BTreeMap<String, String>;

/// How many steps or errors a message lists.
const ITEMS_MAX: usize = 5;

/// An error can quote a long value from its file.
const ITEM_CHARS_MAX: usize = 300;

/// The body of the delivery. `url` is the address of the web UI.
pub fn message(Payload { event, run, step, file, .. }: &Payload, steps: &[StepView], url: &str) -> String {
    let of_run = run.iter().map(|run| {
        let notable = step.iter().chain(steps.iter().filter(|it| it.fails_its_run() || it.rows.is_some()));
        let items: Vec<_> = notable.map(|it| format!("{}: {}", it.step, result(it))).collect();
        text(run_headline(*event, run, url), &run.labels, &items)
    });
    let of_file = file.iter().map(|file| {
        let items: Vec<_> = file.errors.iter().flat_map(|errors| errors.lines()).map(str::to_owned).collect();
        text(file_headline(file, url), &file.labels, &items)
    });
    serde_json::json!({ "text": of_run.chain(of_file).collect::<String>() }).to_string()
}

fn text(headline: String, labels: &Labels, items: &[String]) -> String {
    let mut lines = vec![headline];
    if labels.contains_key(TITLE) {
        let [commit, title, author] = [COMMIT, TITLE, AUTHOR].map(|key| label(labels, key));
        lines.push(format!("{commit:.10} {title} by {author}"));
    }
    lines.extend(items.iter().take(ITEMS_MAX).map(|item| escaped(&format!("• {item:.ITEM_CHARS_MAX$}"))));
    lines.extend((items.len() > ITEMS_MAX).then(|| format!("• and {} more", items.len() - ITEMS_MAX)));
    lines.join("\n")
}

fn run_headline(event: WebhookEvent, run: &RunSummary, url: &str) -> String {
    let link = format!("<{url}/runs/{}|{}>", run.run, escaped(&short_name(run)));
    let outcome = run.outcome.map_or_default(|outcome| outcome.to_string().replace('_', " "));
    let took = format::duration(run.took_ms().unwrap_or(0));
    match event {
        WebhookEvent::BranchFailed => format!("🔴 {} is red: {link} {outcome}", branch(&run.labels)),
        WebhookEvent::BranchFixed => format!("🟢 {link} is green again on {}", branch(&run.labels)),
        WebhookEvent::BatchSettled => format!("The batch {link} has ended after {took}: {outcome}"),
        WebhookEvent::RunSettled => format!("{link} has ended after {took}: {outcome}"),
        WebhookEvent::StepSettled => format!("A step of {link} has ended"),
    }
}

fn file_headline(PipelineFile { name, errors, labels }: &PipelineFile, url: &str) -> String {
    let repository = labels.get(REPOSITORY).map_or_default(|name| id_of(name));
    let link = format!("<{url}/repositories/{repository}/events/{}|{}>", label(labels, EVENT_ID), escaped(name));
    match errors {
        Some(_) => format!("🔴 {} is red: {link} cannot run", branch(labels)),
        None => format!("🟢 {link} no longer has an error on {}", branch(labels)),
    }
}

fn branch(labels: &Labels) -> String {
    format!("{} of {}", label(labels, BRANCH), label(labels, REPOSITORY))
}

fn label(labels: &Labels, key: &str) -> String {
    escaped(labels.get(key).map_or("", String::as_str))
}

fn result(step: &StepView) -> String {
    let Some(rows) = step.rows.as_ref().filter(|rows| rows.counts.results() > 0) else {
        return step.outcome.as_ref().map_or_default(format::outcome);
    };
    let passed = rows.counts.of(Verdict::Passed);
    let scored = passed + rows.counts.of(Verdict::Failed);
    let rate = (scored > 0)
        .then(|| format!("{} of {} passed ({})", count(passed), count(scored), percent(passed as f64 / scored as f64)));
    let unscored = rows.total.unwrap_or(0).saturating_sub(scored);
    rate.into_iter()
        .chain((unscored > 0).then(|| format!("{} without a score", count(unscored))))
        .chain(format::rate_range(rows.counts.rate_range()).map(|range| format!("possible rate {range}")))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Keeps a commit's title from making links and mentions. Some chats also read a plain `@channel` or Markdown's links,
/// which a zero-width space breaks.
fn escaped(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    text.replace('@', "@\u{200b}").replace("](", "]\u{200b}(")
}
