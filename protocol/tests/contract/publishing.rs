//! Publishing: a message counts when it is confirmed and not returned (P2).

use std::collections::BTreeMap;

use longshore_protocol::broker::{Outgoing, PublishError};
use longshore_protocol::topology::Address;

use super::{Fixture, TestBroker, messages, take};

pub async fn p2_a_confirmed_message_is_in_its_queue<B: TestBroker>(fixture: &Fixture<B>) {
    let events = fixture.events().await;
    fixture.publish(&events, &["one"]).await;
    fixture.until_waiting(&events, 1).await;
    let mut consumer = fixture.broker.consume(&events, 1).await.unwrap();
    let delivery = consumer.next().await.unwrap();
    assert_eq!((delivery.body.as_slice(), delivery.redelivered), (&b"one"[..], false));
    assert_eq!(delivery.queue(), events.name);
    delivery.ack().await.unwrap();
}

pub async fn p2_a_returned_message_fails_its_batch<B: TestBroker>(fixture: &Fixture<B>) {
    let events = fixture.events().await;
    let unbound = Address { routing_key: "unbound".to_owned(), ..events.address() };
    let mut batch = messages(&events, &["0", "1", "2", "3"]);
    batch[1].to = unbound.clone();
    batch[3].to = unbound.clone();
    match fixture.broker.publish(batch).await {
        Err(PublishError::Returned { index: 1, address }) => assert_eq!(address, unbound),
        other => panic!("{other:?}"),
    }
    let mut consumer = fixture.broker.consume(&events, 10).await.unwrap();
    assert_eq!([take(&mut consumer).await, take(&mut consumer).await], ["0", "2"]);
    fixture.publish(&events, &["after"]).await;
    assert_eq!(take(&mut consumer).await, "after");
}

pub async fn p2_a_message_to_a_missing_exchange_is_returned<B: TestBroker>(fixture: &Fixture<B>) {
    let events = fixture.events().await;
    let nowhere = Address { exchange: format!("{}-nowhere", events.exchange), ..events.address() };
    let mut batch = messages(&events, &["0", "1"]);
    batch[1].to = nowhere.clone();
    match fixture.broker.publish(batch).await {
        Err(PublishError::Returned { index: 1, address }) => assert_eq!(address, nowhere),
        other => panic!("{other:?}"),
    }
    fixture.publish(&events, &["after"]).await;
}

pub async fn p2_concurrent_batches_get_their_own_returns<B: TestBroker>(fixture: &Fixture<B>) {
    let events = fixture.events().await;
    let batches = (0..40).map(|number| {
        let mut batch = messages(&events, &["0", "1", "2"]);
        if number % 2 == 1 {
            batch[2].to.routing_key = format!("unbound-{number}");
        }
        let broker = fixture.broker.clone();
        async move {
            match (number % 2, broker.publish(batch).await) {
                (0, Ok(())) => {}
                (1, Err(PublishError::Returned { index: 2, address })) => {
                    assert_eq!(address.routing_key, format!("unbound-{number}"));
                }
                other => panic!("batch {number}: {other:?}"),
            }
        }
    });
    futures_util::future::join_all(batches).await;
    fixture.until_waiting(&events, 20 * 3 + 20 * 2).await;
}

pub async fn p9_a_batch_keeps_its_order<B: TestBroker>(fixture: &Fixture<B>) {
    let events = fixture.events().await;
    let numbers: Vec<String> = (0..600).map(|number| number.to_string()).collect();
    let bodies: Vec<&str> = numbers.iter().map(String::as_str).collect();
    for batch in bodies.chunks(250) {
        fixture.publish(&events, batch).await;
    }
    let mut consumer = fixture.broker.consume(&events, 50).await.unwrap();
    for number in &bodies {
        assert_eq!(take(&mut consumer).await, *number);
    }
}

pub async fn p1_bytes_and_headers_arrive_unchanged<B: TestBroker>(fixture: &Fixture<B>) {
    let events = fixture.events().await;
    let large: Vec<u8> = (0..1024 * 1024).map(|i: u32| i.to_le_bytes()[0] ^ i.to_le_bytes()[1]).collect();
    let headers =
        BTreeMap::from([("x-one".to_owned(), "snow \u{2603}".to_owned()), ("x-two".to_owned(), String::new())]);
    let batch = vec![
        Outgoing { headers: headers.clone(), ..Outgoing::new(events.address(), large.clone()) },
        Outgoing::transient(events.address(), Vec::new()),
    ];
    fixture.broker.publish(batch).await.unwrap();
    let mut consumer = fixture.broker.consume(&events, 10).await.unwrap();
    let first = consumer.next().await.unwrap();
    assert!(first.body == large, "the large body has changed");
    assert_eq!(first.headers, headers);
    let second = consumer.next().await.unwrap();
    assert_eq!((second.body.len(), second.headers.len()), (0, 0));
}

pub async fn an_empty_batch_is_published<B: TestBroker>(fixture: &Fixture<B>) {
    fixture.broker.publish(Vec::new()).await.unwrap();
}
