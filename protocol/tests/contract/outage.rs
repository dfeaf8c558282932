//! Failures of a network: outages, refused connections, and a broker that does not answer.

use std::process::Command;
use std::time::Duration;

use futures_util::FutureExt;
use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_protocol::broker::{Broker, BrokerError, PublishError};
use longshore_protocol::topology::Queue;

use crate::contract::{Fixture, messages, take, text, within};
use crate::proxy::{ExecMode, Proxy};
use crate::{amqp_broker, amqp_uri};

/// Host and port of the test broker.
pub fn target() -> String {
    let uri = amqp_uri();
    let host = uri.rsplit('@').next().unwrap();
    host.trim_start_matches("amqp://").split('/').next().unwrap().to_owned()
}

/// The URI of the test broker through a proxy.
fn through(proxy: &Proxy) -> String {
    amqp_uri().replace(&target(), &format!("127.0.0.1:{}", proxy.port()))
}

/// Two connections to the same broker: `far` through a proxy, `near` directly, to check the queues.
struct Outage {
    proxy: Proxy,
    far: AmqpBroker,
    near: Fixture<AmqpBroker>,
}

impl Outage {
    async fn new(way: ExecMode) -> Self {
        let proxy = Proxy::start(target(), way).await;
        let far = AmqpBroker::new(&through(&proxy), "contract behind a proxy").unwrap();
        Self { proxy, far, near: Fixture::new(amqp_broker()) }
    }

    async fn end(self) {
        // Close this connection first, because its consumers would declare the deleted queues again.
        self.far.close().await;
        self.near.clear().await;
        self.near.broker.close().await;
    }

    async fn publish_until_confirmed(&self, queue: &Queue, body: &str) {
        while let Err(error) = self.far.publish(messages(queue, &[body])).await {
            assert!(matches!(error, PublishError::Broker(BrokerError::Lost { .. })), "{error}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_waits_for_a_broker_that_starts_late() {
    within(async {
        let outage = Outage::new(ExecMode::Cut).await;
        outage.proxy.until_tried(2).await;
        assert!(!outage.far.connected());
        let events = outage.near.topology.events(longshore_protocol::Shard(0));
        let far = outage.far.clone();
        let queue = events.clone();
        let early = tokio::spawn(async move {
            far.declare(std::slice::from_ref(&queue)).await.unwrap();
            far.publish(messages(&queue, &["early"])).await.unwrap();
            far.consume(&queue, 1).await.unwrap().next().await.unwrap().ack().await.unwrap();
        });
        outage.proxy.until_tried(outage.proxy.tried() + 1).await;
        outage.proxy.set(ExecMode::Open);
        early.await.unwrap();
        assert!(outage.far.connected());
        outage.near.declare(events).await; // So that it is deleted at the end.
        outage.end().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn p8_a_consumer_continues_after_an_outage() {
    within(async {
        let outage = Outage::new(ExecMode::Open).await;
        let events = outage.near.events().await;
        let mut consumer = outage.far.consume(&events, 2).await.unwrap();
        outage.near.publish(&events, &["1", "2", "3"]).await;
        let held = consumer.next().await.unwrap();
        outage.near.until_waiting(&events, 1).await;

        let tried = outage.proxy.tried();
        outage.proxy.set(ExecMode::Cut);
        // Once all messages are back in the queue, the broker has noticed the lost connection. It delivers nothing
        // until the proxy reopens.
        outage.near.until_waiting(&events, 3).await;
        outage.proxy.until_tried(tried + 1).await;
        outage.near.publish(&events, &["4"]).await;
        outage.proxy.set(ExecMode::Open);

        // The client may notice the cut late. Then it still has "2" from the old connection.
        let mut first = consumer.next().await.unwrap();
        if !first.redelivered {
            first = consumer.next().await.unwrap();
        }
        assert!(matches!(held.ack().await, Err(BrokerError::Lost { .. })));
        assert_eq!((text(&first), first.redelivered), ("1", true));
        first.ack().await.unwrap();
        for (body, redelivered) in [("2", true), ("3", false), ("4", false)] {
            let delivery = consumer.next().await.unwrap();
            assert_eq!((text(&delivery), delivery.redelivered), (body, redelivered));
            delivery.ack().await.unwrap();
        }
        outage.end().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn p2_a_batch_interrupted_by_an_outage_can_be_published_again() {
    within(async {
        let outage = Outage::new(ExecMode::Open).await;
        let events = outage.near.events().await;
        outage.publish_until_confirmed(&events, "before").await;
        // Freezes the proxy first, so that the batch is certainly unconfirmed when the connection is cut.
        outage.proxy.set(ExecMode::Frozen);
        let far = outage.far.clone();
        let mut doubtful = Box::pin(far.publish(messages(&events, &["doubtful"])));
        assert!(doubtful.as_mut().now_or_never().is_none());
        outage.proxy.set(ExecMode::Cut);
        let answer = doubtful.await;
        assert!(matches!(answer, Err(PublishError::Broker(BrokerError::Lost { .. }))), "{answer:?}");
        // A publish during the outage waits for its end.
        let far = outage.far.clone();
        let batch = messages(&events, &["during"]);
        let during = tokio::spawn(async move { far.publish(batch).await });
        outage.proxy.until_tried(outage.proxy.tried() + 1).await;
        outage.proxy.set(ExecMode::Open);
        during.await.unwrap().unwrap();
        outage.publish_until_confirmed(&events, "after").await;

        let mut consumer = outage.near.broker.consume(&events, 10).await.unwrap();
        let mut seen = vec![take(&mut consumer).await];
        while seen.last().unwrap() != "after" {
            seen.push(take(&mut consumer).await);
        }
        seen.retain(|body| body != "doubtful");
        assert_eq!(seen, ["before", "during", "after"]);
        outage.end().await;
    })
    .await;
}

/// No socket is closed, so only the missed heartbeats (3 s) reveal the loss (P21). This test takes some seconds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn p21_a_silent_connection_is_replaced() {
    within(async {
        let outage = Outage::new(ExecMode::Open).await;
        let events = outage.near.events().await;
        let mut consumer = outage.far.consume(&events, 1).await.unwrap();
        outage.near.publish(&events, &["1"]).await;
        let held = consumer.next().await.unwrap();
        let tried = outage.proxy.tried();
        outage.proxy.set(ExecMode::Frozen);
        // The broker closes the connection and requeues the unacked message.
        outage.near.until_waiting(&events, 1).await;
        // The client also notices the lost connection, and reconnects.
        outage.proxy.until_tried(tried + 1).await;
        outage.proxy.set(ExecMode::Open);
        let again = consumer.next().await.unwrap();
        assert_eq!((text(&again), again.redelivered), ("1", true));
        assert!(held.ack().await.is_err());
        again.ack().await.unwrap();
        outage.end().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: an edge case of a real RabbitMQ"]
async fn a_connection_that_the_server_closes_is_reopened() {
    within(async {
        let name = format!("contract-{}", longshore_protocol::RunId::new());
        let fixture = Fixture::new(AmqpBroker::new(&amqp_uri(), &name).unwrap());
        let events = fixture.events().await;
        let mut consumer = fixture.broker.consume(&events, 1).await.unwrap();
        fixture.publish(&events, &["1"]).await;
        let held = consumer.next().await.unwrap();
        assert_eq!(
            tokio::task::spawn_blocking(move || close_connections(&name)).await.unwrap(),
            2,
            "P2: two connections"
        );
        let again = consumer.next().await.unwrap();
        assert!(again.redelivered);
        assert!(matches!(held.ack().await, Err(BrokerError::Lost { .. })));
        again.ack().await.unwrap();
        while let Err(error) = fixture.broker.publish(messages(&events, &["2"])).await {
            assert!(matches!(error, PublishError::Broker(BrokerError::Lost { .. })), "{error}");
        }
        assert_eq!(take(&mut consumer).await, "2");
        fixture.clear().await;
        fixture.broker.close().await;
    })
    .await;
}

/// See `docs/internals/decisions/rabbitmq.md`. This test takes as long as the client waits for a leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: an edge case of a real RabbitMQ"]
async fn p9_a_queue_without_a_leader_is_recreated_and_others_stay_usable() {
    within(async {
        let fixture = Fixture::new(amqp_broker());
        let events = fixture.events().await;
        let letters = fixture.topology.dead_letters();
        fixture.declare(letters.clone()).await;
        let mut beside = fixture.broker.consume(&letters, 1).await.unwrap();
        // Suspend the queue's only member, so that it behaves like a member that waits for a leader for ever.
        member(&events, "suspend").await;

        let mut consumer = fixture.broker.consume(&events, 1).await.unwrap();
        while fixture.broker.publish(messages(&events, &["anew"])).await.is_err() {}
        assert_eq!(take(&mut consumer).await, "anew");
        while fixture.broker.publish(messages(&letters, &["beside"])).await.is_err() {}
        assert_eq!(take(&mut beside).await, "beside");
        fixture.clear().await;
        fixture.broker.close().await;
    })
    .await;
}

/// The queue answers after the request was abandoned. No consumer may remain that holds a job.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: an edge case of a real RabbitMQ"]
async fn p4_an_abandoned_consumer_of_a_slow_queue_takes_no_message() {
    within(async {
        let fixture = Fixture::new(amqp_broker());
        let other = amqp_broker();
        let events = fixture.events().await;
        member(&events, "suspend").await;
        let asked = tokio::time::timeout(Duration::from_secs(1), fixture.broker.consume(&events, 1)).await;
        assert!(asked.is_err(), "the queue does not answer");
        // Sleep for longer than the client waits before it closes the channel. The test cannot observe the closing
        // until the queue responds.
        tokio::time::sleep(Duration::from_secs(3)).await;
        member(&events, "resume").await;
        let mut consumer = other.consume(&events, 10).await.unwrap();
        fixture.publish(&events, &["1", "2", "3"]).await;
        let mut taken = Vec::new();
        while taken.len() < 3 {
            taken.push(take(&mut consumer).await);
        }
        taken.sort();
        assert_eq!(taken, ["1", "2", "3"]);
        consumer.cancel().await;
        fixture.clear().await;
        fixture.broker.close().await;
        other.close().await;
    })
    .await;
}

/// Suspends or resumes the only member of a quorum queue.
pub async fn member(queue: &Queue, what: &str) {
    let call = format!("sys:{what}(whereis(binary_to_atom(<<\"%2F_{}\">>))).", queue.name);
    tokio::task::spawn_blocking(move || rabbitmqctl(&["eval", &call])).await.unwrap();
}

/// Runs `rabbitmqctl`, as an operator would.
pub fn rabbitmqctl(arguments: &[&str]) -> String {
    let control = crate::services::env("LONGSHORE_TEST_RABBITMQCTL");
    let output = Command::new(control).args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Lets the server close all connections with this name. Returns how many there were.
fn close_connections(name: &str) -> usize {
    let run = rabbitmqctl;
    let list = run(&["-q", "list_connections", "pid", "client_properties"]);
    let ours: Vec<&str> =
        list.lines().filter(|line| line.contains(name)).filter_map(|line| line.split('\t').next()).collect();
    for pid in &ours {
        run(&["-q", "close_connection", pid, "by a test"]);
    }
    ours.len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn probe_returns_the_server_or_the_error() {
    within(async {
        let info = AmqpBroker::probe(&amqp_uri()).await.unwrap();
        assert_eq!(info.product, "RabbitMQ");
        assert!(info.version.split('.').count() >= 3, "{info:?}");

        let cut = Proxy::start(target(), ExecMode::Cut).await;
        assert!(matches!(AmqpBroker::probe(&through(&cut)).await, Err(BrokerError::Lost { .. })));
        assert!(matches!(AmqpBroker::probe("http://localhost").await, Err(BrokerError::Refused { .. })));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_credentials_are_reported_but_not_shown() {
    within(async {
        for wrong in [format!("amqp://nobody:wrong-secret@{}", target()), format!("{}/no-such-vhost", amqp_uri())] {
            let broker = AmqpBroker::new(&wrong, "contract refused").unwrap();
            let error = AmqpBroker::probe(&wrong).await.unwrap_err();
            assert!(matches!(error, BrokerError::Refused { .. }), "{error}");
            assert!(error.to_string().contains("check user, password and vhost"), "{error}");
            assert!(!error.to_string().contains("wrong-secret"), "{error}");
            assert!(!broker.connected());
            assert!(!format!("{broker:?}").contains("secret"));
            broker.close().await;
        }
    })
    .await;
}
