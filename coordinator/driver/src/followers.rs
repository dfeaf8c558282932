//! Knows which logs somebody follows. Workers send the output of those logs at once, and gather all other output (P15).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use longshore_protocol::event::AttemptId;
use longshore_protocol::process::watch;
use longshore_protocol::{ExecutionId, RunId};
use longshore_storage::store::log_rows::Selection;
use parking_lot::Mutex;

/// The logs of one execution, or those of a whole run without its data rows.
type Logs = (RunId, Option<ExecutionId>);

/// The readers that wait for new lines.
#[derive(Clone, Debug, Default)]
pub struct Followers {
    state: Arc<Mutex<State>>,
    began: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct State {
    counts: BTreeMap<Logs, usize>,
    /// The logs that have got their first follower, and of which the writer has not heard yet.
    new: BTreeSet<Logs>,
}

/// Counts as a follower of some logs until it is dropped.
#[derive(Debug)]
pub struct Follower {
    state: Arc<Mutex<State>>,
    logs: Logs,
}

impl Followers {
    /// Begins to follow the selected logs.
    pub fn add(&self, of: &Selection) -> Follower {
        let logs = (of.run, of.execution);
        let mut state = self.state.lock();
        let count = state.counts.entry(logs).or_default();
        *count += 1;
        if *count == 1 {
            state.new.insert(logs);
            self.began.send_replace(());
        }
        Follower { state: Arc::clone(&self.state), logs }
    }

    /// Whether somebody follows an attempt's log.
    pub(crate) fn follow(&self, claim: &AttemptId, is_of_data_row: bool) -> bool {
        let counts = &self.state.lock().counts;
        counts.contains_key(&(claim.run, Some(claim.execution)))
            || (!is_of_data_row && counts.contains_key(&(claim.run, None)))
    }

    /// Waits until logs have got their first follower, and returns the runs of these logs. Cancel safe.
    pub(crate) async fn newly_followed(&self) -> BTreeSet<RunId> {
        let mut began = self.began.subscribe();
        loop {
            let new = std::mem::take(&mut self.state.lock().new);
            if !new.is_empty() {
                return new.into_iter().map(|(run, _)| run).collect();
            }
            // Waiting cannot fail, because `self` holds the channel's sender.
            let _ = began.changed().await;
        }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        let count = state.counts.entry(self.logs).or_default();
        *count -= 1;
        if *count == 0 {
            state.counts.remove(&self.logs);
            state.new.remove(&self.logs);
        }
    }
}
