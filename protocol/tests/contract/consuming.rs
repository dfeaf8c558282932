//! Deliveries and acks (P4).

use std::time::Duration;

use futures_util::FutureExt;
use longshore_protocol::broker::{BrokerError, Delivery, PublishError};

use super::{Fixture, TestBroker, messages, take, text};

pub async fn p4_prefetch_limits_unacked_messages<B: TestBroker>(fixture: &Fixture<B>) {
    let jobs = fixture.jobs().await;
    fixture.publish(&jobs, &["1", "2", "3"]).await;
    let mut consumer = fixture.broker.consume(&jobs, 2).await.unwrap();
    let first = consumer.next().await.unwrap();
    let _second = consumer.next().await.unwrap();
    fixture.until_waiting(&jobs, 1).await;
    assert!(consumer.next().now_or_never().is_none());
    first.ack().await.unwrap();
    assert_eq!(take(&mut consumer).await, "3");
}

pub async fn p4_cancel_returns_deliveries_that_were_not_taken<B: TestBroker>(fixture: &Fixture<B>) {
    let jobs = fixture.jobs().await;
    fixture.publish(&jobs, &["1", "2", "3"]).await;
    let mut consumer = fixture.broker.consume(&jobs, 10).await.unwrap();
    let taken = consumer.next().await.unwrap();
    fixture.until_waiting(&jobs, 0).await;
    consumer.cancel().await;
    fixture.publish(&jobs, &["4"]).await;
    fixture.until_waiting(&jobs, 3).await;
    taken.ack().await.unwrap();

    let mut other = fixture.broker.consume(&jobs, 1).await.unwrap();
    let mut rest = Vec::new();
    for _ in 0..3 {
        let delivery = other.next().await.unwrap();
        rest.push((text(&delivery).to_owned(), delivery.redelivered));
        delivery.ack().await.unwrap();
    }
    let rest: Vec<(&str, bool)> = rest.iter().map(|(body, redelivered)| (body.as_str(), *redelivered)).collect();
    assert_eq!(rest, [("2", true), ("3", true), ("4", false)]);
}

pub async fn p4_a_delivery_can_be_acked_after_its_consumer_is_gone<B: TestBroker>(fixture: &Fixture<B>) {
    let jobs = fixture.jobs().await;
    fixture.publish(&jobs, &["1", "2"]).await;
    let mut consumer = fixture.broker.consume(&jobs, 2).await.unwrap();
    let taken = consumer.next().await.unwrap();
    fixture.until_waiting(&jobs, 0).await;
    drop(consumer);
    fixture.until_waiting(&jobs, 1).await;
    taken.ack().await.unwrap();
    let mut other = fixture.broker.consume(&jobs, 1).await.unwrap();
    assert_eq!(take(&mut other).await, "2");
    fixture.publish(&jobs, &["3"]).await;
    assert_eq!(take(&mut other).await, "3", "the ack counted although the consumer was gone");
}

pub async fn acking_several_messages_acks_no_others<B: TestBroker>(fixture: &Fixture<B>) {
    let jobs = fixture.jobs().await;
    fixture.publish(&jobs, &["1", "2", "held", "4", "5", "6", "7", "last"]).await;
    let mut consumer = fixture.broker.consume(&jobs, 7).await.unwrap();
    let mut taken = Vec::new();
    for _ in 0..7 {
        taken.push(consumer.next().await.unwrap());
    }
    let later = taken.split_off(5);
    let held = taken.remove(2);
    Delivery::ack_all(taken).await.unwrap();
    let last = consumer.next().await.unwrap();
    held.requeue().await.unwrap();
    let again = consumer.next().await.unwrap();
    assert_eq!(text(&again), "held");
    Delivery::ack_all(later.into_iter().rev().chain([again]).collect()).await.unwrap();
    consumer.cancel().await;
    drop(last);

    let mut other = fixture.broker.consume(&jobs, 1).await.unwrap();
    assert_eq!(take(&mut other).await, "last");
    fixture.publish(&jobs, &["new"]).await;
    assert_eq!(take(&mut other).await, "new");
}

pub async fn a_returned_message_is_marked_as_redelivered<B: TestBroker>(fixture: &Fixture<B>) {
    let jobs = fixture.jobs().await;
    fixture.publish(&jobs, &["1"]).await;
    let mut consumer = fixture.broker.consume(&jobs, 1).await.unwrap();
    let first = consumer.next().await.unwrap();
    assert!(!first.redelivered);
    first.requeue().await.unwrap();
    let second = consumer.next().await.unwrap();
    assert_eq!((text(&second), second.redelivered), ("1", true));
    second.ack().await.unwrap();
}

pub async fn unacked_messages_return_when_the_connection_closes<B: TestBroker>(fixture: &Fixture<B>) {
    let events = fixture.events().await;
    fixture.publish(&events, &["1", "2"]).await;
    let frozen = fixture.broker.another();
    let mut consumer = frozen.consume(&events, 10).await.unwrap();
    let taken = consumer.next().await.unwrap();
    fixture.until_waiting(&events, 0).await;
    frozen.close().await;
    assert!(matches!(taken.ack().await, Err(BrokerError::Lost { .. })));
    assert!(consumer.next().await.is_none());

    let mut consumer = fixture.broker.consume(&events, 10).await.unwrap();
    // "2" went back first, with its consumer, and RabbitMQ 4.3 keeps that order.
    let again = [consumer.next().await.unwrap(), consumer.next().await.unwrap()];
    let mut again = again.each_ref().map(|delivery| (text(delivery), delivery.redelivered));
    again.sort_unstable();
    assert_eq!(again, [("1", true), ("2", true)]);
}

pub async fn a_dropped_delivery_returns_when_its_consumer_ends<B: TestBroker>(fixture: &Fixture<B>) {
    let events = fixture.events().await;
    fixture.publish(&events, &["1"]).await;
    let mut consumer = fixture.broker.consume(&events, 1).await.unwrap();
    drop(consumer.next().await.unwrap());
    assert_eq!(fixture.broker.message_count(&events).await.unwrap(), 0);
    consumer.cancel().await;
    fixture.until_waiting(&events, 1).await;
}

pub async fn two_consumers_take_turns<B: TestBroker>(fixture: &Fixture<B>) {
    let jobs = fixture.jobs().await;
    let other = fixture.broker.another();
    let mut one = fixture.broker.consume(&jobs, 1).await.unwrap();
    let mut two = other.consume(&jobs, 1).await.unwrap();
    fixture.publish(&jobs, &["a", "b", "c"]).await;
    let first = one.next().await.unwrap();
    let second = two.next().await.unwrap();
    let mut both = [text(&first), text(&second)];
    both.sort_unstable();
    assert_eq!(both, ["a", "b"]);
    second.ack().await.unwrap();
    assert_eq!(take(&mut two).await, "c");
    first.ack().await.unwrap();
    other.close().await;
}

pub async fn next_may_be_dropped_while_it_waits<B: TestBroker>(fixture: &Fixture<B>) {
    let events = fixture.events().await;
    let mut consumer = fixture.broker.consume(&events, 1).await.unwrap();
    for number in 0..100 {
        let body = number.to_string();
        fixture.publish(&events, &[&body]).await;
        // Drops the future again and again while it waits.
        let delivery = loop {
            if let Ok(delivery) = tokio::time::timeout(Duration::from_millis(1), consumer.next()).await {
                break delivery.unwrap();
            }
        };
        assert_eq!(text(&delivery), body);
        delivery.ack().await.unwrap();
    }
}

pub async fn every_call_fails_after_close<B: TestBroker>(fixture: &Fixture<B>) {
    let events = fixture.events().await;
    let broker = fixture.broker.another();
    let mut consumer = broker.consume(&events, 1).await.unwrap();
    broker.publish(messages(&events, &["1"])).await.unwrap();
    assert!(broker.connected());
    let waiting = tokio::spawn(async move { consumer.next().await.is_some() && consumer.next().await.is_none() });
    fixture.until_waiting(&events, 0).await;
    broker.close().await;
    waiting.await.unwrap();
    assert!(!broker.connected());
    let closed = |result| assert!(matches!(result, Err(BrokerError::Closed)), "{result:?}");
    closed(broker.declare(std::slice::from_ref(&events)).await);
    closed(broker.message_count(&events).await.map(drop));
    closed(broker.delete(&events).await);
    closed(broker.consume(&events, 1).await.map(drop));
    let published = broker.publish(messages(&events, &["2"])).await;
    assert!(matches!(published, Err(PublishError::Broker(BrokerError::Closed))), "{published:?}");
    broker.close().await;
}

/// Abandons the consume request repeatedly, a little later each time, to cover every stage of the request.
pub async fn p4_an_abandoned_consume_request_holds_no_message<B: TestBroker>(fixture: &Fixture<B>) {
    let events = fixture.events().await;
    fixture.publish(&events, &["1"]).await;
    for tenths in 0..200 {
        let limit = Duration::from_micros(tenths * 100);
        drop(tokio::time::timeout(limit, fixture.broker.consume(&events, 1)).await);
    }
    let mut consumer = fixture.broker.consume(&events, 1).await.unwrap();
    assert_eq!(take(&mut consumer).await, "1");
}
