//! Workers, the coordinator, RabbitMQ and Docker fail in the middle of a run. Nothing is lost, and every step settles
//! once with its true outcome.

use longshore_core::view::{RunOutcome, StepView};
use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_protocol::broker::{Broker, Outgoing};
use longshore_protocol::topology::Topology;
use longshore_protocol::{InfraCause, Outcome, Shard};
use longshore_tests::engine::{containers, docker};
use longshore_tests::private_services::{PrivateServices, import_base_images};
use longshore_tests::process::Process;
use longshore_tests::wait::within_patience;
use longshore_tests::{Fleet, services};
use serde_json::Value;

/// The first attempt of the step never ends by itself, the second one passes.
const PASSES_ON_SECOND_ATTEMPT: &str = r#"
name: survives
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - name: step
    run: |
      echo "attempt $LONGSHORE_ATTEMPT"
      test "$LONGSHORE_ATTEMPT" != 1 || sleep 600
  - name: child
    from: step
    run: echo child
"#;

#[tokio::test]
async fn p8_a_step_whose_worker_was_killed_is_retried_elsewhere() {
    let mut fleet = Fleet::new().worker("one", 1).worker("two", 2).start().await;
    let one = fleet.worker_id("one").await;
    let run = fleet.submit(PASSES_ON_SECOND_ATTEMPT).await.id;
    fleet.run(run).prints("step", "attempt 1").await;
    let owner = fleet.run(run).step("step").await.attempts[0].worker.clone().expect("it runs somewhere");
    let victim = if owner == one { "one" } else { "two" };
    fleet.kill_worker(victim).await;

    fleet.run(run).settles(RunOutcome::Passed).await;
    let step = fleet.run(run).step("step").await;
    assert_eq!(step.attempts.len(), 2);
    assert!(matches!(step.attempts[0].outcome, Some(Outcome::Infra { .. })), "{step:?}");
    assert_ne!(step.attempts[1].worker.as_ref(), Some(&owner), "retried elsewhere");
    assert_eq!(fleet.run(run).log("step").await, "attempt 2\n");
    // The restarted worker removes its old containers (P10): the checker finds none.
    fleet.start_worker(victim).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn p10_a_restarted_worker_without_supervisors_gives_up_its_steps_at_once() {
    let mut fleet = Fleet::new().worker("one", 1).args(&["--direct"]).start().await;
    let run = fleet.submit(PASSES_ON_SECOND_ATTEMPT).await.id;
    fleet.run(run).prints("step", "attempt 1").await;
    fleet.run(run).until_running("step").await;
    fleet.kill_worker("one").await;
    fleet.start_worker("one").await;
    fleet.run(run).settles(RunOutcome::Passed).await;
    assert_eq!(fleet.run(run).step("step").await.attempts.len(), 2);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn p11_a_terminated_worker_hands_back_its_step_and_removes_its_containers() {
    let fleet = Fleet::new().worker("one", 1).args(&["--drain", "0"]);
    let mut fleet = fleet.worker("two", 2).args(&["--drain", "0"]).start().await;
    let one = fleet.worker_id("one").await;
    let run = fleet.submit(PASSES_ON_SECOND_ATTEMPT).await.id;
    fleet.run(run).prints("step", "attempt 1").await;
    let step = fleet.run(run).step("step").await;
    let owner = step.attempts[0].worker.clone().expect("it runs somewhere");
    let leaving = if owner == one { "one" } else { "two" };
    fleet.terminate_worker(leaving).await;
    // Check without waiting, because nothing would remove a container that is still there now.
    let left = containers(fleet.engine_of(leaving), &format!("longshore.{owner}."));
    assert!(left.is_empty(), "{left:?}");

    fleet.run(run).settles(RunOutcome::Passed).await;
    let step = fleet.run(run).step("step").await;
    assert_eq!(step.attempts.len(), 2, "{step:?}");
    let handed_back = step.attempts[0].outcome.as_ref().and_then(Outcome::cause) == Some(InfraCause::HandedBack);
    assert!(handed_back, "the worker reported it, so nobody waited for its lease: {step:?}");
    assert_ne!(step.attempts[1].worker.as_ref(), Some(&owner), "retried elsewhere");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_terminated_worker_lets_its_step_finish_first() {
    let mut fleet = Fleet::new().worker("one", 1).args(&["--drain", "600"]).start().await;
    let run = fleet
        .submit(
            r#"
name: leaves
steps:
  - name: step
    image: "longshore-test/busybox:latest"
    run: |
      echo "attempt $LONGSHORE_ATTEMPT"
      sleep 2
      echo done
"#,
        )
        .await
        .id;
    fleet.run(run).prints("step", "attempt 1").await;
    fleet.terminate_worker("one").await;
    fleet.run(run).settles(RunOutcome::Passed).await;
    assert_eq!(fleet.run(run).log("step").await, "attempt 1\ndone\n");
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: waits for a lease"]
async fn p6_steps_queued_for_a_dead_worker_run_on_its_neighbour() {
    // The lease is so long that the children are dispatched before the dead worker is noticed.
    let fleet = Fleet::new().lease_secs(20).worker_at("one", &services::env("LONGSHORE_TEST_DOCKER_1"), 1);
    let mut fleet = fleet.worker_at("two", &services::env("LONGSHORE_TEST_DOCKER_1"), 1).start().await;
    let one = fleet.worker_id("one").await;
    let two = fleet.worker_id("two").await;
    let run = fleet
        .submit(
            r#"
name: neighbours
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - name: root
    run: |
      echo root > /made
      echo made
      while test ! -e /go; do sleep 1; done
  - name: child
    from: root
    matrix: {n: [1, 2]}
    run: cat /made
"#,
        )
        .await
        .id;
    fleet.run(run).prints("root", "made").await;
    let owner = fleet.run(run).step("root").await.attempts[0].worker.clone();
    let (victim, dead, alive) = if owner.as_ref() == Some(&one) { ("two", two, one) } else { ("one", one, two) };
    fleet.kill_worker(victim).await;
    let run = fleet.run(run);
    docker(&services::env("LONGSHORE_TEST_DOCKER_1"), &["exec", &run.container("root").await, "touch", "/go"]);

    let view = run.settles(RunOutcome::Passed).await;
    let last = |step: &StepView| step.attempts.last().and_then(|attempt| attempt.worker.clone());
    assert!(view.steps.iter().all(|step| last(step).as_ref() == Some(&alive)), "{view:#?}");
    // With one slot each, one of the two children was dispatched to the dead worker. That attempt was never claimed, so
    // it has no outcome.
    let entries = fleet.journal_entries(&run.id.to_string()).await;
    let to_the_dead = |entry: &Value| entry["type"] == "dispatched" && entry["queue"]["name"] == dead.to_string();
    assert!(entries.iter().any(to_the_dead), "{entries:#?}");
    let mut unclaimed = view.steps.iter().flat_map(|step| &step.attempts).filter(|attempt| attempt.worker.is_none());
    assert!(unclaimed.all(|attempt| attempt.outcome.is_none()), "{view:#?}");
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: starts a RabbitMQ of its own"]
async fn p9_killing_rabbitmq_loses_no_line_and_retries_no_step() {
    let services = PrivateServices::new("broker-restart");
    services.start("rabbitmq");
    let fleet = Fleet::new().amqp(&services.env("LONGSHORE_TEST_AMQP")).worker("one", 1).start().await;
    let run = fleet
        .submit(
            r#"
name: restarts
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - name: first
    run: |
      for i in $(seq 1 80); do echo "line $i"; sleep 0.1; done
  - name: second
    from: first
    run: echo second
"#,
        )
        .await;
    // Wait until more than 4 s after the last queue was declared. RabbitMQ 3.10 keeps a quorum queue's registration in
    // memory for up to 3 s (the write cache of Erlang's dets). If it is killed before that, the queue has no leader.
    run.prints("first", "line 45").await;
    services.kill("rabbitmq");
    services.restart("rabbitmq");
    let view = run.settles(RunOutcome::Passed).await;
    assert!(view.steps.iter().all(|step| step.attempts.len() == 1), "{view:#?}");
    let lines: Vec<_> = (1..=80).map(|i| format!("line {i}\n")).collect();
    assert_eq!(run.log("first").await, lines.concat());
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn p3_killing_the_coordinator_retries_no_step() {
    let mut fleet = Fleet::new().worker("one", 1).worker("two", 2).start().await;
    let run = fleet
        .submit(
            r#"
name: survives
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - name: first
    run: |
      for i in $(seq 1 50); do echo "line $i"; sleep 0.1; done
  - name: second
    from: first
    run: echo second
  - name: third
    from: second
    run: echo third
"#,
        )
        .await
        .id;
    fleet.run(run).prints("first", "line 3").await;
    fleet.kill_coordinator().await;
    fleet.start_coordinator().await;
    let view = fleet.run(run).settles(RunOutcome::Passed).await;
    assert!(view.steps.iter().all(|step| step.attempts.len() == 1), "{view:?}");
    let lines: Vec<_> = (1..=50).map(|i| format!("line {i}\n")).collect();
    let expected = lines.concat();
    assert_eq!(fleet.run(run).log("first").await, expected);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn p1_garbage_on_every_queue_is_dead_lettered_and_runs_continue() {
    let mut fleet = Fleet::new().worker("one", 1).start().await;
    let topology = Topology::new(fleet.prefix(), std::time::Duration::from_secs(10));
    let worker = fleet.worker_id("one").await;
    let broker = AmqpBroker::new(fleet.amqp(), "garbage").expect("the tests' broker");
    let queues = [
        topology.events(Shard(0)),
        topology.heartbeats(Shard(0)),
        topology.output(Shard(0)),
        topology.control(&worker),
        topology.worker_jobs(Shard(0), &worker),
    ];
    let bodies: [&[u8]; 4] =
        [b"\xff\xfe garbage", b"{}", br#"{"v":99,"type":"hello"}"#, br#"{"v":1,"type":"nonsense"}"#];
    let garbage = queues.iter().flat_map(|queue| bodies.map(|body| Outgoing::new(queue.address(), body.to_vec())));
    let garbage: Vec<_> = garbage.collect();
    let sent = garbage.len();
    broker.publish(garbage).await.expect("every queue exists");

    let run =
        fleet.submit("{name: after, steps: [{name: s, image: 'longshore-test/busybox:latest', run: echo on}]}").await;
    run.settles(RunOutcome::Passed).await;

    let mut dead = broker.consume(&topology.dead_letters(), 100).await.expect("the dead letters are a queue");
    for _ in 0..sent {
        let letter = within_patience(dead.next()).await;
        let letter = letter.expect("every piece of garbage is dead-lettered").expect("the broker is there");
        assert!(letter.headers.contains_key("x-longshore-reason"), "{:?}", letter.headers);
        letter.ack().await.expect("the connection holds");
    }
    broker.close().await;
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: starts a RabbitMQ of its own"]
async fn coordinator_and_worker_wait_for_rabbitmq_at_start() {
    let services = PrivateServices::new("late-rabbitmq");
    services.start("rabbitmq");
    let amqp = services.env("LONGSHORE_TEST_AMQP");
    services.kill("rabbitmq");

    let mut fleet = Fleet::new().amqp(&amqp).worker("one", 1).prepare();
    fleet.spawn_coordinator();
    fleet.spawn_worker("one");
    fleet.coordinator().prints("broker").await;
    let mut doctor = Process::start("doctor", &["doctor", "--amqp", &amqp].map(str::to_owned));
    let line = doctor.prints("RabbitMQ").await;
    assert!(line.contains("problem") || line.contains('✗'), "{line}");

    services.restart("rabbitmq");
    fleet.coordinator().prints("longshore coordinator: ready").await;
    fleet.worker("one").prints("longshore worker: ready").await;
    let run =
        fleet.submit("{name: late, steps: [{name: s, image: 'longshore-test/busybox:latest', run: echo on}]}").await;
    run.settles(RunOutcome::Passed).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: starts an Engine of its own"]
async fn a_step_whose_docker_daemon_was_killed_fails_with_infra_and_is_retried() {
    let services = PrivateServices::new("dying-docker");
    services.start("docker-1");
    let docker = services.env("LONGSHORE_TEST_DOCKER_1");
    import_base_images(&docker);

    let fleet = Fleet::new().worker_at("one", &docker, 2).start().await;
    let run = fleet.submit(PASSES_ON_SECOND_ATTEMPT).await;
    run.prints("step", "attempt 1").await;
    services.kill("docker-1");
    // The step survives under its supervisor until the new daemon, which has no `live-restore`, ends it.
    services.restart("docker-1");
    run.until("the first attempt ended", |view| view.steps[0].attempts[0].outcome.is_some()).await;
    run.settles(RunOutcome::Passed).await;
    let step = run.step("step").await;
    assert!(matches!(step.attempts[0].outcome, Some(Outcome::Infra { .. })), "{step:?}");
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: starts an Engine of its own"]
async fn a_full_disk_at_commit_fails_the_step_with_infra_and_leaves_no_container() {
    let services = PrivateServices::new("full-disk");
    services.limit_disk("64m");
    services.start("docker-1");
    let docker = services.env("LONGSHORE_TEST_DOCKER_1");
    import_base_images(&docker);

    let fleet = Fleet::new().worker_at("one", &docker, 2).start().await;
    let run = fleet
        .submit(
            r#"
name: full
defaults: {image: "longshore-test/busybox:latest"}
steps:
  - name: fills
    snapshot: always
    run: dd if=/dev/urandom of=/big bs=1M count=35
  - name: child
    from: fills
    run: echo never
"#,
        )
        .await;
    run.settles(RunOutcome::Infra).await;
    let outcome = run.step("fills").await.outcome.expect("settled");
    let Outcome::Infra { stage, reason, .. } = &outcome else { panic!("{outcome}") };
    assert_eq!(stage.to_string(), "snapshot", "{outcome}");
    assert!(reason.contains("disk"), "{outcome}");
    fleet.check_and_stop().await;
}
