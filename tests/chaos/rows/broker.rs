//! RabbitMQ is restarted, blocks its publishers, or closes a slow consumer.

use std::time::{Duration, Instant};

use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_protocol::broker::{Broker, Outgoing};
use longshore_protocol::topology::Topology;
use longshore_tests::wait::PATIENCE;

use crate::broker;
use crate::processes::{fault_lasts, is_gone};
use crate::scenario::{LEASE_SECS, SHORT_LEASE_SECS, Scenario};
use crate::table::Counts;
use crate::testbed::Testbed;

/// The smallest value that RabbitMQ's manual allows. It checks once a minute.
const DELIVERY_TIMEOUT_MS: u32 = 60_000;

/// Two minutes more than the longest time that RabbitMQ may take to close the consumer that serves as the experiment's
/// control.
const OUTLASTS_SECS: u32 = 60 + 60 + 120 + 10;

pub(crate) async fn stop_app(testbed: Testbed) -> Counts {
    let mut scenario = Scenario::start(testbed, LEASE_SECS).await;
    scenario.start_load(25).await;
    scenario.testbed.rabbitmqctl(&["stop_app"]);
    let away = !broker::listens(&scenario.testbed);
    scenario.testbed.rabbitmqctl(&["start_app"]);
    let back = Instant::now();
    scenario.prove(away, "no process listened on its port");
    scenario.recovers_with_a_new_run(back).await;
    scenario.finish().await
}

pub(crate) async fn restart(testbed: Testbed) -> Counts {
    let mut scenario = Scenario::start(testbed, LEASE_SECS).await;
    let began = Instant::now();
    scenario.start_load(25).await;
    survives_restart(scenario, began, broker::stop).await
}

pub(crate) async fn kill(testbed: Testbed) -> Counts {
    let mut scenario = Scenario::start(testbed, LEASE_SECS).await;
    let began = Instant::now();
    scenario.start_load(25).await;
    survives_restart(scenario, began, broker::kill).await
}

/// If RabbitMQ 3.10 is killed within about three seconds after a quorum queue was declared, it forgets the queue's
/// members: the queue exists, and has no leader.
pub(crate) async fn kill_young(testbed: Testbed) -> Counts {
    let began = Instant::now();
    let fleet = Scenario::fleet(&testbed, LEASE_SECS, &[]).prepare();
    let scenario = Scenario::start_idle(testbed, fleet).await;
    survives_restart(scenario, began, broker::kill).await
}

/// Ends RabbitMQ, starts it again, and waits until the fleet has recovered. The test began at `began`.
async fn survives_restart(mut scenario: Scenario, began: Instant, end: fn(&Testbed)) -> Counts {
    let before = scenario.testbed.pid(broker::NAME);
    end(&scenario.testbed);
    let was_gone = is_gone(before);
    scenario.testbed.start(broker::NAME);
    let restarted = Instant::now();
    scenario.recovers_with_a_new_run(restarted).await;
    let after = scenario.testbed.pid(broker::NAME);
    let uptime = broker::uptime_secs(&scenario.testbed);
    scenario.prove(
        was_gone && before != after && uptime < began.elapsed().as_secs_f64(),
        format!("process {before} is now {after}, up for {uptime:.0} s"),
    );
    scenario.finish().await
}

pub(crate) async fn alarm(testbed: Testbed) -> Counts {
    let mut scenario = Scenario::start(testbed, SHORT_LEASE_SECS).await;
    // Half of this run's steps end during the alarm, and their results cannot be reported until the alarm is over.
    let run = scenario.start_load(8).await;
    let alarm = Alarm::raise(&scenario.testbed);
    fault_lasts(SHORT_LEASE_SECS + 5).await;
    let raised = broker::is_in_alarm(&scenario.testbed);
    let blocked = broker::blocked(&scenario.testbed);
    drop(alarm);
    let over = Instant::now();
    scenario.prove(raised && blocked > 0, format!("memory alarm, {blocked} connections blocked"));
    scenario.recovers_with_a_new_run(over).await;
    scenario.passes(run).await;
    scenario.finish().await
}

/// A RabbitMQ memory alarm. Dropping this value ends the alarm, even if the test fails.
struct Alarm<'a>(&'a Testbed);

impl<'a> Alarm<'a> {
    fn raise(testbed: &'a Testbed) -> Self {
        testbed.rabbitmqctl(&["set_vm_memory_high_watermark", "absolute", "1MB"]);
        Self(testbed)
    }
}

impl Drop for Alarm<'_> {
    fn drop(&mut self) {
        self.0.rabbitmqctl(&["set_vm_memory_high_watermark", "0.4"]);
    }
}

pub(crate) async fn delivery_timeout(testbed: Testbed) -> Counts {
    set_delivery_timeout(&testbed, DELIVERY_TIMEOUT_MS);
    let mut scenario = Scenario::start(testbed, SHORT_LEASE_SECS).await;
    let run = scenario.start_load(OUTLASTS_SECS).await;
    let claimed = Instant::now();

    // As the experiment's control, this consumer does what Longshore avoids: it holds a delivery unacknowledged while
    // it works.
    let control = AmqpBroker::new(&scenario.testbed.amqp, "control").expect("the rows' broker");
    let queue = Topology::new(format!("{}-control", scenario.fleet.prefix()), Duration::from_secs(1)).dead_letters();
    control.declare(std::slice::from_ref(&queue)).await.expect("a queue of its own");
    let message = Outgoing::new(queue.address(), b"work".to_vec());
    control.publish(vec![message]).await.expect("it was declared");
    let mut consumer = control.consume(&queue, 1).await.expect("it was declared");
    let held = consumer.next().await.expect("one was published");
    let second = tokio::time::timeout(PATIENCE * 2, consumer.next()).await.ok().flatten();
    let closed = claimed.elapsed().as_secs();
    // Redelivered, because the broker closed the channel of the first delivery.
    let timed_out = second.as_ref().is_some_and(|delivery| delivery.redelivered);
    drop((held, second));
    control.delete(&queue).await.expect("it is ours");
    control.close().await;

    scenario.passes(run).await;
    let longer = claimed.elapsed().as_secs().saturating_sub(closed);
    set_delivery_timeout(&scenario.testbed, DEFAULT_DELIVERY_TIMEOUT_MS);
    scenario.prove(
        timed_out && longer >= 120,
        format!("a control consumer was closed after {closed} s, the step ran for another {longer} s"),
    );
    scenario.finish().await
}

/// RabbitMQ's default, half an hour.
const DEFAULT_DELIVERY_TIMEOUT_MS: u32 = 1_800_000;

/// Sets the timeout of all channels that are opened from now on.
fn set_delivery_timeout(testbed: &Testbed, millis: u32) {
    testbed.rabbitmqctl(&["eval", &format!("application:set_env(rabbit, consumer_timeout, {millis}).")]);
}
