//! Simulations in which a repository starts the runs (P35). The triggers, the planner, the cache and the workers are
//! real.
//!
//! People change a [`project`] on a Git [`host`], which each coordinator sees through an [`upstream`]. The invariant
//! ([`check`]): every step sees the sources of a fresh clone, a commit is green only if a fresh clone of it passes, and
//! the newest commit of each branch and pull request gets a final status.

mod check;
mod host;
mod project;
mod upstream;

use std::time::Duration;

use longshore_storage::store::documents::{Document, Kind};
use longshore_wire::repositories::id_of;
use serde_json::{Value, json};
use tokio::time::sleep;

pub use self::check::{check, is_idle};
pub use self::host::GitHost;
use self::host::HostedPull;
pub use self::upstream::SimUpstream;
use crate::fleet::Fleet;
use crate::plan::{Action, ActionKind, TENANTS};
use crate::rng::Rng;
use crate::store::SimDatabase;
use crate::user;
use crate::world::lock;

const NAME: &str = "git.test/team/app";

/// Stores what `repo add` would store for an empty repository, and a policy that lets forks run.
pub fn connect(database: &SimDatabase) {
    let document = |value: Value| Document { json: value.to_string(), expires_at_ms: None };
    let repository = json!({
        "id": id_of(NAME), "name": NAME, "url": format!("https://{NAME}"), "tenant": TENANTS[0], "forge": "gitea",
        "public": false, "poll_ms": 1_000, "badge": "", "added_at_ms": 0,
    });
    database.put(Kind::Repository, id_of(NAME), document(json!({ "repository": repository, "sealed": "" })));
    let policy = json!({ "pools": { "default": { "forks": true } } });
    database.put(Kind::Policy, "current".to_owned(), document(policy));
}

pub async fn act(fleet: Fleet, actions: Vec<Action>) {
    let Some(host) = fleet.git_host() else { return };
    for Action { after_ms, kind, seed } in actions {
        sleep(Duration::from_millis(after_ms)).await;
        if let ActionKind::Cancel = kind {
            cancel_open_runs(&fleet).await;
        }
        let mut host = lock(host);
        if let Some(done) = change(&mut host, kind, &mut Rng::new(seed)) {
            fleet.world().count(done);
            fleet.world().note("history", seed, || format!("{done}: {:?} {:?}", host.branches, host.pulls));
        }
    }
}

/// Applies an action to the Git host, and returns the name of the change, if there was one.
fn change(host: &mut GitHost, kind: ActionKind, rng: &mut Rng) -> Option<&'static str> {
    let branch = rng.one_of(&host.branches.keys().cloned().collect::<Vec<_>>()).clone();
    match kind {
        ActionKind::Cancel => None,
        ActionKind::Commit => Some(host.commit(&branch, rng)),
        ActionKind::ForcePush => {
            host.branches.insert(branch.clone(), rng.index(host.commits.len() as u64));
            if rng.permille(500) {
                host.commit(&branch, rng);
            }
            Some("force push")
        }
        ActionKind::NewBranch => {
            new_branch(host, &branch);
            Some("new branch")
        }
        ActionKind::ChangeBase if !host.pulls.is_empty() => {
            let number = rng.index(host.pulls.len() as u64);
            let pull = &mut host.pulls[number];
            pull.base = if pull.base == "main" { "stable" } else { "main" };
            Some("base changed")
        }
        ActionKind::OpenPull | ActionKind::ChangeBase => {
            host.branches.entry("stable".to_owned()).or_default();
            let branch = if branch.starts_with("topic") { branch } else { new_branch(host, &branch) };
            if rng.permille(600) {
                host.commit(&branch, rng);
            }
            let is_fork = rng.permille(350);
            host.pulls.push(HostedPull { branch, base: if rng.permille(500) { "main" } else { "stable" }, is_fork });
            Some(if is_fork { "pull request of a fork" } else { "pull request" })
        }
    }
}

fn new_branch(host: &mut GitHost, start: &str) -> String {
    let name = format!("topic-{}", host.branches.len());
    host.branches.insert(name.clone(), host.branches[start]);
    name
}

async fn cancel_open_runs(fleet: &Fleet) {
    let open: Vec<_> = fleet.database().read(|tables| {
        tables.runs.values().filter(|run| run.summary.outcome.is_none()).map(|run| run.summary.run).collect()
    });
    for run in open {
        fleet.world().count("run cancelled");
        user::post(fleet, 0, TENANTS[0], &format!("/v1/runs/{run}/cancel"), "").await;
    }
}
