//! `examples/docker.yaml`: a Docker Engine as a privileged service.

use longshore_coordinator::core::view::RunOutcome;
use longshore_tests::engine::{docker, images, try_docker};
use longshore_tests::examples::{example, make_image, provide_busybox};
use longshore_tests::fan_out::BUSYBOX;

use super::NOT_CHECKED;
use crate::engines;
use crate::scenario::Scenario;

pub(super) async fn in_a_step() -> String {
    let engines = &engines::shared()[..2];
    // A machine that itself lacks a capability, as some sandboxes do, starts no privileged container.
    let tried = try_docker(&engines[0], &["run", "--rm", "--privileged", "--network", "none", BUSYBOX, "true"]);
    if !tried.status.success() {
        return format!("{NOT_CHECKED}: `docker run --privileged`: {}", String::from_utf8_lossy(&tried.stderr));
    }
    for engine in engines {
        provide_busybox(engine);
        make_image(engine, "docker");
    }
    let scenario = Scenario::with_pools(&["default"; 2], &["--allow-privileged"]).await;
    let (run, submit) = scenario.fleet.submit_file(&example("docker"));
    assert_eq!(submit.exits().await.0, 0);
    scenario.fleet.run(run).settles(RunOutcome::Passed).await;
    let log = scenario.fleet.run(run).log("build-and-run").await;
    assert!(log.contains("\nhello from a container in a step\n"), "{log}");

    let evidence = scenario.finish("built and ran an image that no host has".to_owned()).await;
    for engine in engines {
        assert!(images(engine, "echo").is_empty(), "the step reached its host's Engine");
        assert_eq!(docker(engine, &["volume", "ls", "--quiet"]), "", "the service left its volume");
    }
    evidence
}
