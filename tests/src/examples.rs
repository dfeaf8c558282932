//! The pipelines in `examples/`, which tests run unchanged.

use std::path::PathBuf;

use crate::engine::{docker, try_docker};
use crate::fan_out::BUSYBOX;
use crate::services;

/// The path of an example, by its name without `.yaml`.
pub fn example(name: &str) -> PathBuf {
    services::root().join(format!("examples/{name}.yaml"))
}

/// Gives the tests' busybox the names that the examples use, unless the Engine has such images.
pub fn provide_busybox(engine: &str) {
    for name in ["busybox:latest", "busybox:musl"] {
        if !try_docker(engine, &["image", "inspect", name]).status.success() {
            docker(engine, &["tag", BUSYBOX, name]);
        }
    }
}

/// Makes the stand-in for a public image in an Engine. `scripts/base-image.sh` lists the names.
pub fn make_image(engine: &str, name: &str) {
    let script = services::root().join("scripts/base-image.sh");
    let status = std::process::Command::new(script).arg(name).env("DOCKER_HOST", engine).status();
    assert!(status.expect("the script starts").success(), "base-image.sh {name} on {engine}");
}
