//! The driver as workers see it: messages in both directions, crashes, takeovers.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;

use longshore_coordinator::Coordinator;
use longshore_core::journal::Entry;
use longshore_core::view::{RunOutcome, StepPhase};
use longshore_protocol::broker::memory::MemoryBroker;
use longshore_protocol::broker::{Broker, BrokerError, Consumer, Outgoing, PublishError, QUEUE_HEADER, REASON_HEADER};
use longshore_protocol::control::Control;
use longshore_protocol::event::{AttemptRecord, Event, Phase};
use longshore_protocol::output::Offsets;
use longshore_protocol::topology::Queue;
use longshore_protocol::{Attempt, Outcome, PoolName};
use longshore_storage::store::Store as _;
use longshore_storage::store::sqlite::SqliteStore;

use longshore_test_kit::rng::Rng;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::support::{CHAIN, Fleet, ONE_STEP, SHARD, ScriptedWorker, claim, line, wait_for};

#[tokio::test]
async fn a_chain_is_submitted_executed_and_settled() {
    let mut fleet = Fleet::start().await;
    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    let run = fleet.submitted(CHAIN).await;
    for step in ["build", "test"] {
        let job = worker.next_job().await;
        assert_eq!((job.step.as_str(), job.attempt), (step, Attempt::FIRST));
        worker.run_job(&job).await;
        let settled = worker.control_matching(|control| matches!(control, Control::Settled { .. })).await;
        assert_eq!(settled.control, Control::Settled { claim: claim(&job) });
        assert_eq!((settled.incarnation, settled.epoch.0), (worker.incarnation, 1));
    }
    let view = fleet.settled(run).await;
    assert_eq!(view.summary.outcome, Some(RunOutcome::Passed));
    assert_eq!((view.summary.steps, view.summary.steps_settled), (2, 2));
    assert!(view.steps.iter().all(|step| step.phase == StepPhase::Settled && step.attempts.len() == 1));
    assert_eq!(fleet.text(&format!("/v1/runs/{run}/logs")).await, b"build | output of build\ntest | output of test\n");
    fleet.stop().await;
}

/// Records in which order queues are consumed and messages are published. Declaring takes a while, as over a network.
#[derive(Clone)]
struct RecordingBroker {
    broker: MemoryBroker,
    calls: mpsc::UnboundedSender<&'static str>,
}

impl Broker for RecordingBroker {
    fn declare<'a>(&'a self, queues: &'a [Queue]) -> BoxFuture<'a, Result<(), BrokerError>> {
        async move {
            for _ in 0..100 {
                tokio::task::yield_now().await;
            }
            self.broker.declare(queues).await
        }
        .boxed()
    }

    fn publish(&self, messages: Vec<Outgoing>) -> BoxFuture<'_, Result<(), PublishError>> {
        async move {
            self.calls.send("published").unwrap();
            self.broker.publish(messages).await
        }
        .boxed()
    }

    fn consume<'a>(&'a self, queue: &'a Queue, prefetch: u16) -> BoxFuture<'a, Result<Consumer, BrokerError>> {
        async move {
            let consumer = self.broker.consume(queue, prefetch).await;
            self.calls.send("consumed").unwrap();
            consumer
        }
        .boxed()
    }

    fn message_count<'a>(&'a self, queue: &'a Queue) -> BoxFuture<'a, Result<u32, BrokerError>> {
        async move { self.broker.message_count(queue).await }.boxed()
    }

    fn delete<'a>(&'a self, queue: &'a Queue) -> BoxFuture<'a, Result<(), BrokerError>> {
        async move { self.broker.delete(queue).await }.boxed()
    }

    fn connected(&self) -> bool {
        self.broker.connected()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async move {
            self.broker.close().await;
        }
        .boxed()
    }
}

/// A broker closes the channel if something is published to an exchange that does not exist yet.
#[tokio::test]
async fn p8_the_clock_starts_once_its_queue_is_consumed() {
    let fleet = Fleet::stopped(|_| {});
    let (calls, mut recorded) = mpsc::unbounded_channel();
    let broker = RecordingBroker { broker: fleet.broker.another(), calls };
    let coordinator = Coordinator::open(fleet.config(), Arc::new(broker)).await.unwrap();
    let stop = CancellationToken::new();
    let running = tokio::spawn(coordinator.run(stop.clone()));
    for expected in ["consumed", "consumed", "consumed", "published", "published"] {
        assert_eq!(wait_for("a call", recorded.recv()).await, Some(expected));
    }
    stop.cancel();
    wait_for("the end", running).await.unwrap().unwrap();
}

/// A submitted run must be executed even if the coordinator dies before it publishes the jobs.
#[tokio::test]
async fn p3_the_outbox_of_a_crashed_coordinator_is_published_first() {
    let mut fleet = Fleet::start().await;
    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    fleet.joined("w1").await;
    fleet.disconnect().await;
    let first = fleet.submitted(ONE_STEP).await;
    fleet.crash().await;
    let store = SqliteStore::open(&fleet.file()).await.unwrap();
    assert_eq!(store.outbox_rows().await.unwrap(), 1, "saved with the run, not confirmed");
    fleet.restart().await;
    let second = fleet.submitted(ONE_STEP).await;
    let jobs = [worker.next_job().await, worker.next_job().await];
    assert_eq!([jobs[0].run, jobs[1].run], [first, second], "the older message comes first");
    for job in &jobs {
        worker.run_job(job).await;
        worker.control_matching(|control| matches!(control, Control::Settled { .. })).await;
    }
    for run in [first, second] {
        assert_eq!(fleet.settled(run).await.summary.outcome, Some(RunOutcome::Passed));
    }
    let entries = store.entries_of(first).await.unwrap();
    let dispatched = entries.iter().filter(|entry| matches!(entry, Entry::Dispatched { .. })).count();
    assert_eq!(dispatched, 1, "publishing again is not a new dispatch: {entries:?}");
    fleet.stop().await;
}

/// The run has more rows of every kind than fit into one SQL statement, and as many confirmations arrive at once.
#[tokio::test]
async fn p3_a_large_run_is_saved_completely_and_its_outbox_is_emptied() {
    const STEPS: usize = 1_201;
    let fleet = Fleet::start().await;
    fleet.idle_worker("w1", u32::try_from(STEPS).unwrap()).await;
    let steps: Vec<String> = (1..=STEPS).map(|n| format!("  - {{name: s{n}, image: busybox, run: echo}}")).collect();
    let run = fleet.submitted(&format!("name: large\nsteps:\n{}", steps.join("\n"))).await;
    let view = fleet.show(run).await;
    let names: Vec<String> = view.steps.iter().map(|step| step.step.to_string()).collect();
    assert_eq!(names, (1..=STEPS).map(|n| format!("s{n}")).collect::<Vec<_>>());
    let store = SqliteStore::open(&fleet.file()).await.unwrap();
    assert_eq!(store.entries_of(run).await.unwrap().len(), 1 + STEPS, "submitted, and each step dispatched");
    assert_eq!(store.open_logs().await.unwrap().len(), STEPS);
    wait_for("every confirm", async {
        while store.outbox_rows().await.unwrap() > 0 {
            tokio::task::yield_now().await;
        }
    })
    .await;
    let queue = fleet.topology().pool_jobs(SHARD, &PoolName::default());
    assert_eq!(fleet.broker.message_count(&queue).await.unwrap() as usize, STEPS);
}

#[tokio::test]
async fn p5_the_first_claim_wins_and_the_second_worker_must_abandon() {
    let fleet = Fleet::start().await;
    let mut first = ScriptedWorker::join(&fleet, "w1").await;
    let run = fleet.submitted(ONE_STEP).await;
    let job = first.next_job().await;
    let mut second = ScriptedWorker::join(&fleet, "w2").await;
    first.event(Event::Accepted(claim(&job))).await;
    second.event(Event::Accepted(claim(&job))).await;
    let message = second.next_control().await;
    assert_eq!(message.control, Control::Abandon { claim: claim(&job) });
    // P12: the second worker's reports about the attempt change nothing.
    second.output(&claim(&job), vec![line(0, "not mine")]).await;
    second.finished(&job, Outcome::Failed { exit: 9 }, Offsets::default()).await;
    second.control_matching(|control| matches!(control, Control::Abandon { .. })).await;
    first.run_job(&job).await;
    let view = fleet.settled(run).await;
    assert_eq!(view.summary.outcome, Some(RunOutcome::Passed));
    assert_eq!(view.steps[0].attempts[0].worker, Some(first.id.clone()));
    assert_eq!(fleet.text(&format!("/v1/runs/{run}/logs?step=build")).await, b"output of build\n");
}

#[tokio::test]
async fn p9_a_missing_event_is_requested_and_records_replace_it() {
    let fleet = Fleet::start().await;
    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    let run = fleet.submitted(ONE_STEP).await;
    let job = worker.next_job().await;
    // The worker's `accepted` is lost: number 2 never arrives, number 3 does.
    worker.number += 1;
    let started = longshore_protocol::event::Started {
        claim: claim(&job),
        prepare_ms: 1,
        queue_to_start_ms: 1,
        container: "c".to_owned(),
    };
    worker.event(Event::Started(started)).await;
    worker.control_matching(|control| *control == Control::Sync).await;
    let record = AttemptRecord { claim: claim(&job), phase: Phase::Running };
    worker.event(Event::Records { records: vec![record] }).await;
    worker.finished(&job, Outcome::Failed { exit: 3 }, Offsets::default()).await;
    let view = fleet.settled(run).await;
    assert_eq!(view.steps[0].outcome, Some(Outcome::Failed { exit: 3 }));
    assert_eq!(view.steps[0].attempts.len(), 1);
}

#[tokio::test]
async fn p14_missing_output_is_requested_and_repeats_are_cut() {
    let fleet = Fleet::start().await;
    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    let run = fleet.submitted(ONE_STEP).await;
    let job = worker.next_job().await;
    worker.started(&job).await;
    let all = [line(0, "one"), line(4, "two"), line(8, "three")];
    let end = all[2].end();
    worker.output(&claim(&job), all[..1].to_vec()).await;
    // The second message is lost.
    worker.output(&claim(&job), all[2..].to_vec()).await;
    worker.finished(&job, Outcome::Passed, Offsets { stdout: end, stderr: 0 }).await;
    let stored = loop {
        let message = worker.control_matching(|control| matches!(control, Control::Resend { .. })).await;
        if let Control::Resend { stored, .. } = message.control {
            break stored;
        }
    };
    assert!(stored.stdout <= 4, "{stored:?}");
    // This message overlaps the stored output and starts in the middle of a line. Only the new bytes are stored.
    let mut piece = line(2, "e");
    piece.data.0 = b"e".to_vec();
    worker.output(&claim(&job), vec![line(0, "one"), piece, line(4, "two"), line(8, "three")]).await;
    worker.control_matching(|control| matches!(control, Control::Settled { .. })).await;
    assert_eq!(fleet.settled(run).await.summary.outcome, Some(RunOutcome::Passed));
    assert_eq!(fleet.text(&format!("/v1/runs/{run}/logs?step=build")).await, b"one\ntwo\nthree\n");
}

#[tokio::test]
async fn p12_output_that_comes_before_its_claim_is_requested_again() {
    let fleet = Fleet::start().await;
    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    let run = fleet.submitted(ONE_STEP).await;
    let job = worker.next_job().await;
    let lines = vec![line(0, "early")];
    worker.output(&claim(&job), lines.clone()).await;
    worker.started(&job).await;
    // Whichever message arrives first, the line is stored or requested again.
    worker.finished(&job, Outcome::Passed, Offsets { stdout: 6, stderr: 0 }).await;
    loop {
        match worker.next_control().await.control {
            Control::Resend { .. } => worker.output(&claim(&job), lines.clone()).await,
            Control::Settled { .. } => break,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(fleet.text(&format!("/v1/runs/{run}/logs?step=build")).await, b"early\n");
}

#[tokio::test]
async fn p1_unreadable_messages_become_dead_letters_and_the_next_ones_are_processed() {
    let fleet = Fleet::start().await;
    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    let topology = fleet.topology();
    let queues = [topology.events(SHARD), topology.heartbeats(SHARD), topology.output(SHARD)];
    for queue in &queues {
        worker.raw(queue, b"\xff garbage".to_vec()).await;
        worker.raw(queue, br#"{"v":2,"type":"tick"}"#.to_vec()).await;
    }
    let mut dead = fleet.broker.consume(&topology.dead_letters(), 10).await.unwrap();
    let mut seen = Vec::new();
    for _ in 0..queues.len() * 2 {
        let letter = wait_for("a dead letter", dead.next()).await.unwrap();
        assert!(letter.headers.contains_key(REASON_HEADER));
        seen.push(letter.headers[QUEUE_HEADER].clone());
        letter.ack().await.unwrap();
    }
    seen.sort();
    let mut expected: Vec<String> = queues.iter().flat_map(|queue| [queue.name.clone(), queue.name.clone()]).collect();
    expected.sort();
    assert_eq!(seen, expected);
    // The queues still work: a run needs events and output, and ticks need the heartbeats.
    let run = fleet.submitted(ONE_STEP).await;
    let job = worker.next_job().await;
    worker.run_job(&job).await;
    assert_eq!(fleet.settled(run).await.summary.outcome, Some(RunOutcome::Passed));
}

#[tokio::test]
async fn p8_a_silent_worker_is_lost_and_its_step_runs_elsewhere() {
    let fleet = Fleet::start_with(|config| {
        config.core.lease_ticks = 20;
        config.core.infra_backoff_ms = 1;
    })
    .await;
    let mut silent = ScriptedWorker::join(&fleet, "w1").await;
    let run = fleet.submitted(ONE_STEP).await;
    let job = silent.next_job().await;
    silent.started(&job).await;
    drop(silent);
    // The second worker also sends no heartbeats between its events, so it joins only after the first worker's lease
    // has expired.
    let mut events = fleet.events(&format!("/v1/runs/{run}/events"), None).await;
    while events.next().await.expect("the run has not ended").1["step"]["attempts"][0]["outcome"].is_null() {}
    let mut other = ScriptedWorker::join(&fleet, "w2").await;
    let again = other.next_job().await;
    assert_eq!((again.execution, again.attempt), (job.execution, Attempt(2)));
    other.run_job(&again).await;
    let view = fleet.settled(run).await;
    assert_eq!(view.summary.outcome, Some(RunOutcome::Passed));
    assert!(view.steps[0].attempts[0].outcome.as_ref().is_some_and(Outcome::is_infra));
    // P14: the lost attempt's log ends with a gap of unknown size.
    let log = fleet.text(&format!("/v1/runs/{run}/logs?step=build&attempt=1")).await;
    assert!(String::from_utf8(log).unwrap().contains("not known"));
}

#[tokio::test]
async fn p6_a_lost_job_is_dispatched_again() {
    let fleet = Fleet::start_with(|config| config.core.accept_deadline_ticks = 5).await;
    fleet.idle_worker("idle", 9).await;
    let run = fleet.submitted(ONE_STEP).await;
    let queue = fleet.topology().pool_jobs(SHARD, &PoolName::default());
    wait_for("the job in its queue", async {
        while fleet.broker.message_count(&queue).await.unwrap() == 0 {
            tokio::task::yield_now().await;
        }
    })
    .await;
    fleet.broker.delete(&queue).await.unwrap();
    // Attempts follow each other until a worker claims one.
    let mut events = fleet.events(&format!("/v1/runs/{run}/events"), None).await;
    while events.next().await.expect("the run has not ended").1["step"]["attempts"][1].is_null() {}
    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    let job = worker.next_job().await;
    assert!(job.attempt > Attempt::FIRST, "the first job is lost");
    worker.run_job(&job).await;
    let view = fleet.settled(run).await;
    assert_eq!(view.summary.outcome, Some(RunOutcome::Passed));
    assert_eq!(view.steps[0].attempts[0].outcome, None, "a lost job is not a failure");
}

/// Two processes with one file: the second one waits, then takes over.
#[tokio::test]
async fn p21_a_standby_takes_over_when_the_epoch_lapses() {
    let mut fleet = Fleet::start().await;
    let second = Coordinator::open(fleet.config(), Arc::new(fleet.broker.another())).await.unwrap();
    let router = second.router();
    let mut leading = second.leading();
    let stop = CancellationToken::new();
    let running = tokio::spawn(second.run(stop.clone()));
    let run = fleet.submitted(CHAIN).await;
    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    let job = worker.next_job().await;
    worker.run_job(&job).await;
    worker.control_matching(|control| matches!(control, Control::Settled { .. })).await;
    assert!(!*leading.borrow(), "only one leads");
    fleet.crash().await;
    wait_for("the takeover", leading.wait_for(|leading| *leading)).await.unwrap();
    fleet.router = router;
    let job = worker.next_job().await;
    worker.run_job(&job).await;
    // P3: the standby publishes unconfirmed messages again, with its own epoch.
    let settled = worker.control_matching(|control| *control == Control::Settled { claim: claim(&job) }).await;
    assert_eq!(settled.epoch.0, 2);
    assert_eq!(fleet.settled(run).await.summary.outcome, Some(RunOutcome::Passed));
    stop.cancel();
    running.await.unwrap().unwrap();
}

/// A seed chooses when the coordinator is killed. Each step still settles exactly once.
#[tokio::test]
async fn a_run_settles_although_its_coordinator_is_killed_repeatedly() {
    let seed = Rng::seed();
    let mut random = Rng::new(seed);
    for round in 0..5 {
        println!("round {round}");
        let mut fleet = Fleet::start().await;
        let mut worker = ScriptedWorker::join(&fleet, "w1").await;
        let run = fleet
            .submitted(
                "name: many\nsteps:\n  - {name: a, image: busybox, run: echo}\n  - {name: b, from: a, run: echo}\n  \
                 - {name: c, from: a, run: echo}\n  - {name: d, image: busybox, run: echo, needs: [b, c]}\n",
            )
            .await;
        let mut jobs = BTreeMap::new();
        while jobs.len() < 4 {
            let job = worker.next_job().await;
            // P4: a job may come twice, and a worker that has its record drops it.
            if jobs.insert(job.execution, job.attempt).is_some() {
                continue;
            }
            if random.percent(50) {
                fleet.crash().await;
                fleet.restart().await;
            }
            worker.started(&job).await;
            for _ in 0..random.below(20) {
                tokio::task::yield_now().await;
            }
            if random.percent(50) {
                fleet.crash().await;
            }
            let lines = vec![line(0, "x")];
            worker.output(&claim(&job), lines.clone()).await;
            worker.finished(&job, Outcome::Passed, Offsets { stdout: 2, stderr: 0 }).await;
            if fleet.is_down() {
                fleet.restart().await;
            }
            // Like a real worker, answer the coordinator's commands until it allows the attempt to be forgotten (P9,
            // P14).
            loop {
                match worker.next_control().await.control {
                    // After a crash, messages may come in another order, which looks like a gap.
                    Control::Sync => {
                        let finished = worker.result(&job, Outcome::Passed, Offsets { stdout: 2, stderr: 0 });
                        let record = AttemptRecord { claim: claim(&job), phase: Phase::Finished(Box::new(finished)) };
                        worker.event(Event::Records { records: vec![record] }).await;
                    }
                    Control::Resend { .. } => worker.output(&claim(&job), lines.clone()).await,
                    Control::Settled { claim: settled } if settled == claim(&job) => break,
                    _ => {}
                }
            }
        }
        assert!(jobs.values().all(|attempt| *attempt == Attempt::FIRST), "seed {seed}: {jobs:?}");
        let view = fleet.settled(run).await;
        assert_eq!(view.summary.outcome, Some(RunOutcome::Passed), "seed {seed}");
        let store = SqliteStore::open(&fleet.file()).await.unwrap();
        let entries = store.entries_of(run).await.unwrap();
        let settled = entries.iter().filter(|entry| matches!(entry, Entry::Settled { .. })).count();
        assert_eq!(settled, 4, "seed {seed}: {entries:?}");
        for step in ["a", "b", "c", "d"] {
            assert_eq!(fleet.text(&format!("/v1/runs/{run}/logs?step={step}")).await, b"x\n", "seed {seed}");
        }
    }
}

#[tokio::test]
async fn p3_confirmed_messages_leave_the_outbox_even_if_nothing_else_happens() {
    let mut fleet = Fleet::start().await;
    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    let run = fleet.submitted(ONE_STEP).await;
    let job = worker.next_job().await;
    worker.run_job(&job).await;
    worker.control_matching(|control| matches!(control, Control::Settled { .. })).await;
    fleet.settled(run).await;
    // The last confirm has no transaction of its own. The next renewal of the epoch deletes its row.
    let store = SqliteStore::open(&fleet.file()).await.unwrap();
    wait_for("an empty outbox", async {
        while store.outbox_rows().await.unwrap() > 0 {
            tokio::task::yield_now().await;
        }
    })
    .await;
    store.close().await;
    fleet.stop().await;
}
