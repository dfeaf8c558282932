//! Finds runs: on a fleet, or in the history of this machine.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use longshore_client::{Client, ClientError, Transport};
use longshore_core::view::RunSummary;
use longshore_protocol::RunId;
use longshore_storage::history::{History, Listing, Owner};
use longshore_storage::store::StoreError;
use longshore_storage::store::runs::RunFilter;
use longshore_wire::run_name::{Candidate, matching};
use longshore_wire::workers::Hosts;

use crate::cli::Remote;
use crate::failure::Failure;
use crate::state_dir::{Login, StateDir, unusable};

/// How many runs are read from a fleet to find the one that the user means.
const SEARCHED_MAX: u32 = 1_000;

/// How many runs the hint names if several match. More would not fit on a line.
const SUGGESTED_MAX: usize = 5;

/// The name of the newest run that is not a sandbox.
const LAST: &str = "last";

/// The address that stands for this machine, even if the user has logged in to a fleet.
const LOCAL: &str = "local";

/// Where a command looks for runs: on a coordinator, or in this machine's state directory.
pub(crate) enum Runs {
    /// On a running coordinator, which may belong to `longshore up`.
    OnFleet(Client),
    OnThisMachine(StateDir),
}

/// Returns a client for the coordinator that the user has [`named`]. Without one, uses the coordinator of a running
/// `longshore up`.
pub(crate) fn fleet(remote: &Remote) -> Result<Client, Failure> {
    connect(&login_for(remote)?)
}

/// The address and the token that [`fleet`] uses.
pub(crate) fn login_for(remote: &Remote) -> Result<Login, Failure> {
    login_if_any(remote)?.ok_or_else(|| {
        Failure::input("no coordinator is named").hint(
            "name one with `longshore login URL`, --coordinator or LONGSHORE_COORDINATOR, start `longshore up`, or use \
             `longshore run`",
        )
    })
}

/// Like [`fleet`], but returns `None` if there is no coordinator.
pub(crate) fn fleet_if_any(remote: &Remote) -> Result<Option<Client>, Failure> {
    login_if_any(remote)?.as_ref().map(connect).transpose()
}

/// Like [`fleet_if_any`], but never uses `longshore up` unless the user has named it.
pub(crate) fn named_fleet(remote: &Remote) -> Result<Option<Client>, Failure> {
    named(remote)?.as_ref().map(connect).transpose()
}

fn login_if_any(remote: &Remote) -> Result<Option<Login>, Failure> {
    let of_up = || Some(at(History::new(&StateDir::path().ok()?).up_address()?, remote));
    Ok(named(remote)?.or_else(of_up))
}

/// The coordinator that the command line or the environment names, or else that of `longshore login`.
fn named(remote: &Remote) -> Result<Option<Login>, Failure> {
    match given(remote.coordinator.as_deref()) {
        Some(LOCAL) => Ok(None),
        Some(address) => Ok(Some(at(address.to_owned(), remote))),
        None => {
            // LONGSHORE_TOKEN was set for another address, such as that of `longshore up`.
            let is_flag = |token: &&str| std::env::var("LONGSHORE_TOKEN").ok().as_deref() != Some(*token);
            let flag = given(remote.token.as_deref()).filter(is_flag).map(str::to_owned);
            Ok(Login::load()?.map(|saved| Login { token: flag.or(saved.token), ..saved }))
        }
    }
}

/// Finds the token for an address. The saved token goes only to the address with which it was saved.
fn at(coordinator: String, remote: &Remote) -> Login {
    // Whoever names an address needs no readable state directory.
    let saved = || Login::load().ok()?.filter(|saved| saved.is_for(&coordinator))?.token;
    Login { token: given(remote.token.as_deref()).map(str::to_owned).or_else(saved), coordinator }
}

/// An empty variable counts as unset.
fn given(value: Option<&str>) -> Option<&str> {
    value.filter(|value| !value.is_empty())
}

pub(crate) fn connect(Login { coordinator, token }: &Login) -> Result<Client, Failure> {
    let transport = Transport::http(coordinator, token.as_deref());
    Ok(Client::new(transport.map_err(|error| Failure::input(error.to_string()))?))
}

/// Finds the run that the user has [named](pick). Also returns whether the run is on a fleet or on this machine.
pub(crate) async fn find(remote: &Remote, name: &str) -> Result<(Runs, RunId), Failure> {
    let mut runs = Runs::open(remote)?;
    let mut run = name.parse().ok();
    // A saved login must not break the commands that `longshore run` suggests for its own run.
    if matches!(runs, Runs::OnFleet(_))
        && given(remote.coordinator.as_deref()).is_none()
        && let Ok(state) = StateDir::open()
        && let Some(local) = local_run(&state, name).await
    {
        (runs, run) = (Runs::OnThisMachine(state), Some(local));
    }
    let run = match run {
        Some(run) => run,
        None => runs.find_by_name(remote, name).await?,
    };
    if let Runs::OnThisMachine(state) = &runs
        && state.history().owner(run) == Owner::Up
        && let Some(address) = state.history().up_address()
    {
        return Ok((Runs::OnFleet(connect(&at(address, remote))?), run));
    }
    Ok((runs, run))
}

/// The run on this machine that has exactly this id or short id.
async fn local_run(state: &StateDir, name: &str) -> Option<RunId> {
    let (filter, limit) = search_for(name);
    let mut found = listing(state, &filter, limit).await.ok()?.runs.into_iter().map(|summary| summary.run);
    found.find(|run| run.short() == name || run.to_string() == name)
}

/// Like [`find`], but fails unless the run belongs to a running coordinator. Local runs are still searched, so that
/// `last` means the same run as in `longshore show last`.
pub(crate) async fn find_on_fleet(remote: &Remote, name: &str) -> Result<(Client, RunId), Failure> {
    login_for(remote)?;
    match find(remote, name).await? {
        (Runs::OnFleet(client), run) => Ok((client, run)),
        (Runs::OnThisMachine(_), run) => {
            Err(Failure::input(format!("run {} was started by `longshore run`", run.short()))
                .hint("its own terminal shows it, and Ctrl-C cancels it there"))
        }
    }
}

impl Runs {
    /// Uses a fleet's runs if the user has named a coordinator, and otherwise the runs on this machine.
    pub(crate) fn open(remote: &Remote) -> Result<Self, Failure> {
        match named_fleet(remote)? {
            Some(client) => Ok(Self::OnFleet(client)),
            None => StateDir::open().map(Self::OnThisMachine),
        }
    }

    /// Lists runs, newest first.
    pub(crate) async fn list(&self, filter: &RunFilter, limit: u32) -> Result<Vec<RunSummary>, Failure> {
        match self {
            Self::OnFleet(client) => Ok(list_on_fleet(client, filter, limit).await?),
            Self::OnThisMachine(state) => Ok(listing(state, filter, limit).await?.runs),
        }
    }

    /// Finds a run by anything but its whole id. Runs with damaged stores count too, so that `last` never silently
    /// means an older run.
    async fn find_by_name(&self, remote: &Remote, name: &str) -> Result<RunId, Failure> {
        let (filter, limit) = search_for(name);
        let Self::OnThisMachine(state) = self else {
            return pick(name, self.list(&filter, limit).await?.iter());
        };
        let Listing { mut runs, unreadable, .. } = listing(state, &filter, u32::MAX).await?;
        if let Some(address) = state.history().up_address() {
            // Ask `longshore up` which of its runs this token may see, and leave out the runs of other tenants.
            let seen = list_on_fleet(&connect(&at(address, remote))?, &filter, limit).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "the runs of `longshore up` are left out");
                Vec::new()
            });
            let seen: BTreeSet<RunId> = seen.into_iter().map(|summary| summary.run).collect();
            runs.retain(|run| seen.contains(&run.run) || state.history().owner(run.run) == Owner::Run);
        }
        // Take a damaged run's time from its id. The ids that `longshore run` creates begin with a timestamp.
        let damaged = unreadable.into_iter().map(|run| (run.0.as_u64_pair().0 >> 16, Candidate::from(run)));
        let readable = runs.iter().map(|run| (run.submitted_at_ms, Candidate::from(run)));
        let mut all: Vec<_> = readable.chain(damaged).collect();
        // A run that is dated in the future is from before the clock was set back, and so is not the newest.
        let horizon = longshore_protocol::process::wall_ms() + longshore_driver::clock_jumps::SET_BACK_MS_MIN;
        all.sort_unstable_by_key(|(at_ms, candidate)| Reverse((*at_ms <= horizon, *at_ms, candidate.run)));
        pick(name, all.into_iter().map(|(_, candidate)| candidate))
    }

    /// The names to print for workers.
    pub(crate) async fn hosts(&self) -> Hosts {
        if let Self::OnFleet(client) = self { client.hosts().await } else { Hosts::local() }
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
            Self::OnThisMachine(_) | Self::OnFleet(_) => format!("longshore retry {}", run.short()),
        }
    }
}

/// Returns the filter and the limit of a listing that includes every run that `name` may mean.
pub(crate) fn search_for(name: &str) -> (RunFilter, u32) {
    if name == LAST {
        return (RunFilter { sandboxes: Some(false), ..RunFilter::default() }, 1);
    }
    // An id has a hyphen after eight digits, which the user may leave out.
    let search = name.chars().take(8).collect();
    (RunFilter { search: Some(search), ..RunFilter::default() }, SEARCHED_MAX)
}

async fn listing(state: &StateDir, filter: &RunFilter, limit: u32) -> Result<Listing, Failure> {
    state.history().list(filter, limit).await.map_err(|error| unusable(state.root(), &error))
}

/// The filter is applied here again, because the API takes only two labels, and older coordinators know fewer filters.
async fn list_on_fleet(client: &Client, filter: &RunFilter, limit: u32) -> Result<Vec<RunSummary>, ClientError> {
    let mut runs = Vec::new();
    let mut before = None::<RunId>;
    loop {
        // A second page is needed only if the coordinator has not applied the whole filter. Most runs of that page may
        // not match either, so ask for many.
        let page_size = if before.is_none() { limit } else { SEARCHED_MAX };
        let query = [
            ("limit", Some(page_size.to_string())),
            ("before", before.map(|run| run.to_string())),
            ("name", filter.name.clone()),
            ("search", filter.search.clone()),
            ("state", filter.state.map(|state| state.word().to_owned())),
            ("label", filter.labels.first().cloned()),
            ("also", filter.labels.get(1).cloned()),
            ("sandboxes", filter.sandboxes.map(|wanted| wanted.to_string())),
        ];
        let query: Vec<_> = query.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        let page = client.runs(&query).await?;
        let room = limit as usize - runs.len();
        runs.extend(page.runs.into_iter().filter(|run| filter.matches(run)).take(room));
        before = page.next;
        if before.is_none() || runs.len() == limit as usize {
            return Ok(runs);
        }
    }
}

/// Finds a run among these by the beginning or the end of its id, by its commit, or as `last`.
pub(crate) fn pick<'a>(name: &str, newest_first: impl Iterator<Item: Into<Candidate<'a>>>) -> Result<RunId, Failure> {
    let all: Vec<Candidate<'_>> = newest_first.map(Into::into).collect();
    if name == LAST {
        let last = all.first().map(|newest| newest.run);
        return last.ok_or_else(|| Failure::input("there is no run yet").hint("start one with `longshore run FILE`"));
    }
    match &matching(name, &all)[..] {
        [only] => Ok(only.run),
        [] => Err(unknown(name)),
        several => {
            let some: Vec<_> =
                several.iter().take(SUGGESTED_MAX).map(|run| format!("{} ({})", run.run.short(), run.name)).collect();
            Err(Failure::input(format!("{name:?} matches {} runs", several.len()))
                .hint(format!("give the id of one: {}", some.join(", "))))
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
        assert_eq!(pick("last", runs.into_iter()).unwrap(), runs[0]);
        assert_eq!(pick("018f2a3a", runs.into_iter()).unwrap(), runs[2]);
        assert_eq!(pick("018F2A3A4c5d", runs.into_iter()).unwrap(), runs[2]);
        assert_eq!(pick(&runs[1].short(), runs.into_iter()).unwrap(), runs[1]);
        for (name, reason) in [("018f2a3b", "matches 2 runs"), ("9", "no run"), ("", "no run"), ("zz", "no run")] {
            let failure = pick(name, runs.into_iter()).unwrap_err();
            assert!(format!("{failure:?}").contains(reason), "{name}: {failure:?}");
        }
        assert!(format!("{:?}", pick("last", runs.into_iter().take(0)).unwrap_err()).contains("no run yet"));
    }
}
