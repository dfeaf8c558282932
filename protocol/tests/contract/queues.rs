//! The kinds of queues: dead letters, limits, expiry, declaration.

use std::time::Duration;

use longshore_protocol::broker::{BrokerError, PublishError, QUEUE_HEADER, REASON_HEADER, dead_letter};
use longshore_protocol::heartbeat::HeartbeatMessage;
use longshore_protocol::ids::Epoch;
use longshore_protocol::topology::{QueueKind, Topology};
use longshore_protocol::{Shard, wire};

use super::{Fixture, TestBroker, messages, take, text};

pub async fn p1_garbage_is_dead_lettered_and_the_consumer_continues<B: TestBroker>(fixture: &Fixture<B>) {
    let heartbeats = fixture.declare(fixture.topology.heartbeats(Shard(0))).await;
    let letters = fixture.dead_letters().await;
    let good = HeartbeatMessage::Tick { epoch: Epoch(1), number: 1 };
    let good = String::from_utf8(wire::encode(&good)).unwrap();
    fixture.publish(&heartbeats, &["\u{1}garbage", r#"{"v":99}"#, &good]).await;

    let mut consumer = fixture.broker.consume(&heartbeats, 1).await.unwrap();
    for _ in 0..2 {
        let delivery = consumer.next().await.unwrap();
        let reason = wire::decode::<HeartbeatMessage>(&delivery.body).unwrap_err();
        dead_letter(&fixture.broker, &fixture.topology, delivery, &reason).await.unwrap();
    }
    let delivery = consumer.next().await.unwrap();
    wire::decode::<HeartbeatMessage>(&delivery.body).unwrap();
    delivery.ack().await.unwrap();

    let mut consumer = fixture.broker.consume(&letters, 10).await.unwrap();
    for (body, reason) in [("\u{1}garbage", "not a message"), (r#"{"v":99}"#, "version 99")] {
        let letter = consumer.next().await.unwrap();
        assert_eq!(text(&letter), body);
        assert!(letter.headers[REASON_HEADER].contains(reason), "{:?}", letter.headers);
        assert_eq!(letter.headers[QUEUE_HEADER], heartbeats.name);
        letter.ack().await.unwrap();
    }
}

/// The rejection reason quotes the message, and a large message would not fit into a header.
pub async fn p1_garbage_of_any_size_is_dead_lettered<B: TestBroker>(fixture: &Fixture<B>) {
    let events = fixture.events().await;
    let letters = fixture.dead_letters().await;
    let body = format!(r#"{{"v":1,"type":"{}"}}"#, "\u{e4}".repeat(200_000));
    let mut garbage = messages(&events, &[&body]);
    garbage[0].headers.insert("x-large".to_owned(), "x".repeat(100_000));
    fixture.broker.publish(garbage).await.unwrap();
    let delivery = fixture.broker.consume(&events, 1).await.unwrap().next().await.unwrap();
    let reason = wire::decode::<HeartbeatMessage>(&delivery.body).unwrap_err();
    assert!(reason.to_string().len() > 200_000);
    dead_letter(&fixture.broker, &fixture.topology, delivery, &reason).await.unwrap();
    let letter = fixture.broker.consume(&letters, 1).await.unwrap().next().await.unwrap();
    assert!(text(&letter) == body, "the body is unchanged");
    assert!(letter.headers[REASON_HEADER].starts_with("not understood: unknown variant"), "{:?}", letter.headers);
    assert_eq!(letter.headers[QUEUE_HEADER], events.name);
    letter.ack().await.unwrap();
}

pub async fn p1_garbage_is_dead_lettered_after_that_queue_was_deleted<B: TestBroker>(fixture: &Fixture<B>) {
    let events = fixture.events().await;
    let letters = fixture.dead_letters().await;
    fixture.publish(&events, &["garbage"]).await;
    fixture.broker.delete(&letters).await.unwrap();
    let delivery = fixture.broker.consume(&events, 1).await.unwrap().next().await.unwrap();
    let reason = wire::decode::<HeartbeatMessage>(&delivery.body).unwrap_err();
    dead_letter(&fixture.broker, &fixture.topology, delivery, &reason).await.unwrap();
    let letter = fixture.broker.consume(&letters, 1).await.unwrap().next().await.unwrap();
    assert_eq!(text(&letter), "garbage");
    letter.ack().await.unwrap();
}

pub async fn a_job_that_was_returned_too_often_is_dead_lettered<B: TestBroker>(fixture: &Fixture<B>) {
    let letters = fixture.dead_letters().await;
    let mut jobs = fixture.topology.pool_jobs(Shard(0), &"limited".parse().unwrap());
    jobs.kind = QueueKind::Quorum { delivery_limit: Some(2) };
    let jobs = fixture.declare(jobs).await;
    let mut consumer = fixture.broker.consume(&jobs, 1).await.unwrap();
    let mut dead = fixture.broker.consume(&letters, 1).await.unwrap();
    fixture.publish(&jobs, &["poison"]).await;
    let mut deliveries = 0;
    let letter = loop {
        tokio::select! {
            delivery = consumer.next() => {
                deliveries += 1;
                delivery.unwrap().requeue().await.unwrap();
            }
            letter = dead.next() => break letter.unwrap(),
        }
    };
    assert_eq!(deliveries, 3, "with a limit of 2: one delivery and two more");
    assert_eq!(text(&letter), "poison");
    assert!(!letter.headers.contains_key(REASON_HEADER), "the broker adds no reason");
    letter.ack().await.unwrap();
    // The next message is delivered.
    fixture.publish(&jobs, &["next"]).await;
    assert_eq!(take(&mut consumer).await, "next");
}

/// Returns a message to its queue more than 20 times, which is the default delivery limit of newer brokers.
pub async fn results_can_be_returned_without_limit<B: TestBroker>(fixture: &Fixture<B>) {
    let events = fixture.events().await;
    fixture.publish(&events, &["result"]).await;
    let mut consumer = fixture.broker.consume(&events, 1).await.unwrap();
    for _ in 0..30 {
        consumer.next().await.unwrap().requeue().await.unwrap();
    }
    assert_eq!(take(&mut consumer).await, "result");
}

pub async fn p7_heartbeats_expire_and_are_not_dead_lettered<B: TestBroker>(fixture: &Fixture<B>) {
    let letters = fixture.dead_letters().await;
    let short = Topology::new(letters.exchange.clone(), Duration::from_millis(200));
    let heartbeats = fixture.declare(short.heartbeats(Shard(0))).await;
    fixture.publish(&heartbeats, &["1", "2"]).await;
    fixture.until_waiting(&heartbeats, 0).await;
    assert_eq!(fixture.broker.message_count(&letters).await.unwrap(), 0);
    let mut consumer = fixture.broker.consume(&heartbeats, 10).await.unwrap();
    fixture.publish(&heartbeats, &["3"]).await;
    assert_eq!(take(&mut consumer).await, "3");
}

pub async fn p6_waiting_excludes_delivered_messages<B: TestBroker>(fixture: &Fixture<B>) {
    let jobs = fixture.jobs().await;
    assert_eq!(fixture.broker.message_count(&jobs).await.unwrap(), 0);
    fixture.publish(&jobs, &["1", "2", "3"]).await;
    fixture.until_waiting(&jobs, 3).await;
    let mut consumer = fixture.broker.consume(&jobs, 1).await.unwrap();
    let first = consumer.next().await.unwrap();
    fixture.until_waiting(&jobs, 2).await;
    consumer.cancel().await;
    first.ack().await.unwrap();
    fixture.until_waiting(&jobs, 2).await;
    let missing = fixture.topology.pool_jobs(Shard(0), &"missing".parse().unwrap());
    assert_eq!(fixture.broker.message_count(&missing).await.unwrap(), 0);
}

pub async fn queues_can_be_declared_repeatedly_and_concurrently<B: TestBroker>(fixture: &Fixture<B>) {
    let others: Vec<B> = (0..4).map(|_| fixture.broker.another()).collect();
    let queues =
        [fixture.topology.dead_letters(), fixture.topology.events(Shard(0)), fixture.topology.heartbeats(Shard(0))];
    let all = others.iter().map(|broker| broker.declare(&queues));
    for declared in futures_util::future::join_all(all).await {
        declared.unwrap();
    }
    for queue in queues {
        fixture.declare(queue).await;
    }
    let events = fixture.events().await;
    fixture.publish(&events, &["1"]).await;
    fixture.events().await;
    // Declaring again neither empties the queue nor binds it twice.
    fixture.until_waiting(&events, 1).await;
    for broker in others {
        broker.close().await;
    }
}

pub async fn a_queue_with_other_settings_is_refused_with_a_hint<B: TestBroker>(fixture: &Fixture<B>) {
    let mut jobs = fixture.jobs().await;
    jobs.kind = QueueKind::Quorum { delivery_limit: Some(7) };
    match fixture.broker.declare(std::slice::from_ref(&jobs)).await {
        Err(BrokerError::Refused { reason }) => {
            assert!(reason.contains(&jobs.name) && reason.contains("delete it"), "{reason}");
        }
        other => panic!("{other:?}"),
    }
    // The connection still works.
    let events = fixture.events().await;
    fixture.publish(&events, &["1"]).await;
}

pub async fn a_deleted_queue_accepts_no_messages<B: TestBroker>(fixture: &Fixture<B>) {
    let jobs = fixture.jobs().await;
    let mut consumer = fixture.broker.consume(&jobs, 1).await.unwrap();
    fixture.publish(&jobs, &["1", "2"]).await;
    assert_eq!(take(&mut consumer).await, "1");
    fixture.broker.delete(&jobs).await.unwrap();
    while let Some(delivery) = consumer.next().await {
        drop(delivery); // "2" may have been delivered before.
    }
    let published = fixture.broker.publish(messages(&jobs, &["3"])).await;
    assert!(matches!(published, Err(PublishError::Returned { index: 0, .. })), "{published:?}");
    assert_eq!(fixture.broker.message_count(&jobs).await.unwrap(), 0);
    fixture.broker.delete(&jobs).await.unwrap();
    // The queue can be declared again.
    let jobs = fixture.jobs().await;
    fixture.publish(&jobs, &["4"]).await;
}

pub async fn a_consumer_recreates_a_queue_that_another_process_deleted<B: TestBroker>(fixture: &Fixture<B>) {
    let control = fixture.declare(fixture.topology.control(&"w1".parse().unwrap())).await;
    let mut consumer = fixture.broker.consume(&control, 1).await.unwrap();
    let other = fixture.broker.another();
    other.delete(&control).await.unwrap();
    // There is no event to wait for, so retry until publishing succeeds.
    loop {
        match other.publish(messages(&control, &["hello"])).await {
            Ok(()) => break,
            Err(PublishError::Returned { .. }) => tokio::task::yield_now().await,
            Err(error) => panic!("{error}"),
        }
    }
    assert_eq!(take(&mut consumer).await, "hello");
    other.close().await;
}
