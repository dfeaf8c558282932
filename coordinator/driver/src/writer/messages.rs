//! Decodes workers' messages and the ticks that measure their leases, and passes them to the core.

use longshore_core::journal::Input;
use longshore_protocol::Epoch;
use longshore_protocol::broker::{Delivery, dead_letter};
use longshore_protocol::event::EventMessage;
use longshore_protocol::heartbeat::HeartbeatMessage;
use longshore_protocol::output::OutputMessage;
use longshore_protocol::wire::{self, Unreadable};

use super::Writer;
use super::changes::Changes;
use crate::deliveries::InboundQueue;
use crate::lease_clock::Arrival;

/// The lengths of the job queues are checked once in this many ticks. A worker has ten times as long to claim a job.
const QUEUE_POLL_TICKS: u64 = 3;

impl Writer {
    pub(super) fn delivery(&mut self, source: InboundQueue, delivery: Delivery, changes: &mut Changes) {
        match source {
            InboundQueue::Events => self.read(wire::decode_all, delivery, changes, Self::events),
            InboundQueue::Heartbeats => self.read(wire::decode, delivery, changes, Self::heartbeat),
            InboundQueue::Output => self.read(wire::decode_all, delivery, changes, Self::outputs),
        }
    }

    /// Decodes a message and handles it. An unreadable message goes to the dead-letter queue (P1).
    fn read<M>(
        &mut self,
        decode: impl FnOnce(&[u8]) -> Result<M, Unreadable>,
        mut delivery: Delivery,
        changes: &mut Changes,
        handle: impl FnOnce(&mut Self, M, &mut Changes),
    ) {
        match decode(&delivery.body) {
            Ok(message) => {
                // Free the body, because the delivery is only kept to be acknowledged. A batch holds megabytes of
                // output, of which there are already three copies in memory.
                delivery.body = Vec::new();
                handle(self, message, changes);
                changes.acks.push(delivery);
            }
            Err(reason) => self.dead_letter(delivery, reason),
        }
    }

    /// Moves an unreadable message to the dead-letter queue. A background task does so, because the broker might be
    /// unreachable and consumers must not wait (P1). The prefetch limit bounds the number of these tasks, because each
    /// message stays unacknowledged until it is moved.
    fn dead_letter(&self, delivery: Delivery, reason: Unreadable) {
        let broker = self.shared.broker.clone();
        let topology = self.shared.topology.clone();
        self.tasks.spawn(async move {
            if let Err(error) = dead_letter(&*broker, &topology, delivery, &reason).await {
                tracing::warn!(%error, "cannot dead-letter an unreadable message; the broker delivers it again");
            }
        });
    }

    fn events(&mut self, messages: Vec<EventMessage>, changes: &mut Changes) {
        for message in messages {
            self.apply_with_workers(Input::Event(message), changes);
        }
    }

    fn outputs(&mut self, messages: Vec<OutputMessage>, changes: &mut Changes) {
        for message in messages {
            self.output(message, changes);
        }
    }

    fn heartbeat(&mut self, message: HeartbeatMessage, changes: &mut Changes) {
        match message {
            HeartbeatMessage::Heartbeat(heartbeat) => self.apply_with_workers(Input::Heartbeat(heartbeat), changes),
            HeartbeatMessage::Tick { epoch, number } => self.tick(epoch, number, changes),
        }
    }

    /// Handles a tick of the lease clock that came back through the broker. At most one tick is in flight, and each
    /// number counts once. Ticks from an earlier epoch are ignored (P8).
    fn tick(&mut self, epoch: Epoch, number: u64, changes: &mut Changes) {
        if epoch != self.epoch {
            return;
        }
        let Some(arrival) = self.ticks.returned(number, self.shared.lease) else { return };
        self.tasks.tick_returned.send_replace(number);
        // Tell the core which workers have unpublished jobs. P6: a worker cannot claim a job that is still in the
        // outbox, and a killed broker may need half a minute to accept it. If the core gave up the attempt meanwhile,
        // two attempts would run at once, both in the container of the parent step.
        self.apply(&Input::Unpublished { workers: self.outbox.jobs.workers_with_unconfirmed() }, changes);
        match arrival {
            Arrival::InTime => self.apply(&Input::Tick { epoch }, changes),
            Arrival::Late(took) => {
                tracing::warn!(
                    seconds = took.as_secs(),
                    "heartbeats arrive late; no lease ends until they are on time"
                );
            }
            Arrival::SlowStart => {}
        }
        changes.workers_changed = true;
        if number.is_multiple_of(QUEUE_POLL_TICKS) {
            self.look_at_job_queues();
        }
    }

    /// Requests the lengths of the queues that hold unclaimed jobs (P6).
    fn look_at_job_queues(&self) {
        let queues = self.core.queues_to_watch().into_iter();
        let length_requests = queues.filter_map(|queue| self.outbox.jobs.look(queue)).collect();
        // Drop this request for the queues' lengths if an earlier one is still running. The next request comes some
        // ticks later.
        drop(self.tasks.length_requests.try_send(length_requests));
    }
}
