//! Takes the leader away while it is busy, and measures the takeover and what the old leader still did.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use longshore_core::view::RunOutcome;
use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_protocol::broker::{Broker as _, Outgoing};
use longshore_protocol::topology::Topology;
use longshore_protocol::{Epoch, RunId, Shard, WorkerId};
use longshore_tests::Fleet;
use longshore_tests::pair::CoordinatorPair;
use longshore_tests::process::Process;
use longshore_tests::wait::{poll, within_patience};

use super::ONE_STEP;
use super::commands::Commands;

/// The promise: a standby takes over within this time of a kill.
pub(crate) const TAKEOVER: Duration = Duration::from_secs(5);

/// The promise: messages that a frozen leader had prefetched are handled within this time.
pub(crate) const HANDLED: Duration = Duration::from_secs(10);

/// A step that prints for half a minute beside a chain of short ones: there is always an event, a line of output or a
/// heartbeat on its way when the leader goes.
const PIPELINE: &str = r#"
name: busy
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - name: long
    run: |
      for i in $(seq 1 300); do echo "line $i"; sleep 0.1; done
  - name: a
    run: sleep 2; echo a
  - {name: b, from: a, run: "sleep 2; echo b"}
  - {name: c, from: b, run: "sleep 2; echo c"}
  - {name: d, from: c, run: "sleep 2; echo d"}
  - {name: e, from: d, run: "sleep 2; echo e"}
  - {name: f, from: e, run: "sleep 2; echo f"}
  - name: end
    needs: [long, f]
    run: echo end
"#;

/// How many messages the old leader has prefetched when it goes. None can be parsed, so the next leader dead-letters
/// them.
const PREFETCHED: usize = 20;

/// The worker's metric for commands that it ignored because of their epoch.
const FENCED: &str = "longshore_worker_fenced_total";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Kill,
    /// SIGSTOP, and SIGCONT after the takeover.
    Freeze,
}

/// The result of one fault.
#[derive(Debug)]
pub(crate) struct Takeover {
    fault: Fault,
    pub(crate) took: Duration,
    /// The time until the messages that the old leader had prefetched were handled.
    pub(crate) handled: Duration,
    /// Journal entries that were saved under the old epoch after the first one of the new epoch.
    pub(crate) entries: i64,
    /// Commands that the old leader sent after the takeover.
    pub(crate) sent: u64,
    /// How many commands the worker ignored, out of the old leader's commands and the one that the test forged.
    pub(crate) fenced: u64,
    /// How many commands of the old epoch the worker executed.
    pub(crate) executed: u64,
}

/// Takes the leader of a busy fleet away.
pub(crate) async fn measure(fault: Fault) -> Takeover {
    let mut scenario = Scenario::start().await;
    let old = scenario.pair.leader().await;
    let epoch = scenario.pair.epoch().await;
    let (took, handled) = scenario.replace_leader(old, fault).await;

    scenario.commands.until_later_than(epoch).await;
    let (sent_before, fenced_before) = scenario.old_commands(epoch).await;
    if fault == Fault::Freeze {
        scenario.pair.signal(old, "CONT").await;
        scenario.pair.process(old).prints("no longer leading").await;
    }
    let Scenario { fleet, broker, topology, worker, commands, .. } = &scenario;
    commands.forge(broker, topology, worker, epoch, &fleet.run(scenario.run)).await;
    fleet.until_metric("one", FENCED, |fenced| fenced > fenced_before as f64).await;
    scenario.runs_pass().await;

    let (_, entries) = scenario.pair.database().entries_under(epoch).await;
    let (sent, fenced) = scenario.old_commands(epoch).await;
    let sent = sent - sent_before - 1;
    let fenced = fenced - fenced_before; // without the forged one
    scenario.broker.close().await;
    scenario.fleet.check_and_stop().await;
    Takeover { fault, took, handled, entries, sent, fenced, executed: (sent + 1).saturating_sub(fenced) }
}

/// A fleet with two coordinators that runs [`PIPELINE`].
struct Scenario {
    pair: CoordinatorPair,
    fleet: Fleet,
    worker: WorkerId,
    broker: AmqpBroker,
    topology: Topology,
    commands: Commands,
    run: RunId,
    /// `longshore submit --watch`.
    client: Option<Process>,
}

impl Scenario {
    async fn start() -> Self {
        let pair = CoordinatorPair::start().await;
        let mut fleet = Fleet::new().worker("one", 1).coordinated_by(&pair).start().await;
        let worker = fleet.worker_id("one").await;
        let broker = AmqpBroker::new(fleet.amqp(), "the test").expect("an address");
        let topology = Topology::new(fleet.prefix(), CoordinatorPair::LEASE);
        let commands = Commands::tap(&broker, &topology, &worker).await;
        let (run, mut client) = fleet.submit_and_watch(&fleet.write_pipeline("busy", PIPELINE));
        client.prints("long | line 10").await;
        Self { pair, fleet, worker, broker, topology, commands, run, client: Some(client) }
    }

    /// Freezes or kills the leader. Returns how long the takeover took, and until its prefetched messages were handled.
    async fn replace_leader(&mut self, old: usize, fault: Fault) -> (Duration, Duration) {
        self.pair.signal(old, "STOP").await;
        let mut began = Instant::now();
        let_prefetch(&self.broker, &self.topology).await;
        if fault == Fault::Kill {
            self.pair.kill(old).await;
            began = Instant::now();
        }
        // Submit a run while there is no leader. The client retries with the same run id until a leader accepts it.
        let (_, submitting) = self.fleet.submit_file(&self.fleet.write_pipeline("late", ONE_STEP));
        let handled = tokio::spawn(until_dead_lettered(self.broker.clone(), self.topology.clone()));
        self.pair.successor_of(old).await;
        let took = began.elapsed();
        let (code, output) = submitting.exits().await;
        assert_eq!(code, 0, "{output:#?}");
        let handled = handled.await.expect("it does not panic").duration_since(began);
        (took, handled)
    }

    /// How many commands of this epoch were sent to the worker, and how many commands it ignored.
    async fn old_commands(&mut self, epoch: Epoch) -> (u64, u64) {
        let fenced = self.fleet.worker_metric("one", FENCED).await;
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // a small count
        (self.commands.count(epoch).await, fenced as u64)
    }

    /// Waits until the client and all runs have passed: every line printed once, every step with one attempt.
    async fn runs_pass(&mut self) {
        let (code, output) = self.client.take().expect("it is waited for once").exits().await;
        assert_eq!(code, 0, "{output:#?}");
        let printed: Vec<&str> = output.iter().filter_map(|line| line.strip_prefix("long | ")).collect();
        let expected: Vec<String> = (1..=300).map(|i| format!("line {i}")).collect();
        assert_eq!(printed, expected, "every line once, although the stream was interrupted");
        for run in self.fleet.runs() {
            let view = self.fleet.run(run).settles(RunOutcome::Passed).await;
            for step in &view.steps {
                assert_eq!(step.attempts.len(), 1, "{} was retried", step.step);
            }
        }
    }
}

/// Publishes events until the frozen leader has prefetched them.
async fn let_prefetch(broker: &AmqpBroker, topology: &Topology) {
    let events = topology.events(Shard(0));
    let garbage = (0..PREFETCHED).map(|n| Outgoing::new(events.address(), format!("garbage {n}").into_bytes()));
    broker.publish(garbage.collect()).await.expect("the broker is there");
    let is_empty = || async { broker.message_count(&events).await.expect("the queue is there") == 0 };
    assert!(poll(Duration::from_millis(20), is_empty).await, "nobody has prefetched them");
}

/// Waits until all prefetched messages are in the dead-letter queue, and returns that moment.
async fn until_dead_lettered(broker: AmqpBroker, topology: Topology) -> Instant {
    let mut letters = broker.consume(&topology.dead_letters(), 32).await.expect("the queue can be made");
    let mut seen = BTreeSet::new();
    let all = async {
        while seen.len() < PREFETCHED {
            let letter = letters.next().await.expect("the broker is there");
            seen.insert(letter.body.clone());
            letter.ack().await.ok();
        }
    };
    assert!(within_patience(all).await.is_some(), "some were not dead-lettered");
    Instant::now()
}

/// The results as a table.
pub(crate) fn table(takeovers: &[Takeover]) -> String {
    let mut text = "| leader | takeover, s | its messages handled, s | journal entries of its epoch afterwards \
                    | commands afterwards | … executed | … ignored, with a forged one |\n|---|---|---|---|---|---|---|\n"
        .to_owned();
    for Takeover { fault, took, handled, entries, sent, executed, fenced } in takeovers {
        let fault = if *fault == Fault::Kill { "killed" } else { "frozen, then woken" };
        let took = took.as_secs_f64();
        let handled = handled.as_secs_f64();
        let _ = writeln!(text, "| {fault} | {took:.1} | {handled:.1} | {entries} | {sent} | {executed} | {fenced} |");
    }
    text
}
