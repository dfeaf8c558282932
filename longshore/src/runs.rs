//! Finds runs: on a fleet, or those that ran on this machine.

use std::cmp::Reverse;

use longshore_core::view::RunSummary;
use longshore_protocol::RunId;

use crate::cli::Remote;
use crate::client::{Client, Transport};
use crate::failure::Failure;
use crate::state_dir::{StateDir, unusable};

/// A prefix of an id is compared with this many of the newest runs.
const SEARCHED_MAX: u32 = 1_000;

/// Where to look for runs.
pub(crate) enum Runs {
    OnFleet(Client),
    OnThisMachine(StateDir),
}

#[derive(Debug)]
pub(crate) struct ListedRun {
    pub(crate) summary: RunSummary,
    /// It is not settled, and no process runs it any more.
    pub(crate) interrupted: bool,
}

/// The coordinator that the command line or the environment names, else that of `longshore up`.
pub(crate) fn fleet(remote: &Remote) -> Result<Client, Failure> {
    fleet_if_any(remote)?.ok_or_else(|| {
        Failure::input("no coordinator is named")
            .hint("give its address with --coordinator or LONGSHORE_COORDINATOR, start `longshore up`, or use `longshore run`")
    })
}

/// The same, or `None` if there is none.
pub(crate) fn fleet_if_any(remote: &Remote) -> Result<Option<Client>, Failure> {
    let of_up = || StateDir::up_in(&StateDir::path().ok()?).address();
    named(remote).map(str::to_owned).or_else(of_up).map(|address| connect(&address, remote)).transpose()
}

/// An empty variable counts as unset.
fn named(remote: &Remote) -> Option<&str> {
    remote.coordinator.as_deref().filter(|address| !address.is_empty())
}

fn connect(address: &str, remote: &Remote) -> Result<Client, Failure> {
    let token = remote.token.as_deref().filter(|token| !token.is_empty());
    Ok(Client::new(Transport::http(address, token).map_err(|error| Failure::input(error.to_string()))?))
}

/// Finds a run, and where it is. Without a named coordinator that is among those of `longshore run` and `longshore up`.
pub(crate) async fn find(remote: &Remote, name: &str) -> Result<(Runs, RunId), Failure> {
    let runs = Runs::open(remote)?;
    let (Runs::OnThisMachine(state), Some(up)) = (&runs, runs.of_up(remote)?) else {
        let run = runs.find(name).await?;
        return Ok((runs, run));
    };
    let run = if let Ok(run) = name.parse() {
        run
    } else {
        // The id of a run on this machine begins with its time.
        let here = state.runs().map_err(|error| unusable(state.root(), &error))?;
        let mut all: Vec<_> = here.into_iter().map(|run| (run.0.as_u64_pair().0 >> 16, run)).collect();
        all.extend(
            runs_of_up(&up, SEARCHED_MAX).await.into_iter().map(|summary| (summary.submitted_at_ms, summary.run)),
        );
        all.sort_unstable_by(|a, b| b.cmp(a));
        pick(name, &all.into_iter().map(|(_, run)| run).collect::<Vec<_>>())?
    };
    Ok((if state.store(run).exists() { runs } else { Runs::OnFleet(up) }, run))
}

/// The same for a command that needs a coordinator at work. `last` must be the run that `show last` shows.
pub(crate) async fn find_on_fleet(remote: &Remote, name: &str) -> Result<(Client, RunId), Failure> {
    let client = fleet(remote)?;
    match find(remote, name).await? {
        (Runs::OnFleet(_), run) => Ok((client, run)),
        (Runs::OnThisMachine(_), run) => Err(Failure::input(format!("run {run} is one of `longshore run`"))
            .hint("its own terminal shows it, and Ctrl-C cancels it there")),
    }
}

/// A `longshore up` that wants a token, or whose store is damaged, does not hide the other runs.
async fn runs_of_up(up: &Client, limit: u32) -> Vec<RunSummary> {
    up.runs(limit).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "the runs of `longshore up` are left out");
        Vec::new()
    })
}

/// The newest runs of the same places, newest first.
pub(crate) async fn list(remote: &Remote, limit: u32) -> Result<Vec<ListedRun>, Failure> {
    let runs = Runs::open(remote)?;
    let mut listed = runs.list(limit).await?;
    if let Some(up) = runs.of_up(remote)? {
        let of_up = runs_of_up(&up, limit).await.into_iter();
        listed.extend(of_up.map(|summary| ListedRun { summary, interrupted: false }));
        listed.sort_by_key(|run| Reverse(run.summary.submitted_at_ms));
        listed.truncate(limit as usize);
    }
    Ok(listed)
}

impl Runs {
    /// The fleet's runs if a coordinator is named, else those of `longshore run` on this machine.
    pub(crate) fn open(remote: &Remote) -> Result<Self, Failure> {
        match named(remote) {
            Some(address) => connect(address, remote).map(Self::OnFleet),
            None => StateDir::open().map(Self::OnThisMachine),
        }
    }

    /// Beside the runs of this machine: `longshore up`, or its store while it does not run.
    fn of_up(&self, remote: &Remote) -> Result<Option<Client>, Failure> {
        let Self::OnThisMachine(state) = self else { return Ok(None) };
        let up = state.up();
        if let Some(address) = up.address() {
            return connect(&address, remote).map(Some);
        }
        let router = longshore_coordinator::reader(&up.store(), &up.blobs()).ok(); // fails only if there is none
        Ok(router.map(|router| Client::new(Transport::Local(router))))
    }

    /// Finds a run by its id, a unique prefix of it, or `last`.
    async fn find(&self, name: &str) -> Result<RunId, Failure> {
        if let Ok(run) = name.parse() {
            return Ok(run);
        }
        let newest_first = match self {
            Self::OnFleet(client) => client.runs(SEARCHED_MAX).await?.into_iter().map(|summary| summary.run).collect(),
            Self::OnThisMachine(state) => state.runs().map_err(|error| unusable(state.root(), &error))?,
        };
        pick(name, &newest_first)
    }

    /// A client that can read this run.
    pub(crate) fn client(&self, run: RunId) -> Result<Client, Failure> {
        match self {
            Self::OnFleet(client) => Ok(client.clone()),
            Self::OnThisMachine(state) => past_run(state, run),
        }
    }

    /// Whether the run is not settled, and no process runs it any more.
    pub(crate) fn is_interrupted(&self, summary: &RunSummary) -> bool {
        match self {
            Self::OnFleet(_) => false,
            Self::OnThisMachine(state) => summary.outcome.is_none() && !state.is_running(summary.run),
        }
    }

    /// Newest first.
    async fn list(&self, limit: u32) -> Result<Vec<ListedRun>, Failure> {
        let summaries = match self {
            Self::OnFleet(client) => client.runs(limit).await?,
            Self::OnThisMachine(state) => past_runs(state, limit).await?,
        };
        let listed = |summary| ListedRun { interrupted: self.is_interrupted(&summary), summary };
        Ok(summaries.into_iter().map(listed).collect())
    }
}

async fn past_runs(state: &StateDir, limit: u32) -> Result<Vec<RunSummary>, Failure> {
    let runs = state.runs().map_err(|error| unusable(state.root(), &error))?;
    let mut summaries = Vec::new();
    for run in runs.into_iter().take(limit as usize) {
        // A store has no run if its process died before the submit. A damaged store does not hide the others.
        match summary_of(state, run).await {
            Ok(summary) => summaries.extend(summary),
            Err(error) => tracing::warn!(%run, ?error, "cannot read the store of a run"),
        }
    }
    Ok(summaries)
}

async fn summary_of(state: &StateDir, run: RunId) -> Result<Vec<RunSummary>, Failure> {
    Ok(past_run(state, run)?.runs(1).await?)
}

fn past_run(state: &StateDir, run: RunId) -> Result<Client, Failure> {
    let store = state.store(run);
    if !store.exists() {
        return Err(unknown(&run.to_string()));
    }
    let router = longshore_coordinator::reader(&store, &state.blobs())
        .map_err(|error| Failure::infra(format!("the store of run {run} cannot be read: {error}")))?;
    Ok(Client::new(Transport::Local(router)))
}

/// Finds a run among these by its id, a unique prefix of it, or `last`.
pub(crate) fn pick(name: &str, newest_first: &[RunId]) -> Result<RunId, Failure> {
    if name == "last" {
        let last = newest_first.first().copied();
        return last.ok_or_else(|| Failure::input("there is no run yet").hint("start one with `longshore run FILE`"));
    }
    let digits = name.replace('-', "").to_ascii_lowercase();
    if digits.is_empty() {
        return Err(unknown(name));
    }
    let matches = |run: &&RunId| run.0.simple().to_string().starts_with(&digits);
    let found: Vec<&RunId> = newest_first.iter().filter(matches).collect();
    match found[..] {
        [run] => Ok(*run),
        [] => Err(unknown(name)),
        [first, second, ..] => {
            let count = found.len();
            Err(Failure::input(format!("{name:?} matches {count} runs, {first} and {second} among them"))
                .hint("give more of the id"))
        }
    }
}

fn unknown(name: &str) -> Failure {
    Failure::input(format!("there is no run {name:?}")).hint("`longshore ls` lists them")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(text: &str) -> RunId {
        text.parse().unwrap()
    }

    #[test]
    fn a_run_is_found_by_a_unique_prefix_or_as_last() {
        let runs = [
            run("018f2a3b-4c5d-7000-8000-000000000003"),
            run("018f2a3b-4c5d-7000-8000-000000000002"),
            run("018f2a3a-4c5d-7000-8000-000000000001"),
        ];
        assert_eq!(pick("last", &runs).unwrap(), runs[0]);
        assert_eq!(pick("018f2a3a", &runs).unwrap(), runs[2]);
        assert_eq!(pick("018F2A3A4c5d", &runs).unwrap(), runs[2]);
        for (name, reason) in [("018f2a3b", "matches 2 runs"), ("9", "no run"), ("", "no run"), ("zz", "no run")] {
            let failure = pick(name, &runs).unwrap_err();
            assert!(format!("{failure:?}").contains(reason), "{name}: {failure:?}");
        }
        assert!(format!("{:?}", pick("last", &[]).unwrap_err()).contains("no run yet"));
    }
}
