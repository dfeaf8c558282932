//! The pipelines in `examples/`, which tests run unchanged.

use std::path::{Path, PathBuf};

use crate::engine::{docker, try_docker};
use crate::fan_out::BUSYBOX;
use crate::host::run_command;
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

/// The virtual environment of `scripts/setup.sh`, with the wheel of the package `human-eval`.
pub fn human_eval() -> PathBuf {
    let of_home = || PathBuf::from(std::env::var_os("HOME").unwrap_or_default()).join(".cache");
    let given = std::env::var_os("LONGSHORE_TEST_HUMAN_EVAL").map(PathBuf::from);
    let cache = std::env::var_os("XDG_CACHE_HOME").map_or_else(of_home, PathBuf::from);
    let dir = given.unwrap_or_else(|| cache.join("longshore/human-eval"));
    assert!(dir.is_dir(), "{} is missing: run `scripts/setup.sh test`", dir.display());
    dir
}

/// Copies `examples/batch` with its data into a directory, and gives two Engines its image.
pub fn provide_batch(dir: &Path, [first, second]: [&str; 2]) {
    let dir = dir.display().to_string();
    let wheel = human_eval().join("human-eval.whl");
    run_command("cp", &["-r", &services::root().join("examples/batch").display().to_string(), &dir]);
    run_command(&format!("{dir}/batch/fetch.py"), &[&wheel.display().to_string()]);
    // Give both hosts the same image, as if they had pulled it.
    make_image(first, "python");
    docker(first, &["save", "--output", &format!("{dir}/python.tar"), "python:3.15-slim"]);
    docker(second, &["load", "--input", &format!("{dir}/python.tar")]);
}

/// Makes the stand-in for a public image in an Engine. `scripts/base-image.sh` lists the names.
pub fn make_image(engine: &str, name: &str) {
    let script = services::root().join("scripts/base-image.sh");
    let status = std::process::Command::new(script).arg(name).env("DOCKER_HOST", engine).status();
    assert!(status.expect("the script starts").success(), "base-image.sh {name} on {engine}");
}
