//! Finds runs: on a fleet, or in the history of this machine.

use std::collections::BTreeSet;

use longshore_client::{Client, Transport};
use longshore_core::view::RunSummary;
use longshore_protocol::RunId;
use longshore_storage::history::{History, Listing, Owner};
use longshore_storage::store::StoreError;
use longshore_storage::store::runs::RunFilter;

use crate::cli::Remote;
use crate::failure::Failure;
use crate::state_dir::{StateDir, unusable};

/// On a fleet, a prefix of an id is compared with this many of the newest runs.
const SEARCHED_MAX: u32 = 1_000;

/// Where a command looks for runs: on a coordinator, or in this machine's state directory.
pub(crate) enum Runs {
    /// On a running coordinator, which may belong to `longshore up`.
    OnFleet(Client),
    OnThisMachine(StateDir),
}

/// Returns a client for the coordinator that the command line or the environment names. If they name none, uses the
/// coordinator of a running `longshore up`.
pub(crate) fn fleet(remote: &Remote) -> Result<Client, Failure> {
    fleet_if_any(remote)?.ok_or_else(|| {
        Failure::input("no coordinator is named")
            .hint("give its address with --coordinator or LONGSHORE_COORDINATOR, start `longshore up`, or use `longshore run`")
    })
}

/// Like [`fleet`], but returns `None` if there is no coordinator.
pub(crate) fn fleet_if_any(remote: &Remote) -> Result<Option<Client>, Failure> {
    let of_up = || History::new(&StateDir::path().ok()?).up_address();
    named(remote).map(str::to_owned).or_else(of_up).map(|address| connect(&address, remote)).transpose()
}

/// The coordinator that the command line or the environment names.
pub(crate) fn named_fleet(remote: &Remote) -> Result<Option<Client>, Failure> {
    named(remote).map(|address| connect(address, remote)).transpose()
}

/// The coordinator's address from the command line or the environment. An empty variable counts as unset.
fn named(remote: &Remote) -> Option<&str> {
    remote.coordinator.as_deref().filter(|address| !address.is_empty())
}

fn connect(address: &str, remote: &Remote) -> Result<Client, Failure> {
    let token = remote.token.as_deref().filter(|token| !token.is_empty());
    Ok(Client::new(Transport::http(address, token).map_err(|error| Failure::input(error.to_string()))?))
}

/// Finds a run by its id, a unique prefix of the id, or `last`. Also returns whether the run is on a fleet or on this
/// machine.
pub(crate) async fn find(remote: &Remote, name: &str) -> Result<(Runs, RunId), Failure> {
    let runs = Runs::open(remote)?;
    let run = match name.parse() {
        Ok(run) => run,
        Err(_) => pick(name, &runs.ids(remote).await?)?,
    };
    if let Runs::OnThisMachine(state) = &runs
        && state.history().owner(run) == Owner::Up
        && let Some(address) = state.history().up_address()
    {
        return Ok((Runs::OnFleet(connect(&address, remote)?), run));
    }
    Ok((runs, run))
}

/// Like [`find`], but fails unless the run belongs to a running coordinator. Local runs are still searched, so that
/// `last` means the same run as in `longshore show last`.
pub(crate) async fn find_on_fleet(remote: &Remote, name: &str) -> Result<(Client, RunId), Failure> {
    let client = fleet(remote)?;
    match find(remote, name).await? {
        (Runs::OnFleet(_), run) => Ok((client, run)),
        (Runs::OnThisMachine(_), run) => Err(Failure::input(format!("run {run} was started by `longshore run`"))
            .hint("its own terminal shows it, and Ctrl-C cancels it there")),
    }
}

impl Runs {
    /// Uses a fleet's runs if the user has named a coordinator, and otherwise the runs on this machine.
    pub(crate) fn open(remote: &Remote) -> Result<Self, Failure> {
        match named(remote) {
            Some(address) => connect(address, remote).map(Self::OnFleet),
            None => StateDir::open().map(Self::OnThisMachine),
        }
    }

    /// Lists runs, newest first.
    pub(crate) async fn list(&self, limit: u32) -> Result<Vec<RunSummary>, Failure> {
        match self {
            Self::OnFleet(client) => Ok(client.runs(limit).await?),
            Self::OnThisMachine(state) => Ok(listing(state, limit).await?.runs),
        }
    }

    /// Lists run ids, newest first. Runs with damaged stores are included, so that `last` never silently means an older
    /// run.
    async fn ids(&self, remote: &Remote) -> Result<Vec<RunId>, Failure> {
        let Self::OnThisMachine(state) = self else {
            return Ok(self.list(SEARCHED_MAX).await?.into_iter().map(|summary| summary.run).collect());
        };
        let Listing { mut runs, unreadable, .. } = listing(state, u32::MAX).await?;
        if let Some(address) = state.history().up_address() {
            // Ask `longshore up` which of its runs this token may see, and leave out the runs of other tenants.
            let seen = connect(&address, remote)?.runs(SEARCHED_MAX).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "the runs of `longshore up` are left out");
                Vec::new()
            });
            let seen: BTreeSet<RunId> = seen.into_iter().map(|summary| summary.run).collect();
            runs.retain(|run| seen.contains(&run.run) || state.history().owner(run.run) == Owner::Run);
        }
        // Take a damaged run's time from its id. The ids that `longshore run` creates begin with a timestamp.
        let damaged = unreadable.into_iter().map(|run| (run.0.as_u64_pair().0 >> 16, run));
        let mut all: Vec<_> = runs.iter().map(|run| (run.submitted_at_ms, run.run)).chain(damaged).collect();
        all.sort_unstable_by(|a, b| b.cmp(a));
        Ok(all.into_iter().map(|(_, run)| run).collect())
    }

    /// A client that can read this run.
    pub(crate) fn client(&self, run: RunId) -> Result<Client, Failure> {
        match self {
            Self::OnFleet(client) => Ok(client.clone()),
            Self::OnThisMachine(state) => match longshore_coordinator::reader(state.history(), run) {
                Ok(router) => Ok(Client::new(Transport::in_process(router))),
                Err(StoreError::Missing(_)) => Err(unknown(&run.to_string())),
                Err(error) => Err(Failure::infra(format!("the store of run {run} cannot be read: {error}"))),
            },
        }
    }

    /// Returns the command that resumes an interrupted run.
    pub(crate) fn how_to_resume(&self, run: RunId) -> String {
        match self {
            Self::OnThisMachine(state) if state.history().owner(run) == Owner::Up => "longshore up".to_owned(),
            Self::OnThisMachine(_) | Self::OnFleet(_) => format!("longshore retry {run}"),
        }
    }
}

async fn listing(state: &StateDir, limit: u32) -> Result<Listing, Failure> {
    state.history().list(&RunFilter::default(), limit).await.map_err(|error| unusable(state.root(), &error))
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
