//! Compares the queue view, which the core updates step by step, with what each single step says that it waits for.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::Millis;
use longshore_core::view::{WaitReason, WaitsFor};
use longshore_core::{Core, Decision};
use longshore_protocol::RunId;

/// The steps that decisions have named.
#[derive(Default)]
pub(super) struct KnownSteps(BTreeSet<(RunId, usize)>);

impl KnownSteps {
    pub(super) fn note(&mut self, decision: &Decision) {
        self.0.extend(&decision.touched);
    }

    /// Panics unless the queue counts exactly the steps that wait for something other than steps.
    pub(super) fn check_queue(&self, core: &Core, now: Millis) {
        let mut expected = BTreeMap::new();
        for (run, index) in self.with_rebuilds(core) {
            let has_rows = core.step_view(run, index).is_some_and(|view| view.rows.is_some());
            let kind = match core.waits_for(run, index) {
                None | Some(WaitsFor::Steps(_)) => continue,
                Some(WaitsFor::Run(_)) => Some(WaitReason::OlderRun),
                Some(WaitsFor::Backoff { until_ms }) if now < until_ms => None,
                Some(_) if has_rows => continue,
                Some(WaitsFor::Approval) => Some(WaitReason::Approval),
                Some(WaitsFor::Group { .. }) => Some(WaitReason::ConcurrencyGroup),
                Some(WaitsFor::Transfer) => Some(WaitReason::Transfer),
                Some(_) => None,
            };
            *expected.entry(kind).or_insert(0) += 1;
        }
        let queue = core.queue(now);
        let mut shown = BTreeMap::new();
        for steps in queue.pools.iter().flat_map(|pool| &pool.tenants).flat_map(|tenant| &tenant.waiting) {
            let kind = match steps.reason {
                WaitReason::Rows => continue,
                WaitReason::OlderRun | WaitReason::Approval | WaitReason::ConcurrencyGroup | WaitReason::Transfer => {
                    Some(steps.reason)
                }
                _ => None,
            };
            *shown.entry(kind).or_insert(0) += steps.count;
        }
        assert_eq!(shown, expected, "{queue:?}");
    }

    /// No decision names a rebuild. A run's rebuilds are numbered together with its other steps, from 0.
    fn with_rebuilds(&self, core: &Core) -> BTreeSet<(RunId, usize)> {
        let runs: BTreeSet<RunId> = self.0.iter().map(|(run, _)| *run).collect();
        let listed = runs.into_iter().filter_map(|run| core.run_view(run)).flat_map(|view| {
            let count: usize = view.steps.iter().map(|step| 1 + step.rebuilds.len()).sum();
            (0..count).map(move |index| (view.summary.run, index))
        });
        listed.chain(self.0.iter().copied()).collect()
    }
}
