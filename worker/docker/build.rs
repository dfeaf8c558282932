//! Builds the supervisor, which is embedded in the worker's binary. The supervisor is linked statically, so that it
//! runs in any image.
//!
//! Only nightly Cargo lets a package depend on another package's binary, so this script runs Cargo itself.

use std::env;
use std::ffi::OsString;
use std::hash::{DefaultHasher, Hasher as _};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The name of the supervisor's package and of its binary, as in `supervisor/Cargo.toml`.
const PACKAGE: &str = "longshore-supervisor";

/// The supervisor package's second binary, which reads Docker's layers for a worker that is not root.
const HELPER: &str = "longshore-helper";

/// The Cargo profile for the supervisor, defined in the workspace's `Cargo.toml`. It produces a small binary without
/// unwinding tables.
const PROFILE: &str = "supervisor";

fn main() {
    let here = PathBuf::from(var("CARGO_MANIFEST_DIR"));
    let root = here.ancestors().nth(2).expect("this crate lies two levels below the workspace's root");
    // Rerun this script when the supervisor's sources or the lock file change, so that the binary gets updated
    // dependencies. If the supervisor is not affected, the Cargo call below ends at once.
    for source in ["supervisor/src", "supervisor/Cargo.toml", "Cargo.lock"] {
        println!("cargo::rerun-if-changed={}", root.join(source).display());
    }
    println!("cargo::rerun-if-changed=build.rs");
    assert_eq!(var("CARGO_CFG_TARGET_OS"), "linux", "a worker runs on Linux: its supervisor is a Linux program");

    let target = var("TARGET").into_string().expect("target triples are ASCII");
    let out = PathBuf::from(var("OUT_DIR"));
    // Build in a shared directory outside `OUT_DIR`. Clippy, the tests and the simulator each have their own `OUT_DIR`,
    // and would each build the same program. Each source tree gets its own directory, because Cargo would tell trees
    // apart only by modification times.
    let name = format!("{PACKAGE}-of-{:016x}", hash(root.as_os_str().as_encoded_bytes()));
    let dir = out.ancestors().nth(2).expect("cargo's layout: build/PACKAGE/out").join(name);
    let status = cargo(root, &target, &dir).status().expect("cargo runs this, so cargo can be run");
    assert!(status.success(), "building the supervisor failed ({status}); cargo has said above why");

    // Copy the binary to `OUT_DIR`, because the next build in the shared directory replaces the original.
    let binary = out.join(PACKAGE);
    std::fs::copy(dir.join(&target).join(PROFILE).join(PACKAGE), &binary).expect("cargo has just built it");
    let bytes = std::fs::read(&binary).expect("it has just been copied");
    println!("cargo::rustc-env=LONGSHORE_SUPERVISOR={}", binary.display());
    println!("cargo::rustc-env=LONGSHORE_SUPERVISOR_NAME=supervisor-{:016x}", hash(&bytes));
    let helper = out.join(HELPER);
    std::fs::copy(dir.join(&target).join(PROFILE).join(HELPER), &helper).expect("cargo has just built it");
    println!("cargo::rustc-env=LONGSHORE_HELPER={}", helper.display());
}

/// Hashes bytes to tell versions apart. A non-cryptographic hash is enough, because the input comes only from our own
/// build.
fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}

fn cargo(root: &Path, target: &str, dir: &Path) -> Command {
    let mut cargo = Command::new(var("CARGO"));
    cargo.current_dir(root).arg("build").args(["--locked", "--package", PACKAGE, "--bins"]);
    cargo.args(["--profile", PROFILE]);
    // Pass `--target` even if it is the host's. Otherwise the flags below would also apply to macros and build scripts,
    // which cannot be linked statically.
    cargo.args(["--target", target]);
    // Use a separate target directory. Otherwise this Cargo would deadlock on the lock of the outer Cargo, which is
    // waiting for it.
    cargo.arg("--target-dir").arg(dir).env("CARGO_BUILD_BUILD_DIR", dir);
    cargo.env("RUSTFLAGS", "-C target-feature=+crt-static");
    // Remove the variables that would override `RUSTFLAGS`, or that are meant for the outer build, such as Clippy's
    // compiler wrapper.
    for name in ["CARGO_ENCODED_RUSTFLAGS", "RUSTC_WORKSPACE_WRAPPER", "CARGO_BUILD_RUSTFLAGS", "CARGO_BUILD_TARGET"] {
        cargo.env_remove(name);
    }
    cargo.env_remove(format!("CARGO_TARGET_{}_RUSTFLAGS", target.to_uppercase().replace(['-', '.'], "_")));
    cargo
}

fn var(name: &str) -> OsString {
    env::var_os(name).unwrap_or_else(|| panic!("cargo sets {name} for build scripts"))
}
