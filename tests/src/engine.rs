//! A Docker Engine as its own command line and its API show it, independent of Longshore.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;

use crate::fan_out::BUSYBOX;

/// The volume with the workers' own layers.
const STORE: &str = "longshore-layers";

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
/// namespace or a build's processes, or have rights that the worker lacks.
pub fn belongs_to_worker(name: &str) -> bool {
    matches!(
        name.strip_prefix("longshore.").and_then(|rest| rest.split('.').nth(1)),
        Some("net" | "init" | "view" | "route" | "mount")
    )
}

/// Whether Podman serves this address.
pub fn is_podman(engine: &str) -> bool {
    docker(engine, &["version"]).contains("Podman Engine")
}

/// Runs a script in the store of layers, which only root may enter. Returns `None` if there is no store.
fn in_store(engine: &str, script: &str) -> Option<String> {
    try_docker(engine, &["volume", "inspect", STORE]).status.success().then(|| {
        let mount = format!("{STORE}:/store");
        docker(engine, &["run", "--rm", "--network", "none", "-v", &mount, "-w", "/store", BUSYBOX, "sh", "-c", script])
    })
}

/// The snapshots in the store of layers that begin with this prefix.
fn stacks(engine: &str, prefix: &str) -> Vec<String> {
    let names = in_store(engine, "[ ! -d names ] || ls names").unwrap_or_default().replace('+', "/");
    names.lines().filter(|name| name.starts_with(prefix)).map(str::to_owned).collect()
}

/// The snapshots of both kinds that begin with this prefix.
pub fn snapshots(engine: &str, prefix: &str) -> Vec<String> {
    let images = images(engine, "longshore/*").into_iter().filter(|name| name.starts_with(prefix));
    images.chain(stacks(engine, prefix)).collect()
}

/// Whether an Engine has an image, or a snapshot of either kind.
pub fn has_image(engine: &str, name: &str) -> bool {
    try_docker(engine, &["image", "inspect", name]).status.success() || stacks(engine, name).iter().any(|it| it == name)
}

/// Removes images, or snapshots of either kind, behind the workers' backs. They may be missing.
pub fn remove_images(engine: &str, names: &[&str]) {
    // Without `--force`, the containerd store keeps the parent of an image.
    let removal = try_docker(engine, &[&["image", "rm", "--force"], names].concat());
    let said = String::from_utf8_lossy(&removal.stderr);
    let were_absent = !said.is_empty() && said.lines().all(|line| line.contains("No such image"));
    assert!(removal.status.success() || were_absent, "images stay: {said}");
    if were_absent {
        let remove = r#"if rm "names/$(echo $name | tr / +)" 2> /dev/null; then echo $name >> changes; fi"#;
        in_store(engine, &format!("for name in {}; do {remove}; done", names.join(" ")));
    }
}

/// The directory with the files of the top layer of an image of overlay2, or of a snapshot in the store of layers.
pub fn top_layer(engine: &str, name: &str) -> PathBuf {
    let record = in_store(engine, &format!("cat names/{} 2> /dev/null || true", name.replace('/', "+")));
    let Some(record) = record.and_then(|json| serde_json::from_str::<Value>(&json).ok()) else {
        return docker(engine, &["image", "inspect", "--format", "{{.GraphDriver.Data.UpperDir}}", name]).into();
    };
    let top = record["layers"].as_array().and_then(|layers| layers.last()?.as_str()).expect("a stack has a layer");
    let store = docker(engine, &["volume", "inspect", "--format", "{{.Mountpoint}}", STORE]);
    [&store, "layers", top, "fs"].iter().collect()
}

/// How many layers an image has.
pub fn layers(engine: &str, image: &str) -> usize {
    get(engine, &format!("/images/{image}/json"))["RootFS"]["Layers"].as_array().expect("a list of layers").len()
}

/// The references of the images in a repository.
pub fn images(engine: &str, repository: &str) -> Vec<String> {
    let list = docker(engine, &["image", "ls", "--format", "{{.Repository}}:{{.Tag}}", repository]);
    list.lines().map(str::to_owned).collect()
}
