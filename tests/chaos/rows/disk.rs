//! Full disks.

use std::path::Path;
use std::time::Instant;

use longshore_tests::disk::SmallDisk;
use longshore_tests::private_services::{PrivateServices, import_base_images};

use crate::scenario::{SHORT_LEASE_SECS, Scenario, WORKERS};
use crate::table::Counts;
use crate::testbed::Testbed;

/// The size of the disk for a worker's records and spools, or for a coordinator's journal and logs. These tests' loads
/// need a few MiB, and a worker pushes a snapshot only if 64 MiB remain free.
const STATE_SIZE: &str = "128m";

/// The size of the disk for a Docker Engine's images and containers.
const ENGINE_SIZE: &str = "256m";

/// How long the disk stays full: long enough for a write to fail and a step to be retried, and shorter than three
/// attempts.
const FULL_SECS: u32 = 5;

pub(crate) async fn worker(testbed: Testbed) -> Counts {
    let fleet = Scenario::fleet(&testbed, SHORT_LEASE_SECS, &[]).prepare();
    // Mount a small disk for each worker, because either of them may run the step.
    let disks = WORKERS.map(|name| SmallDisk::mount(fleet.worker_state(name), STATE_SIZE));
    let mut scenario = Scenario::start_fleet(testbed, fleet).await;
    let run = scenario.start_load(20).await;
    let victim = scenario.worker_of(run, "long").await;
    let disk = &disks[usize::from(victim == WORKERS[1])];
    fill_and_free(&mut scenario, disk).await;
    scenario.finish().await
}

pub(crate) async fn engine(testbed: Testbed) -> Counts {
    let services = PrivateServices::new("chaos-engine");
    let disk = SmallDisk::mount(Path::new(services.path()), ENGINE_SIZE);
    services.start("docker-1");
    let docker = services.env("LONGSHORE_TEST_DOCKER_1");
    import_base_images(&docker);
    let fleet = Scenario::fleet_beside(&testbed, &docker, SHORT_LEASE_SECS).prepare();
    let mut scenario = Scenario::start_fleet(testbed, fleet).await;
    scenario.files = false;
    scenario.start_load(20).await;
    fill_and_free(&mut scenario, &disk).await;
    scenario.finish().await
}

pub(crate) async fn coordinator(testbed: Testbed) -> Counts {
    let fleet = Scenario::fleet(&testbed, SHORT_LEASE_SECS, &[]).prepare();
    let disk = SmallDisk::mount(&fleet.coordinator_state(), STATE_SIZE);
    let mut scenario = Scenario::start_fleet(testbed, fleet).await;
    scenario.start_load(20).await;
    fill_and_free(&mut scenario, &disk).await;
    scenario.finish().await
}

async fn fill_and_free(scenario: &mut Scenario, disk: &SmallDisk) {
    let bytes = disk.keep_full(FULL_SECS).await;
    scenario.prove(disk.is_full(), format!("filled with {} MiB, full for {FULL_SECS} s", bytes >> 20));
    disk.free();
    let freed = Instant::now();
    scenario.recovers_with_a_new_run(freed).await;
}
