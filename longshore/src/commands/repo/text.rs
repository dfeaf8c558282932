//! Formats repositories and their events. Many of these strings come from untrusted users.

use std::fmt::Write as _;

use longshore_pipeline::duration_text;
use longshore_wire::repositories::requests::RepositoryView;
use longshore_wire::repositories::runners::{ClearedCaches, QueuedJob, RunnerSettings, RunnersView};
use longshore_wire::repositories::trigger::{Started, Trigger, TriggerState};
use longshore_wire::repositories::{ForgeKind, PIPELINES_DIR, Repository};

use crate::render::format::{counted, local_time};
use crate::render::sanitize::printable;
use crate::render::table::Table;

pub(super) fn added(view: &RepositoryView) -> String {
    let Repository { name, tenant, forge, .. } = &view.repository;
    let statuses =
        if *forge == ForgeKind::Git { "; without a Git host and its token, commits get no status" } else { "" };
    let runners = view.repository.runners.map_or("", |_| "the fleet also runs the jobs of its Actions workflows\n");
    format!(
        "{name} is connected to tenant {tenant}\nits pushes are seen by {}{statuses}\n\
         from now on, they start the files in {PIPELINES_DIR}/ that have `on: push`\n{runners}{}\n",
        way(&view.repository),
        view.page
    )
}

pub(super) fn cleared(view: &RepositoryView, cleared: ClearedCaches) -> String {
    let archives = counted(cleared.entries, "archive");
    format!("the warm directories of {} are empty; deleted {archives} of actions/cache\n", view.repository.name)
}

pub(super) fn list(all: &[RepositoryView]) -> String {
    if all.is_empty() {
        return "no repositories yet; connect one with `longshore repo add URL`\n".to_owned();
    }
    let mut table = Table::new(["repository", "tenant", "Git host", "seen by", "state"]);
    for RepositoryView { repository, notes, waiting, .. } in all {
        let state = match waiting.len() {
            _ if notes.iter().any(|note| note.lasts) => "blocked".to_owned(),
            0 => "ok".to_owned(),
            count => format!("{} to approve", counted(count as u64, "commit")),
        };
        table.row([
            repository.name.clone(),
            repository.tenant.clone(),
            repository.forge.to_string(),
            way(repository),
            state,
        ]);
    }
    table.render()
}

pub(super) fn whole(view: &RepositoryView, events: &[Trigger]) -> String {
    let RepositoryView { repository, overview, page, notes, waiting, jobs } = view;
    let mut text = format!("{}  tenant {}, seen by {}\n{page}\n", repository.name, repository.tenant, way(repository));
    if !repository.former_names.is_empty() {
        let _ = writeln!(text, "formerly {}", repository.former_names.join(", "));
    }
    for note in notes {
        let _ = write!(text, "\n{} {}  {}", if note.lasts { '✗' } else { '!' }, local_time(note.at_ms), note.message);
    }
    for event in waiting {
        let name = &repository.name;
        let commit = &event.commit;
        let _ = write!(text, "\n{} by {} waits: longshore repo approve {name} {commit}", subject(event), event.author);
    }
    text.push_str(if notes.is_empty() && waiting.is_empty() { "" } else { "\n" });
    text.extend(repository.runners.zip(jobs.as_ref()).map(|(settings, jobs)| runners(settings, jobs)));
    for pipeline in &overview.pipelines {
        let timers =
            pipeline.timers.iter().filter_map(|timer| Some(format!("next at {}", local_time(timer.due_at_ms?))));
        let manual = pipeline.manual.iter().map(|_| "can be started".to_owned());
        let about: Vec<_> = pipeline.problem.iter().cloned().chain(timers).chain(manual).collect();
        let _ = write!(text, "\n{PIPELINES_DIR}/{}  {}", pipeline.file, about.join(", "));
    }
    text = lines(&text) + "\n";
    if !events.is_empty() {
        let mut table = Table::new(["when", "event", "of", "commit", "what came of it"]);
        for event in events {
            let commit = event.commit.chars().take(10).collect();
            let cells =
                [local_time(event.at_ms), event.event.word().to_owned(), subject(event), commit, result(event, page)];
            table.row(cells.map(|cell| printable(&cell)));
        }
        text = format!("{text}\n{}", table.render());
    }
    text
}

fn runners(settings: RunnerSettings, jobs: &RunnersView) -> String {
    let mut text = format!("\nActions: {} running, {} queued\n", counted(jobs.busy as u64, "job"), jobs.queued.len());
    let rights =
        [(settings.warm_for_forks, "warm directories", "warm"), (settings.docker_for_forks, "Docker", "docker")];
    for (_, what, flag) in rights.iter().filter(|(is_given, ..)| jobs.takes_forks && !is_given) {
        let _ = writeln!(text, "  forks can open pull requests, so jobs get no {what} without --{flag}-for-forks");
    }
    text.extend(jobs.problem.iter().map(|problem| format!("✗ the jobs cannot be listed: {problem}\n")));
    for QueuedJob { job, reason } in &jobs.queued {
        let _ = writeln!(
            text,
            "  {} waits since {}: {}",
            printable(&job.name),
            local_time(job.queued_at_ms),
            printable(reason)
        );
    }
    text
}

/// Sanitizes multi-line text so that it cannot control a terminal.
pub(super) fn lines(text: &str) -> String {
    text.lines().map(|line| printable(line.trim_end())).collect::<Vec<_>>().join("\n")
}

fn way(repository: &Repository) -> String {
    match repository.webhook {
        Some(_) => "its webhook".to_owned(),
        None => format!("polling every {}", duration_text(repository.poll_ms)),
    }
}

fn subject(event: &Trigger) -> String {
    match &event.pull {
        Some(pull) => format!("#{}", pull.number),
        None => event.reference.replacen("refs/heads/", "", 1).replacen("refs/tags/", "tag ", 1),
    }
}

/// Says what an event has led to. `page` is the URL of the repository's page, which has the same root as a run's page.
fn result(event: &Trigger, page: &str) -> String {
    let root = page.rsplit_once("/repositories/").unwrap_or_default().0;
    let of_file = |Started { file, run, messages }: &Started| match run {
        Some(run) => format!("{file}: run {root}/runs/{run}"),
        None => messages.lines().next().unwrap_or_default().to_owned(),
    };
    match (event.state, &event.reason) {
        (TriggerState::Queued, _) => "about to start".to_owned(),
        (TriggerState::Waiting, _) => "waits for an approval".to_owned(),
        (TriggerState::Done, Some(reason)) => format!("nothing: {reason}"),
        (TriggerState::Done, None) => event.started.iter().map(of_file).collect::<Vec<_>>().join("; "),
    }
}
