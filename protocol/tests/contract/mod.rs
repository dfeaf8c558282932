//! The contract tests of [`Broker`]. RabbitMQ, the in-memory broker and the simulator's broker must all pass them.

pub mod consuming;
pub mod publishing;
pub mod queues;

use std::sync::Mutex;
use std::time::Duration;

use longshore_protocol::broker::{Broker, Consumer, Delivery, Outgoing};
use longshore_protocol::topology::{Queue, Topology};
use longshore_protocol::{PoolName, RunId, Shard};

/// The time limit of a test. Only a failing test takes as long.
const TEST_TIMEOUT: Duration = Duration::from_mins(2);

/// Long enough that no heartbeat expires during a test that needs it.
pub const LEASE: Duration = Duration::from_secs(30);

/// A broker that a test can connect to several times.
pub trait TestBroker: Broker + Clone + 'static {
    /// Another connection to the same queues.
    fn another(&self) -> Self;
}

/// The broker of one test, and queue names that no other test uses.
pub struct Fixture<B> {
    pub broker: B,
    pub topology: Topology,
    queues: Mutex<Vec<Queue>>,
}

impl<B: Broker> Fixture<B> {
    pub fn new(broker: B) -> Self {
        let topology = Topology::new(format!("contract-{}", RunId::new()), LEASE);
        Self { broker, topology, queues: Mutex::default() }
    }

    /// Declares a queue, which [`clear`](Self::clear) deletes.
    pub async fn declare(&self, queue: Queue) -> Queue {
        self.queues.lock().unwrap().push(queue.clone());
        self.broker.declare(std::slice::from_ref(&queue)).await.unwrap();
        queue
    }

    pub async fn events(&self) -> Queue {
        self.declare(self.topology.events(Shard(0))).await
    }

    pub async fn jobs(&self) -> Queue {
        self.declare(self.topology.pool_jobs(Shard(0), &PoolName::default())).await
    }

    pub async fn dead_letters(&self) -> Queue {
        self.declare(self.topology.dead_letters()).await
    }

    /// Publishes one message for each body and waits for the confirms.
    pub async fn publish(&self, queue: &Queue, bodies: &[&str]) {
        self.broker.publish(messages(queue, bodies)).await.unwrap();
    }

    /// Waits until `count` messages wait in the queue.
    pub async fn until_waiting(&self, queue: &Queue, count: u32) {
        while self.broker.message_count(queue).await.unwrap() != count {
            tokio::task::yield_now().await;
        }
    }

    /// Deletes the test's queues.
    pub async fn clear(&self) {
        let queues = self.queues.lock().unwrap().split_off(0);
        for queue in queues {
            self.broker.delete(&queue).await.unwrap();
        }
    }
}

/// Runs one test of the contract.
pub async fn run<B: TestBroker, T: AsyncFnOnce(&Fixture<B>)>(broker: B, test: T) {
    let fixture = Fixture::new(broker.another());
    let whole = async {
        test(&fixture).await;
        // The test may have closed its own connection.
        let cleaner = Fixture { broker, topology: fixture.topology.clone(), queues: Mutex::default() };
        *cleaner.queues.lock().unwrap() = fixture.queues.lock().unwrap().split_off(0);
        cleaner.clear().await;
        fixture.broker.close().await;
        cleaner.broker.close().await;
    };
    within(whole).await;
}

/// Fails a test that waits for an event which does not come.
pub async fn within(test: impl Future<Output = ()>) {
    tokio::time::timeout(TEST_TIMEOUT, test).await.expect("the test took too long: an event did not come");
}

pub fn messages(queue: &Queue, bodies: &[&str]) -> Vec<Outgoing> {
    bodies.iter().map(|body| Outgoing::new(queue.address(), body.as_bytes().to_vec())).collect()
}

pub fn text(delivery: &Delivery) -> &str {
    std::str::from_utf8(&delivery.body).unwrap()
}

/// Acks the next delivery and returns its body.
pub async fn take(consumer: &mut Consumer) -> String {
    let delivery = consumer.next().await.unwrap();
    let body = text(&delivery).to_owned();
    delivery.ack().await.unwrap();
    body
}

/// Passes the names of all tests to a macro.
macro_rules! every_test {
    ($make:ident) => {
        $make! {
            publishing:
                p2_a_confirmed_message_is_in_its_queue,
                p2_a_returned_message_fails_its_batch,
                p2_a_message_to_a_missing_exchange_is_returned,
                p2_concurrent_batches_get_their_own_returns,
                p9_a_batch_keeps_its_order,
                p1_bytes_and_headers_arrive_unchanged,
                an_empty_batch_is_published;
            consuming:
                p4_prefetch_limits_unacked_messages,
                p4_cancel_returns_deliveries_that_were_not_taken,
                p4_a_delivery_can_be_acked_after_its_consumer_is_gone,
                acking_several_messages_acks_no_others,
                a_returned_message_is_marked_as_redelivered,
                unacked_messages_return_when_the_connection_closes,
                a_dropped_delivery_returns_when_its_consumer_ends,
                two_consumers_take_turns,
                next_may_be_dropped_while_it_waits,
                p4_an_abandoned_consume_request_holds_no_message,
                every_call_fails_after_close;
            queues:
                p1_garbage_is_dead_lettered_and_the_consumer_continues,
                p1_garbage_of_any_size_is_dead_lettered,
                p1_garbage_is_dead_lettered_after_that_queue_was_deleted,
                a_job_that_was_returned_too_often_is_dead_lettered,
                results_can_be_returned_without_limit,
                p7_heartbeats_expire_and_are_not_dead_lettered,
                p6_waiting_excludes_delivered_messages,
                queues_can_be_declared_repeatedly_and_concurrently,
                a_queue_with_other_settings_is_refused_with_a_hint,
                a_deleted_queue_accepts_no_messages,
                a_consumer_recreates_a_queue_that_another_process_deleted;
        }
    };
}
pub(crate) use every_test;
