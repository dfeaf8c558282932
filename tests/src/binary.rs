//! The `longshore` binary of this checkout.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::services;

/// Returns the binary's path. If the binary is out of date, builds it first with this test's Cargo profile. A script
/// that has already built it can pass the path in `LONGSHORE_TEST_BINARY`.
pub fn longshore() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| {
        if let Some(built) = std::env::var_os("LONGSHORE_TEST_BINARY") {
            return built.into();
        }
        let test = std::env::current_exe().expect("a running test has a path");
        // How deep a program lies in its profile's directory depends on its kind and on cargo's version.
        let profile_dir = test.ancestors().find(|dir| dir.join(".cargo-lock").exists());
        let profile_dir = profile_dir.expect("cargo has built this program");
        build(profile_dir.file_name().expect("it has the name of its profile"));
        profile_dir.join("longshore")
    })
}

fn build(profile: &OsStr) {
    let mut cargo = std::process::Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(services::root()).args(["build", "--quiet", "--locked", "--package", "longshore"]);
    if profile != "debug" {
        cargo.arg("--profile").arg(profile);
    }
    // Remove the variables that Cargo sets for the package under test. Some build scripts rerun when these change,
    // which would rebuild all their dependents: once here, and again in the next ordinary cargo command.
    let is_of_package = |name: &OsStr| {
        let name = name.as_bytes();
        name.starts_with(b"CARGO_PKG_") || name.starts_with(b"CARGO_MANIFEST_")
    };
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_of_package(name)) {
        cargo.env_remove(name);
    }
    let status = cargo.status().expect("cargo is there");
    assert!(status.success(), "longshore cannot be built: {status}");
}
