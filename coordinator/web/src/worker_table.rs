//! Filters and sorts the workers, and cuts out one page of their table.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use longshore_core::view::{WorkerState, WorkerView};
use longshore_protocol::PoolName;
use serde::{Deserialize, Serialize};

use crate::table::{LINES, filled};

/// The query of the table. A form sends unset fields as empty strings.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Filter {
    /// A part of a host's name or of a worker's id, in any case.
    search: String,
    pool: String,
    /// The word of a [`WorkerState`].
    state: String,
    version: String,
    order: Order,
    descending: bool,
    /// The page's number, from 1.
    page: usize,
}

/// The column by which the table is sorted.
#[derive(Clone, Copy, Default, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Order {
    #[default]
    State,
    Host,
    Pool,
    Slots,
    Sandboxes,
    Disk,
    Snapshots,
    Version,
}

/// One page of the table, with the choices that its filters offer.
#[derive(Serialize)]
pub(crate) struct WorkerTable {
    #[serde(skip)]
    pub(crate) workers: Vec<WorkerView>,
    /// How many workers pass all filters.
    matching: usize,
    /// The slots of the live workers that pass all filters, and how many of those slots are in use.
    slots: u64,
    slots_used: u64,
    /// How many workers of each state pass the other filters.
    states: Vec<(WorkerState, usize)>,
    pools: BTreeSet<PoolName>,
    versions: BTreeSet<String>,
    page: usize,
    pages: usize,
}

impl WorkerTable {
    pub(crate) fn of(all: &[WorkerView], filter: &Filter) -> Self {
        let mut matching: Vec<&WorkerView> = all.iter().filter(|worker| filter.passes(worker)).collect();
        let mut states = BTreeMap::new();
        for worker in &matching {
            *states.entry(worker.state()).or_default() += 1;
        }
        if let Some(word) = filled(&filter.state) {
            matching.retain(|worker| <&str>::from(worker.state()) == word);
        }
        matching.sort_by(|one, other| filter.compare(one, other));
        let alive = || matching.iter().filter(|worker| worker.is_present());
        let versions: BTreeSet<&str> = all.iter().map(|worker| worker.version.as_str()).collect();
        let lines = LINES as usize;
        let pages = matching.len().div_ceil(lines).max(1);
        // The last page can disappear while somebody watches it.
        let page = filter.page.clamp(1, pages);
        Self {
            workers: matching.iter().skip((page - 1) * lines).take(lines).map(|worker| (*worker).clone()).collect(),
            matching: matching.len(),
            slots: alive().map(|worker| u64::from(worker.slots)).sum(),
            slots_used: alive().map(|worker| u64::from(worker.running.unwrap_or(0))).sum(),
            states: states.into_iter().collect(),
            pools: all.iter().map(|worker| worker.pool.clone()).collect(),
            versions: versions.into_iter().map(str::to_owned).collect(),
            page,
            pages,
        }
    }
}

impl Filter {
    /// Whether a worker passes all filters but that of the state.
    fn passes(&self, worker: &WorkerView) -> bool {
        let is_found = |search: &str| {
            let names = [worker.host.as_str(), worker.worker.as_str()];
            let mut parts = names.into_iter().flat_map(|name| name.as_bytes().windows(search.len()));
            parts.any(|part| part.eq_ignore_ascii_case(search.as_bytes()))
        };
        filled(&self.pool).is_none_or(|pool| worker.pool.as_str() == pool)
            && filled(&self.version).is_none_or(|version| worker.version == version)
            && filled(self.search.trim()).is_none_or(is_found)
    }

    /// Workers that are equal in the chosen column are sorted by their hosts' names, in either direction of the column.
    fn compare(&self, one: &WorkerView, other: &WorkerView) -> Ordering {
        let by_host = || naturally(&one.host, &other.host);
        let by_column = match self.order {
            Order::State => one.state().cmp(&other.state()),
            Order::Host => by_host(),
            Order::Pool => one.pool.cmp(&other.pool),
            Order::Slots => one.running.cmp(&other.running),
            Order::Sandboxes => one.sandboxes.cmp(&other.sandboxes),
            // A worker that cannot measure its disk must not be taken for the fullest.
            Order::Disk => one.disk_free_bytes.unwrap_or(u64::MAX).cmp(&other.disk_free_bytes.unwrap_or(u64::MAX)),
            Order::Snapshots => one.snapshots.cmp(&other.snapshots),
            Order::Version => naturally(&one.version, &other.version),
        };
        if self.descending { by_column.reverse() } else { by_column }.then_with(by_host)
    }
}

/// Compares the numbers in two names by their values, so that `build-9` comes before `build-10`.
fn naturally(one: &str, other: &str) -> Ordering {
    fn parts(name: &str) -> impl Iterator<Item = (usize, &[u8])> {
        let parts = name.as_bytes().chunk_by(|byte, next| byte.is_ascii_digit() && next.is_ascii_digit());
        parts.map(|part| (if part[0].is_ascii_digit() { part.len() } else { 0 }, part))
    }
    parts(one).cmp(parts(other))
}
