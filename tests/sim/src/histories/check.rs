//! What must hold at the end of a history. [`GitHost::receive`] checks each status when it arrives.

use longshore_documents::repositories::CommitState;
use longshore_protocol::Outcome;
use longshore_storage::store::documents::Kind;
use longshore_wire::repositories::trigger::{Trigger, TriggerState};

use super::host::{GitHost, commit_id};
use super::project::WRONG_SOURCES;
use crate::store::Tables;
use crate::world::World;

/// A branch or a pull request, as it is now.
struct Head {
    reference: String,
    commit: usize,
    base: Option<&'static str>,
    /// Whether a commit with the file `draft` must fail on this ref.
    is_strict: bool,
}

fn heads(host: &GitHost) -> impl Iterator<Item = Head> {
    let branches = host.branches.iter().map(|(name, commit)| Head {
        reference: format!("refs/heads/{name}"),
        commit: *commit,
        base: None,
        is_strict: name == "main",
    });
    branches.chain(host.pulls.iter().enumerate().map(|(number, pull)| Head {
        reference: format!("refs/pull/{number}/head"),
        commit: host.branches[&pull.branch],
        base: Some(pull.base),
        is_strict: pull.base == "main" && !pull.is_fork,
    }))
}

/// Whether each ref has had its event, and no event or status is queued.
pub fn is_idle(host: &GitHost, tables: &Tables) -> bool {
    let logged = tables.documents.iter().filter(|((kind, _), _)| *kind == Kind::Trigger);
    let events: Vec<Trigger> = logged.filter_map(|(_, document)| serde_json::from_str(&document.json).ok()).collect();
    let has_event = |head: Head| {
        let last = events.iter().filter(|event| event.reference == head.reference).max_by_key(|event| event.order);
        last.is_some_and(|it| it.commit == commit_id(head.commit) && it.pull.as_ref().map(|it| &*it.base) == head.base)
    };
    events.iter().all(|event| event.state == TriggerState::Done)
        && heads(host).all(has_event)
        && tables.documents.keys().all(|(kind, _)| *kind != Kind::DueStatus)
}

pub fn check(host: &GitHost, tables: &Tables, world: &World) {
    for Head { reference, commit, base, is_strict } in heads(host) {
        let context = format!("longshore/ci ({})", if base.is_some() { "pull_request" } else { "push" });
        match host.statuses.get(&(commit, context)) {
            None | Some(CommitState::Waiting | CommitState::Running) => {
                world.violated(format!("{reference} has no final status"));
            }
            Some(CommitState::Passed) if is_strict && host.commits[commit].project.is_draft() => {
                world.violated(format!("{reference} is green, but its commit {commit} is a draft"));
            }
            Some(_) => {}
        }
    }
    for run in tables.runs.keys().filter_map(|run| tables.run(*run)) {
        for step in &run.view.steps {
            match (step.step.as_str(), &step.outcome) {
                (_, Some(Outcome::Failed { exit })) if i64::from(*exit) == i64::from(WRONG_SOURCES) => {
                    world.violated(format!("run {} saw other sources than a clone has", run.view.summary.run));
                }
                ("a" | "b", Some(Outcome::Skipped { because })) if because == Outcome::CONDITION => {
                    world.count("step skipped by paths");
                }
                ("build", _) if step.cached => world.count("build cached"),
                _ => {}
            }
        }
    }
}
