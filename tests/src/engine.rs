//! A Docker Engine as its own command line and its API show it, independent of Longshore.

use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

/// The suffix of an image that has exchanged layers.
pub const LOCAL: &str = ".local";

/// Runs `docker ARGS` against the Engine at this address and returns its output. It must succeed.
pub fn docker(engine: &str, args: &[&str]) -> String {
    let output = try_docker(engine, args);
    let text = String::from_utf8_lossy(&output.stdout).trim_end().to_owned();
    assert!(output.status.success(), "docker {args:?}: {text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

/// Like [`docker`], but it may fail.
pub fn try_docker(engine: &str, args: &[&str]) -> Output {
    // Prefer the client that came with Debian's Docker Engine. Newer clients, which may come first in PATH, refuse to
    // talk to old Engines.
    let debian = Path::new("/usr/bin/docker");
    let client = if debian.exists() { debian } else { Path::new("docker") };
    let mut command = Command::new(client);
    // Unset the user's Docker context, which would override `DOCKER_HOST`.
    command.env_remove("DOCKER_CONTEXT").env("DOCKER_HOST", engine).args(args);
    command.output().unwrap_or_else(|e| panic!("docker: {e}"))
}

/// The Docker Engine's response to a GET request. Tests use this instead of the `docker` program for frequent queries.
fn get(engine: &str, path: &str) -> Value {
    let answer = longshore_test_kit::engine::ask(engine, path);
    let body = answer.split_once("\r\n\r\n").filter(|(head, _)| head.starts_with("HTTP/1.0 200"));
    body.and_then(|(_, body)| serde_json::from_str(body).ok()).unwrap_or_else(|| panic!("{engine}{path}: {answer}"))
}

/// The names of the containers, running or not, that begin with this prefix.
pub fn containers(engine: &str, prefix: &str) -> Vec<String> {
    with_prefix(&get(engine, "/containers/json?all=1"), prefix)
}

/// Like `containers`, but lists only running containers.
pub fn running_containers(engine: &str, prefix: &str) -> Vec<String> {
    with_prefix(&get(engine, "/containers/json"), prefix)
}

fn with_prefix(containers: &Value, prefix: &str) -> Vec<String> {
    let containers = containers.as_array().expect("a list of containers");
    let names = containers.iter().filter_map(|container| container["Names"][0].as_str()?.strip_prefix('/'));
    names.filter(|name| name.starts_with(prefix)).map(str::to_owned).collect()
}

/// Whether this is the name of one of a worker's helper containers, which belong to no attempt. They hold a network
/// namespace or have rights that the worker lacks.
pub fn belongs_to_worker(name: &str) -> bool {
    matches!(
        name.strip_prefix("longshore.").and_then(|rest| rest.split('.').nth(1)),
        Some("net" | "view" | "route" | "mount")
    )
}

/// The name of a snapshot's image, which has a suffix if the image has exchanged layers. Other names stay as they are.
pub fn image_of(engine: &str, snapshot: &str) -> String {
    let local = format!("{snapshot}{LOCAL}");
    if try_docker(engine, &["image", "inspect", &local]).status.success() { local } else { snapshot.to_owned() }
}

/// How many layers an image has.
pub fn layers(engine: &str, image: &str) -> usize {
    get(engine, &format!("/images/{image}/json"))["RootFS"]["Layers"].as_array().expect("a list of layers").len()
}

/// The references of the images in a repository, without the suffix [`LOCAL`].
pub fn images(engine: &str, repository: &str) -> Vec<String> {
    let list = docker(engine, &["image", "ls", "--format", "{{.Repository}}:{{.Tag}}", repository]);
    list.lines().map(|name| name.trim_end_matches(LOCAL).to_owned()).collect()
}
