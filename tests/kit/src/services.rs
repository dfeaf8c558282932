//! Provides RabbitMQ, Postgres, two Docker Engines and a registry for tests. If the `LONGSHORE_TEST_*` variables name
//! no running services, new ones are started, and they stop when the last test process ends. A test whose service is
//! missing fails instead of being skipped.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The value of a `LONGSHORE_TEST_*` variable. If it is not set, this starts the services, which takes up to half a
/// minute.
pub fn env(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| {
        let started = own_services();
        started.get(name).unwrap_or_else(|| panic!("scripts/services.sh names no {name}")).clone()
    })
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
    let script = root().join("scripts/services.sh");
    // Remove these variables. Otherwise the script would use the running services instead of starting new ones.
    let services = std::env::vars().filter(|(name, _)| name.starts_with("LONGSHORE_TEST_")).map(|(name, _)| name);
    let mut command = Command::new(&script);
    services.for_each(|name| {
        command.env_remove(name);
    });
    let status = command.args(args).env("PATH", path).status().unwrap_or_else(|e| panic!("{}: {e}", script.display()));
    assert!(status.success(), "{} {args:?}: {status}; see its output above", script.display());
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

fn own_services() -> &'static BTreeMap<String, String> {
    static STARTED: OnceLock<BTreeMap<String, String>> = OnceLock::new();
    STARTED.get_or_init(|| {
        let dir = target_dir().join("test-services");
        let pid = std::process::id().to_string();
        // All test processes of this checkout share the services. They are stopped when the last such process has
        // ended.
        script(&["up", &dir.display().to_string(), "--while", &pid]);
        read_env(&dir)
    })
}
