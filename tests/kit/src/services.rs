//! Provides RabbitMQ, Postgres, Docker Engines and a registry for tests. A service starts when the first test asks for
//! one of its variables, unless the environment names a running one. All test processes of a run share it. A test whose
//! service is missing fails instead of being skipped.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

/// The value of a `LONGSHORE_TEST_*` variable. If it is not set, this starts the one service that the variable belongs
/// to, which takes up to half a minute. An Engine starts with the tests' base images.
pub fn env(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| from_shared_services(name))
}

/// The services' directory. Its file `env` has their current process ids.
pub fn dir() -> PathBuf {
    PathBuf::from(env("LONGSHORE_TEST_DIR"))
}

/// Runs `scripts/services.sh` with these arguments.
pub fn script(args: &[&str]) {
    script_with_path(args, &std::env::var("PATH").unwrap_or_default());
}

/// Like `script`, but with the given `PATH`.
pub fn script_with_path(args: &[&str], path: &str) {
    let mut command = script_command(args);
    // Remove these variables. Otherwise the script would use the running services instead of starting new ones.
    let services = std::env::vars().filter(|(name, _)| name.starts_with("LONGSHORE_TEST_")).map(|(name, _)| name);
    services.for_each(|name| {
        command.env_remove(name);
    });
    run(command.env("PATH", path));
}

/// The variables in `DIR/env`.
pub fn read_env(dir: &Path) -> BTreeMap<String, String> {
    let file = dir.join("env");
    let text = std::fs::read_to_string(&file).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
    text.lines().filter_map(|line| line.split_once('=')).map(|(k, v)| (k.to_owned(), v.to_owned())).collect()
}

/// The root of the checkout.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this crate is tests/kit")
}

/// Cargo's target directory. Tests keep large files there and not in the system's temporary directory.
pub fn target_dir() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), |dir| root().join(dir))
}

/// Reads a variable of the services that all test processes share, and first starts its service if necessary.
fn from_shared_services(name: &str) -> String {
    static IS_REGISTERED: AtomicBool = AtomicBool::new(false);

    // A script that names a directory keeps its services for the whole run. The services in the checkout's directory
    // stop when the last registered process has ended, so their addresses are valid only after this one has registered.
    let of_script = std::env::var_os("LONGSHORE_TEST_DIR").map(PathBuf::from);
    let is_kept = of_script.is_some() || IS_REGISTERED.load(Ordering::Acquire);
    let dir = of_script.unwrap_or_else(|| target_dir().join("test-services"));
    if is_kept && let Some(value) = read_env(&dir).remove(name) {
        return value;
    }
    // The script holds a lock, so tests that ask at the same time start the service once. It inherits the variables,
    // because the registry must listen where a given Engine can reach it.
    let path = dir.display().to_string();
    let pid = std::process::id().to_string();
    run(&mut script_command(&["up", &path, "--only", service_of(name), "--base-images", "--while", &pid]));
    IS_REGISTERED.store(true, Ordering::Release);
    read_env(&dir).remove(name).unwrap_or_else(|| panic!("scripts/services.sh names no {name}"))
}

/// The service that a variable belongs to, as `scripts/services.sh` names it.
fn service_of(variable: &str) -> &'static str {
    match variable.trim_start_matches("LONGSHORE_TEST_").trim_end_matches("_PID") {
        "AMQP" | "RABBITMQ" | "RABBITMQCTL" => "rabbitmq",
        "POSTGRES" => "postgres",
        "DOCKER_1" => "docker-1",
        "DOCKER_2" => "docker-2",
        "DOCKER_3" => "docker-3",
        "REGISTRY" => "registry",
        "S3" => "s3",
        "DIR" | "MARK" => "none",
        _ => panic!("{variable} is not set, and belongs to no service of scripts/services.sh"),
    }
}

fn script_command(args: &[&str]) -> Command {
    let mut command = Command::new(root().join("scripts/services.sh"));
    command.args(args);
    command
}

fn run(command: &mut Command) {
    let status = command.status().unwrap_or_else(|e| panic!("{command:?}: {e}"));
    assert!(status.success(), "{command:?}: {status}; see its output above");
}
