//! The commands that a worker gets from its coordinators.

use std::time::Duration;

use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_protocol::broker::{Broker as _, Consumer, Outgoing};
use longshore_protocol::control::{Control, ControlMessage};
use longshore_protocol::event::AttemptId;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::topology::{Queue, Topology};
use longshore_protocol::{Attempt, Epoch, Incarnation, WorkerId, wire};
use longshore_tests::Run;
use longshore_tests::wait::within_patience;

/// A queue that gets a copy of every command to a worker.
pub(crate) struct Commands {
    consumer: Consumer,
    /// The epoch of each command so far.
    epochs: Vec<Epoch>,
    incarnation: Option<Incarnation>,
}

impl Commands {
    pub(crate) async fn tap(broker: &AmqpBroker, topology: &Topology, worker: &WorkerId) -> Self {
        let queue = topology.control(worker);
        let copy = Queue { name: format!("{}.tapped", queue.name), ..queue };
        let consumer = broker.consume(&copy, 64).await.expect("the queue can be made");
        Self { consumer, epochs: Vec::new(), incarnation: None }
    }

    async fn receive(&mut self) {
        let delivery = self.consumer.next().await.expect("the broker is there");
        for message in wire::decode_all::<ControlMessage>(&delivery.body).expect("a coordinator can be read") {
            self.epochs.push(message.epoch);
            self.incarnation = Some(message.incarnation);
        }
        delivery.ack().await.expect("the broker is there");
    }

    /// Waits for a command of a later epoch.
    pub(crate) async fn until_later_than(&mut self, epoch: Epoch) {
        let later = async {
            while self.epochs.iter().all(|other| *other <= epoch) {
                self.receive().await;
            }
        };
        within_patience(later).await.expect("the new leader commands something");
    }

    /// How many commands of an epoch there were so far.
    pub(crate) async fn count(&mut self, epoch: Epoch) -> u64 {
        // A command that was confirmed to its publisher is in this queue too, so it arrives at once.
        while tokio::time::timeout(Duration::from_millis(300), self.receive()).await.is_ok() {}
        self.epochs.iter().filter(|other| **other == epoch).count() as u64
    }

    /// Sends the worker a forged command with this epoch, which tells it to cancel the running step `long`.
    pub(crate) async fn forge(
        &self,
        broker: &AmqpBroker,
        topology: &Topology,
        worker: &WorkerId,
        epoch: Epoch,
        run: &Run<'_>,
    ) {
        let incarnation = self.incarnation.expect("the worker got a command before");
        let claim = AttemptId { run: run.id, execution: run.step("long").await.execution, attempt: Attempt(1) };
        let control = Control::Cancel { claim, by: CancelledBy::User, at_once: false };
        let message = ControlMessage { epoch, worker: worker.clone(), incarnation, control };
        let forged = Outgoing::new(topology.control(worker).address(), wire::encode(&message));
        broker.publish(vec![forged]).await.expect("the broker is there");
    }
}
