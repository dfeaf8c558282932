//! Sets `cfg(has_worker)`, and finds the current Git commit, which `--version` prints. Only this crate embeds the commit
//! id, so a new commit does not rebuild the other crates.
//!
//! This script reads the files in `.git` directly. Git is not installed where the Docker image is built, and git also
//! refuses to read a checkout that another user owns.

use std::fs::read_to_string;
use std::path::{Path, PathBuf};

/// The environment variable in which a packager can supply the commit id when building from sources without `.git`.
const GIVEN: &str = "LONGSHORE_COMMIT";

/// The length of the abbreviated commit id, which is the default minimum of `git log --oneline`.
const DIGITS: usize = 7;

fn main() {
    println!("cargo::rustc-check-cfg=cfg(has_worker)");
    let is_linux = std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|os| os == "linux");
    if is_linux && std::env::var_os("CARGO_FEATURE_WORKER").is_some() {
        println!("cargo::rustc-cfg=has_worker");
    }
    println!("cargo::rerun-if-env-changed={GIVEN}");
    let given = std::env::var(GIVEN).ok().filter(|commit| !commit.is_empty());
    if let Some(given) = &given {
        assert!(abbreviated(given).is_some(), "{GIVEN} is {given:?}: it must be at least {DIGITS} hexadecimal digits");
    }
    if let Some(commit) = given.or_else(checked_out).as_deref().and_then(abbreviated) {
        println!("cargo::rustc-env=BUILT_FROM_COMMIT={commit}");
    }
}

fn abbreviated(commit: &str) -> Option<&str> {
    commit.get(..DIGITS).filter(|_| commit.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// The commit of this workspace's own repository. Parent directories are not searched, because an unpacked archive may
/// be inside another repository.
fn checked_out() -> Option<String> {
    // Cargo runs this in the crate's directory. In a worktree or a submodule, `.git` is a file.
    let root = Path::new("..");
    let git = line(&root.join(".git")).and_then(|link| Some(root.join(link.strip_prefix("gitdir: ")?)));
    let git = git.unwrap_or_else(|| root.join(".git"));
    let head = line(&watched(git.join("HEAD")))?;
    let Some(branch) = head.strip_prefix("ref: ") else { return Some(head) };
    let common = git.join(line(&git.join("commondir")).unwrap_or_default());
    // Watch the whole `refs/heads` directory, because a branch that is stored in `packed-refs` has no file of its own
    // until its next commit.
    watched(common.join("refs/heads"));
    line(&common.join(branch)).or_else(|| {
        let packed = read_to_string(watched(common.join("packed-refs"))).ok()?;
        packed.lines().find_map(|line| line.strip_suffix(branch)?.strip_suffix(' ')).map(str::to_owned)
    })
}

/// Runs this script again when the path changes. A missing path is not watched, because cargo would then rerun the
/// script at every build.
fn watched(path: PathBuf) -> PathBuf {
    if path.exists() {
        println!("cargo::rerun-if-changed={}", path.display());
    }
    path
}

fn line(file: &Path) -> Option<String> {
    Some(read_to_string(file).ok()?.trim_end().to_owned())
}
