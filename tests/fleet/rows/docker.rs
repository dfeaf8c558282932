//! `examples/docker.yaml`: a step with its own Docker Engine.

use longshore_core::view::RunOutcome;
use longshore_tests::engine::{docker, images};
use longshore_tests::examples::{example, make_image, provide_busybox};
use longshore_tests::private_services::{PrivateServices, import_base_images};

use crate::scenario::{HOSTS, Scenario, hosts_beside};

pub(super) async fn in_a_step() -> String {
    // Older Docker Engines cannot start a privileged container if the machine itself lacks any capability.
    let services = PrivateServices::new("fleet-docker");
    services.start_with_newer_engines("docker-1,docker-2");
    let engines = &[1, 2].map(|number| services.env(&format!("LONGSHORE_TEST_DOCKER_{number}")));
    for engine in engines {
        import_base_images(engine);
        provide_busybox(engine);
        make_image(engine, "docker");
    }
    let hosts = hosts_beside(engines, &["default"; 2], &["--allow-privileged"]);
    let scenario = Scenario::start(hosts.prepare(), &HOSTS[..2]).await;
    let (run, submit) = scenario.fleet.submit_file(&example("docker"));
    assert_eq!(submit.exits().await.0, 0);
    scenario.fleet.run(run).settles(RunOutcome::Passed).await;
    let log = scenario.fleet.run(run).log("build-and-run").await;
    assert!(log.contains("\nhello from a container in a step\n"), "{log}");

    let evidence = scenario.finish("built and ran an image that no host has".to_owned()).await;
    for engine in engines {
        assert!(images(engine, "tools").is_empty(), "the step reached its host's Engine");
        let volumes = docker(engine, &["volume", "ls", "--quiet"]);
        assert!(volumes.lines().all(|it| it == "longshore-layers"), "the service left its volume: {volumes}");
    }
    evidence
}
