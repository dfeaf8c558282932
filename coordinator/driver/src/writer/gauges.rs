//! Updates the gauges and the list of workers that the API shows. This happens at each tick of the lease clock, and
//! when a worker joins or is lost. If no ticks arrive, it happens once a second.

use super::Writer;
use crate::metrics::steps_ready;

impl Writer {
    pub(super) fn update_gauges(&mut self) {
        let workers = self.core.workers();
        let alive: Vec<_> = workers.iter().filter(|worker| worker.alive).collect();
        let free: u32 = alive.iter().map(|worker| worker.slots_free).sum();
        let slots: u32 = alive.iter().map(|worker| worker.slots).sum();
        metrics::gauge!("longshore_workers", "state" => "alive").set(alive.len() as f64);
        metrics::gauge!("longshore_workers", "state" => "lost").set((workers.len() - alive.len()) as f64);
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
        self.shared.workers.send_replace(workers);
    }
}
