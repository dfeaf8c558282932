//! RabbitMQ's own features: queue types, permissions, and late answers.

use std::process::Command;
use std::time::Duration;

use lapin::options::QueueDeclareOptions;
use lapin::types::{FieldTable, LongString};
use lapin::{Connection, ConnectionProperties};
use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_protocol::broker::{Broker, BrokerError};
use longshore_protocol::topology::{Queue, Topology};
use longshore_protocol::{PoolName, RunId, Shard};

use crate::contract::{Fixture, LEASE, take, within};
use crate::outage::{rabbitmqctl, target};
use crate::{amqp_broker, amqp_uri};

/// Declares a queue as another program, or another version of Longshore, would.
async fn declare(uri: &str, queue: &Queue, queue_type: Option<&str>, name: &str, number: i64) {
    let mut arguments = FieldTable::default();
    arguments.insert(name.into(), number.into());
    if let Some(queue_type) = queue_type {
        arguments.insert("x-queue-type".into(), LongString::from(queue_type).into());
    }
    let connection = Connection::connect(uri, ConnectionProperties::default()).await.unwrap();
    let channel = connection.create_channel().await.unwrap();
    let durable = QueueDeclareOptions { durable: true, ..Default::default() };
    channel.queue_declare(queue.name.as_str().into(), durable, arguments).await.unwrap();
    connection.close(200, "done".into()).await.unwrap();
}

/// Runs the command in the hint of a refusal. Returns the refusal's text.
fn follow_hint(refused: Result<(), BrokerError>) -> String {
    let Err(BrokerError::Refused { reason }) = refused else { panic!("{refused:?}") };
    println!("{reason}");
    let command = reason.split('`').nth(1).expect("a command between backticks");
    let script = format!("set -e; rabbitmqctl() {{ \"$CONTROL\" \"$@\"; }}; {command}");
    let control = crate::services::env("LONGSHORE_TEST_RABBITMQCTL");
    let output = Command::new("sh").args(["-c", &script]).env("CONTROL", control).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    reason
}

/// A queue that is declared without a type gets the virtual host's default.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: an edge case of a real RabbitMQ"]
async fn heartbeats_do_not_depend_on_the_default_queue_type() {
    within(async {
        let host = format!("contract-{}", RunId::new());
        rabbitmqctl(&["add_vhost", &host, "--default-queue-type", "quorum"]);
        rabbitmqctl(&["set_permissions", "--vhost", &host, "guest", ".*", ".*", ".*"]);
        let uri = format!("{}/{host}", amqp_uri());
        let ttl = i64::try_from(LEASE.as_millis()).unwrap();
        let mut expected = Vec::new();
        // Three cases: a queue created before the default type became quorum, a queue that an earlier Longshore version
        // created after that change, and no existing queue.
        for (existing, queue_type) in [(Some(Some("classic")), "classic"), (Some(None), "quorum"), (None, "classic")] {
            let fixture = Fixture::new(AmqpBroker::new(&uri, "contract").unwrap());
            let heartbeats = fixture.topology.heartbeats(Shard(0));
            if let Some(existing) = existing {
                declare(&uri, &heartbeats, existing, "x-message-ttl", ttl).await;
            }
            fixture.broker.declare(std::slice::from_ref(&heartbeats)).await.unwrap();
            let mut consumer = fixture.broker.consume(&heartbeats, 1).await.unwrap();
            fixture.publish(&heartbeats, &["alive"]).await;
            assert_eq!(take(&mut consumer).await, "alive");
            fixture.broker.close().await;
            expected.push(format!("{}\t{queue_type}", heartbeats.name));
        }
        let queues = rabbitmqctl(&["-q", "list_queues", "--vhost", &host, "name", "type"]);
        for queue in expected {
            assert!(queues.contains(&queue), "{queue} in {queues}");
        }
        rabbitmqctl(&["delete_vhost", &host]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: an edge case of a real RabbitMQ"]
async fn the_suggested_command_grants_every_permission() {
    within(async {
        let user = format!("contract-{}", RunId::new());
        rabbitmqctl(&["add_user", &user, "s3cret"]);
        // All permissions for the fleet's own names, but none for the default exchange, which dead letters need.
        rabbitmqctl(&["set_permissions", &user, "^contract-", "^contract-", "^contract-"]);
        let uri = format!("amqp://{user}:s3cret@{}", target());
        let fixture = Fixture::new(AmqpBroker::new(&uri, "contract").unwrap());
        let queues = fixture.topology.of_worker(&"w1".parse().unwrap(), &PoolName::default());
        let reason = follow_hint(fixture.broker.declare(&queues).await);
        assert!(!reason.contains("s3cret"), "{reason}");
        fixture.broker.declare(&queues).await.unwrap();
        for queue in &queues {
            fixture.publish(queue, &["1"]).await;
            let mut consumer = fixture.broker.consume(queue, 1).await.unwrap();
            assert_eq!(take(&mut consumer).await, "1");
            fixture.broker.delete(queue).await.unwrap();
            assert_eq!(fixture.broker.message_count(queue).await.unwrap(), 0);
        }
        fixture.broker.close().await;
        rabbitmqctl(&["delete_user", &user]);
    })
    .await;
}

/// This happens in practice: after an upgrade from RabbitMQ 3 to 4, the queues have a different delivery limit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: an edge case of a real RabbitMQ"]
async fn the_suggested_command_deletes_queues_with_other_settings() {
    within(async {
        let fixture = Fixture::new(amqp_broker());
        let queues = fixture.topology.of_coordinator(Shard(0));
        let [letters, events, heartbeats, output] = &queues[..] else { panic!("{queues:?}") };
        for queue in [letters, output] {
            declare(&amqp_uri(), queue, Some("quorum"), "x-delivery-limit", 7).await;
        }
        let reason = follow_hint(fixture.broker.declare(&queues).await);
        for (queue, differs) in [(letters, true), (events, false), (heartbeats, false), (output, true)] {
            assert_eq!(reason.contains(&queue.name), differs, "{reason}");
        }
        for queue in queues {
            fixture.declare(queue).await;
        }
        fixture.clear().await;
        fixture.broker.close().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: an edge case of a real RabbitMQ"]
async fn p18_the_error_mentions_a_different_lease() {
    within(async {
        let fixture = Fixture::new(amqp_broker());
        let heartbeats = fixture.declare(fixture.topology.heartbeats(Shard(0))).await;
        let (prefix, _) = heartbeats.exchange.rsplit_once('.').unwrap();
        let other = Topology::new(prefix, LEASE / 2).heartbeats(Shard(0));
        let refused = fixture.broker.declare(&[other]).await.unwrap_err().to_string();
        assert!(refused.contains("'x-message-ttl'") && refused.contains("the same lease"), "{refused}");
        fixture.clear().await;
        fixture.broker.close().await;
    })
    .await;
}

/// Suspends a quorum queue for some time. The broker itself resumes it, because another `rabbitmqctl` may take longer.
async fn suspend_for(queue: &Queue, time: Duration) {
    let call = format!(
        "Member = whereis(binary_to_atom(<<\"%2F_{}\">>)), sys:suspend(Member), \
         spawn(fun() -> timer:sleep({}), sys:resume(Member) end).",
        queue.name,
        time.as_millis()
    );
    tokio::task::spawn_blocking(move || rabbitmqctl(&["eval", &call])).await.unwrap();
}

/// RabbitMQ waits 250 ms for a quorum queue, and then reports 0 messages.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: an edge case of a real RabbitMQ"]
async fn p6_a_slow_queue_does_not_count_as_empty() {
    within(async {
        let fixture = Fixture::new(amqp_broker());
        let jobs = fixture.jobs().await;
        fixture.publish(&jobs, &["1", "2", "3"]).await;
        suspend_for(&jobs, Duration::from_secs(3)).await;
        assert_eq!(fixture.broker.message_count(&jobs).await.unwrap(), 3);
        fixture.clear().await;
        fixture.broker.close().await;
    })
    .await;
}
