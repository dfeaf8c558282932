//! The Docker Engines that the fleet tests use.

use std::path::Path;

use longshore_tests::disk::SmallDisk;
pub(crate) use longshore_tests::engine::has_image;
use longshore_tests::engine::{containers, docker, try_docker};
use longshore_tests::fan_out::BUSYBOX;
use longshore_tests::private_services::{PrivateServices, import_base_images};
use longshore_tests::services;

/// The size of each disk that a test fills. It is in memory.
pub(crate) const SMALL_DISK: &str = "512m";

/// The addresses of the three Docker Engines that all fleet tests share.
pub(crate) fn shared() -> [String; 3] {
    [1, 2, 3].map(|number| services::env(&format!("LONGSHORE_TEST_DOCKER_{number}")))
}

/// Removes everything that earlier tests left in the shared Docker Engines, except the base images.
pub(crate) fn reset_all() {
    for engine in shared() {
        for container in containers(&engine, "") {
            try_docker(&engine, &["rm", "--force", "--volumes", &container]);
        }
        let images = docker(&engine, &["image", "ls", "--format", "{{.Repository}}:{{.Tag}}"]);
        for image in images.lines().filter(|image| !image.starts_with("longshore-test/")) {
            try_docker(&engine, &["image", "rm", "--force", image]);
        }
        docker(&engine, &["image", "prune", "--force"]);
        for volume in docker(&engine, &["volume", "ls", "--quiet"]).lines() {
            try_docker(&engine, &["volume", "rm", volume]);
        }
        if !images.contains(BUSYBOX) {
            import_base_images(&engine);
        }
    }
}

/// The names of the snapshots in an Engine.
pub(crate) fn snapshots(engine: &str) -> Vec<String> {
    longshore_tests::engine::snapshots(engine, "")
}

/// Makes an image that no other Engine has, with a layer that holds `/marker`. The image cannot be pulled from the
/// registry in its name either.
pub(crate) fn build_local_image(engine: &str) -> String {
    let image = format!("{}/never/pushed:1", services::env("LONGSHORE_TEST_REGISTRY"));
    docker(engine, &["run", "--name", "builder", "--network", "none", BUSYBOX, "sh", "-c", "echo local > /marker"]);
    docker(engine, &["commit", "builder", &image]);
    docker(engine, &["rm", "builder"]);
    image
}

/// A Docker Engine for a single test, on a small disk that the test may fill.
pub(crate) struct SmallEngine {
    pub(crate) address: String,
    pub(crate) disk: SmallDisk,
    _services: PrivateServices,
}

impl SmallEngine {
    pub(crate) fn start() -> Self {
        let services = PrivateServices::new("fleet-engine");
        let disk = SmallDisk::mount(Path::new(services.path()), SMALL_DISK);
        services.start("docker-1");
        let address = services.env("LONGSHORE_TEST_DOCKER_1");
        import_base_images(&address);
        Self { address, disk, _services: services }
    }
}
