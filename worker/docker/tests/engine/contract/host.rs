//! Tests how an Engine describes itself, and how it is set up for a worker.

use longshore_engine::{Engine, ExecMode};

use crate::contract::bench::Bench;

pub async fn info_names_the_engine<E: Engine>(bench: Bench<E>) {
    let info = bench.engine.info().await.unwrap();
    assert!(!info.id.as_str().is_empty() && !info.version.is_empty() && !info.data_root.is_empty(), "{info:?}");
    assert!(!info.storage_driver.is_empty() && info.api_version.starts_with("1."), "{info:?}");
    assert_eq!(bench.engine.info().await.unwrap(), info);
}

pub async fn commands_run_by_a_supervisor<E: Engine>(bench: Bench<E>) {
    assert_eq!(bench.begun().await.exec_mode().await.unwrap(), ExecMode::Supervised);
    bench.clean().await;
}

pub async fn p10_a_container_shows_that_its_worker_was_here<E: Engine>(bench: Bench<E>) {
    assert!(!bench.engine.holds(&bench.duty.worker).await.unwrap());
    bench.create(&bench.spec("true")).await;
    assert!(bench.engine.holds(&bench.duty.worker).await.unwrap());
    bench.clean().await;
}
