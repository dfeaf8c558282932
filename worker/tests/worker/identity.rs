//! P10: a worker's identity across starts, and what it adopts.

use std::path::Path;
use std::time::Duration;

use longshore_engine::prelude::*;
use longshore_engine::{CommandSpec, ContainerName, ContainerSpec};
use longshore_fake_engine::FakeEngine;
use longshore_protocol::control::Control;
use longshore_protocol::event::{Event, Phase};
use longshore_protocol::job::{Network, Resources};
use longshore_protocol::output::{Offsets, Stream};
use longshore_protocol::{Attempt, ExecutionId, Fence, Outcome, WorkerId};
use longshore_worker::{Config, WorkerError};

use crate::fleet::{Fleet, claim, claims};
use crate::process::Process;
use crate::tap::{Mode, Tap};

#[tokio::test]
async fn p10_a_second_process_on_the_same_directory_is_refused() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let error = fleet.start_with(fleet.config()).await.err().unwrap();
    assert!(matches!(error, WorkerError::Locked { .. }), "{error}");
    assert!(error.to_string().contains(&fleet.state().display().to_string()), "{error}");
    worker.stop().await;
}

#[tokio::test]
async fn p10_each_start_is_an_incarnation_of_the_same_worker() {
    let mut fleet = Fleet::new().await;
    let (first, _) = fleet.started().await;
    let id = first.id.clone();
    let incarnation = first.incarnation;
    first.stop().await;
    let (second, _) = fleet.started().await;
    assert_eq!(second.id, id);
    assert_eq!(second.incarnation.start, incarnation.start + 1);
    assert_ne!(second.incarnation.nonce, incarnation.nonce);
    second.crash().await;
    let (third, _) = fleet.started().await;
    assert_eq!(third.incarnation.start, incarnation.start + 2);
    third.stop().await;
}

#[tokio::test]
async fn p10_the_incarnation_reveals_a_cloned_disk() {
    let mut fleet = Fleet::new().await;
    let (first, _) = fleet.started().await;
    first.stop().await;
    let clone = fleet.dir.path().join("clone");
    copy(&fleet.state(), &clone);
    let (original, _) = fleet.started().await;
    let cloned = fleet.start_with(Config { state_dir: clone, ..fleet.config() }).await.unwrap();
    assert_eq!(cloned.id, original.id);
    assert_eq!(cloned.incarnation.start, original.incarnation.start);
    assert_ne!(cloned.incarnation.nonce, original.incarnation.nonce, "this is how the coordinator tells");
    cloned.stop().await;
    original.stop().await;
}

#[tokio::test]
async fn p10_a_worker_id_is_bound_to_its_engine() {
    let mut fleet = Fleet::new().await;
    let (first, _) = fleet.started().await;
    first.stop().await;
    let tap = Tap::new(fleet.broker.another());
    let error = Process::start(fleet.config(), tap, FakeEngine::new("other")).await.err().unwrap();
    assert!(matches!(error, WorkerError::OtherEngine { .. }), "{error}");
}

/// Docker's id changes with an upgrade from 20.10 to 24 or later.
#[tokio::test]
async fn p10_an_engine_with_a_new_id_is_recognized_by_what_it_has() {
    let mut fleet = Fleet::new().await;
    let marks = fleet.engine.hold("mark");
    let (worker, hello) = fleet.started().await;
    let id = worker.id.clone();
    marks.reached().await;
    // After marking the Engine, the worker asks it for its id.
    let asks = fleet.engine.hold("info");
    drop(marks);
    asks.reached().await;
    drop(asks);
    // The stopped worker leaves only its mark on the Engine.
    worker.stop().await;
    fleet.engine.rename("after the upgrade");
    let (worker, again) = fleet.started().await;
    // The fleet still gets the old id, because it knows snapshots by it.
    assert_eq!((&worker.id, &again.engine), (&id, &hello.engine));

    // The id may also change while the worker runs.
    let asks = fleet.engine.hold("holds");
    fleet.engine.rename("after the next one");
    asks.reached().await;
    drop(asks);
    let job = fleet.job("a", "exit 3");
    let reported = fleet.run_job(&job).await;
    assert_eq!(reported.result.outcome, Outcome::Failed { exit: 3 });
    worker.stop().await;
}

#[tokio::test]
async fn p10_a_finished_attempt_is_listed_and_reported_again_with_a_new_number() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    worker.tap.set(".output", Mode::Hold);
    let job = fleet.job("a", "echo one; echo two >&2; exit 3");
    let reported = fleet.run_job(&job).await;
    // The attempt's output was never published and is only on the disk.
    worker.crash().await;

    let (worker, hello) = fleet.started().await;
    assert_eq!(claims(&hello.records), [claim(&job)]);
    assert_eq!(hello.records[0].phase, Phase::Finished(Box::new(reported.clone())));
    let again = fleet.message().await;
    assert_eq!((again.number, again.incarnation), (2, worker.incarnation));
    assert_eq!(again.event, Event::Finished(reported.clone()));
    let log = fleet.log(&claim(&job), Offsets::default(), reported.result.output).await;
    assert_eq!((log.text(Stream::Stdout).as_str(), log.text(Stream::Stderr).as_str()), ("one\n", "two\n"));

    fleet.control(&worker, Control::Settled { claim: claim(&job) }).await;
    fleet.wait_until_settled(&worker).await;
    worker.stop().await;
    let (worker, hello) = fleet.started().await;
    assert_eq!(hello.records, []);
    worker.stop().await;
}

#[tokio::test]
async fn p10_an_unsent_finished_is_reported_by_the_next_incarnation() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "await go; exit 4");
    fleet.start_job(&job).await;
    worker.tap.set(".events", Mode::Hold);
    fleet.engine.raise("go");
    worker.tap.holds("\"finished\"").await;
    worker.crash().await;

    let (worker, hello) = fleet.started().await;
    let Phase::Finished(finished) = &hello.records[0].phase else { panic!("{hello:?}") };
    assert_eq!(finished.result.outcome, Outcome::Failed { exit: 4 });
    worker.stop().await;
}

#[tokio::test]
async fn the_sweep_leaves_containers_of_other_workers() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let own = worker.id.clone();
    worker.stop().await;
    let names: Vec<ContainerName> = [own.as_str(), "other"].into_iter().map(container).collect();
    fleet.engine.ensure_image("base").await.unwrap();
    for name in &names {
        let spec = ContainerSpec {
            shape: longshore_protocol::features::Shape::default(),
            hosts: Vec::new(),
            wants_root: false,
            name: name.clone(),
            image: "base:latest".to_owned(),
            command: CommandSpec {
                provided: longshore_engine::Provided::default(),
                attempt: "another".to_owned(),
                argv: vec!["true".to_owned()],
                env: Vec::new(),
                workdir: None,
                user: None,
                limit: Duration::from_mins(1),
                lease: None,
            },
            resources: Resources::default(),
            network: Network::None,
            tenant: "default".to_owned(),
        };
        fleet.engine.create(&spec).await.unwrap();
    }
    let (worker, _) = fleet.started().await;
    assert_eq!(fleet.containers().await, [names[1].to_string()]);
    worker.stop().await;
}

fn container(owner: &str) -> ContainerName {
    let owner: WorkerId = owner.parse().unwrap();
    let execution = ExecutionId::of_step(longshore_protocol::RunId::new(), &"old".into());
    ContainerName::of(&Fence { execution, attempt: Attempt::FIRST, owner })
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}
