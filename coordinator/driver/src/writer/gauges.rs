//! Updates the gauges and the list of workers that the API shows. This happens at each tick of the lease clock, and
//! when a worker joins or is lost. If no ticks arrive, it happens once a second.

use std::collections::BTreeSet;

use longshore_protocol::WorkerId;

use super::Writer;
use crate::metrics::steps_ready;

impl Writer {
    /// Builds the views of all workers again, and sets the gauges.
    pub(super) fn update_gauges(&mut self) {
        self.shared.workers.send_replace(self.core.workers());
        self.set_gauges();
    }

    /// Like [`update_gauges`](Self::update_gauges), but builds only the views of these workers. When a whole fleet
    /// joins, each batch has a few of its workers, and building all views for each batch would take quadratic time.
    pub(super) fn update_workers(&mut self, changed: &BTreeSet<WorkerId>) {
        self.shared.workers.send_modify(|views| {
            for view in changed.iter().filter_map(|worker| self.core.worker(worker)) {
                match views.binary_search_by(|known| known.worker.cmp(&view.worker)) {
                    Ok(at) => views[at] = view,
                    Err(at) => views.insert(at, view),
                }
            }
        });
        self.set_gauges();
    }

    fn set_gauges(&mut self) {
        let workers = self.shared.workers.borrow();
        let alive: Vec<_> = workers.iter().filter(|worker| worker.is_present()).collect();
        let left = workers.iter().filter(|worker| worker.left).count();
        let free: u32 = alive.iter().map(|worker| worker.slots_free).sum();
        let slots: u32 = alive.iter().map(|worker| worker.slots).sum();
        metrics::gauge!("longshore_workers", "state" => "alive").set(alive.len() as f64);
        metrics::gauge!("longshore_workers", "state" => "left").set(left as f64);
        metrics::gauge!("longshore_workers", "state" => "lost").set((workers.len() - alive.len() - left) as f64);
        metrics::gauge!("longshore_slots", "state" => "free").set(f64::from(free));
        metrics::gauge!("longshore_slots", "state" => "busy").set(f64::from(slots.saturating_sub(free)));
        for (pool, steps) in self.core.ready_by_pool() {
            steps_ready(pool.as_ref(), steps);
        }
        self.pool_gauges.update(&workers, &self.core.oldest_by_pool(), self.now);
        metrics::gauge!("longshore_outbox_rows").set(self.outbox.unconfirmed.len() as f64);
        for (phase, steps) in self.open_steps.by_phase() {
            metrics::gauge!("longshore_steps_open", "phase" => phase).set(f64::from(steps));
        }
        metrics::gauge!("longshore_runs_open").set(f64::from(self.open_steps.runs()));
    }
}
