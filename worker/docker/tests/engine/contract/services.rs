//! Tests the service containers that run beside a step.

use longshore_engine::{ContainerName, ContainerSpec, Engine, EngineError, Probed, ServiceExit};
use longshore_protocol::features::{Probe, Service, Shape};
use longshore_protocol::job::Resources;

use crate::contract::bench::{Bench, IMAGE, PATIENCE, create, read};

/// The service `db`.
pub fn service(script: &str) -> Service {
    Service {
        name: "db".to_owned(),
        image: IMAGE.to_owned(),
        build: None,
        command: ["/bin/sh", "-c", script].map(str::to_owned).to_vec(),
        env: [("WORD".to_owned(), "up".to_owned())].into(),
        probe: None,
        ready_timeout_ms: 0,
        resources: Resources::default(),
        shape: Shape::default(),
        privileged: false,
        docker: false,
    }
}

pub fn with_db(spec: ContainerSpec) -> ContainerSpec {
    ContainerSpec { hosts: vec!["db".to_owned()], ..spec }
}

pub async fn until_ready<E: Engine>(engine: &E, step: &ContainerName, probe: &Probe) {
    let ready = async { while engine.probe_service(step, "db", probe).await.unwrap() != Probed::Ready {} };
    tokio::time::timeout(PATIENCE, ready).await.unwrap();
}

fn command(argv: &[&str]) -> Probe {
    Probe::Command(argv.iter().map(ToString::to_string).collect())
}

pub async fn a_service_is_probed_read_and_removed<E: Engine>(bench: Bench<E>) {
    let engine = &bench.engine;
    let spec = with_db(bench.spec("test ! -e /ready; grep db /etc/hosts"));
    bench.create(&spec).await;
    for _ in 0..2 {
        engine.start_service(&spec.name, &service("echo $WORD; echo > /ready; sleep 1000")).await.unwrap();
    }
    until_ready(engine, &spec.name, &command(&["test", "-e", "/ready"])).await;
    for probe in [command(&["false"]), command(&["no-such-program"]), Probe::Port(1)] {
        let probed = engine.probe_service(&spec.name, "db", &probe).await.unwrap();
        assert!(matches!(&probed, Probed::NotReady(why) if !why.is_empty()), "{probe:?}: {probed:?}");
    }
    assert!(read(bench.start(&spec).await).await.text().contains("127.0.0.1\tdb\n"));
    assert_eq!(engine.service_exit(&spec.name, "db").await.unwrap(), None);
    assert_eq!(engine.service_log(&spec.name, "db", 100).await.unwrap(), b"up\n");
    assert!(engine.service_exit(&spec.name, "db").await.unwrap().is_some(), "more output could follow");
    assert_eq!(bench.containers().await, std::slice::from_ref(&spec.name));

    engine.remove_services(&spec.name).await.unwrap();
    assert!(matches!(engine.service_exit(&spec.name, "db").await, Err(EngineError::Gone { .. })));
    bench.clean().await;
}

pub async fn a_service_that_ends_is_never_ready<E: Engine>(bench: Bench<E>) {
    let engine = &bench.engine;
    let spec = with_db(bench.spec("true"));
    bench.create(&spec).await;
    engine.start_service(&spec.name, &service("seq 100 >&2; exit 5")).await.unwrap();
    let ended = async {
        while engine.service_exit(&spec.name, "db").await.unwrap().is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, ended).await.unwrap();
    engine.start_service(&spec.name, &service("sleep 1000")).await.unwrap();
    assert_eq!(engine.service_exit(&spec.name, "db").await.unwrap(), Some(ServiceExit { code: 5, oom_killed: false }));
    assert_ne!(engine.probe_service(&spec.name, "db", &command(&["true"])).await.unwrap(), Probed::Ready);
    assert_eq!(engine.service_log(&spec.name, "db", 7).await.unwrap(), b"99\n100\n");

    let wrong = Service { name: "wrong".to_owned(), command: vec!["no-such-program".to_owned()], ..service("") };
    let refused = engine.start_service(&spec.name, &wrong).await;
    assert!(matches!(refused, Err(EngineError::CannotStart { .. })), "{refused:?}");
    bench.clean().await;
}

pub async fn services_of_a_dead_worker_go_with_their_container<E: Engine>(bench: Bench<E>) {
    let spec = with_db(bench.spec("true"));
    let name = spec.name.clone();
    let life = bench.before_its_death(async move |engine| {
        create(&engine, &spec).await;
        engine.start_service(&spec.name, &service("sleep 1000")).await.unwrap();
    });
    life.await;
    assert_eq!(bench.begun().await.service_exit(&name, "db").await.unwrap(), None);
    bench.engine.destroy(&name).await.unwrap();
    assert!(matches!(bench.engine.service_exit(&name, "db").await, Err(EngineError::Gone { .. })));
    bench.clean().await;
}
