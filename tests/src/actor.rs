//! Images with the program that the tests' steps run (`tests/actor`).

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use longshore_test_kit::lock::lock;

use crate::engine::{docker, try_docker};
use crate::services;

/// What an image declares besides busybox and the actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flavour {
    /// No volume.
    Plain,
    /// An empty VOLUME at `/volume`.
    Volume,
    /// A VOLUME at `/volume` with files, which Docker copies into each new volume.
    FilledVolume,
}

/// The name of an image with the actor on this Engine. Builds it if it is not there.
pub fn image(engine: &str, flavour: Flavour) -> String {
    // Take a lock, so that concurrent tests do not both build the image.
    let _building = lock("actor");

    let tag = match flavour {
        Flavour::Plain => "plain",
        Flavour::Volume => "volume",
        Flavour::FilledVolume => "filled-volume",
    };
    let tag = format!("longshore-test/actor:{tag}-{}", version());
    if try_docker(engine, &["image", "inspect", &tag]).status.success() {
        return tag;
    }
    build(engine, flavour, &tag);
    tag
}

fn build(engine: &str, flavour: Flavour, tag: &str) {
    let container = docker(engine, &["create", "--network", "none", "longshore-test/busybox:latest", "true"]);
    let root = tempfile::tempdir().expect("a directory");
    std::fs::create_dir_all(root.path().join("usr/bin")).expect("a directory");
    std::fs::copy(binary(), root.path().join("usr/bin/actor")).expect("the actor is built");
    if flavour == Flavour::FilledVolume {
        std::fs::create_dir_all(root.path().join("volume/sub")).expect("a directory");
        std::fs::write(root.path().join("volume/of-the-image"), "of the image\n").expect("a file");
        std::fs::write(root.path().join("volume/sub/too"), "of the image too\n").expect("a file");
    }
    docker(engine, &["cp", &format!("{}/.", root.path().display()), &format!("{container}:/")]);
    let mut commit = vec!["commit", "--change", "CMD [\"sh\"]"];
    if flavour != Flavour::Plain {
        commit.extend(["--change", "VOLUME [\"/volume\"]"]);
    }
    commit.extend([container.as_str(), tag]);
    docker(engine, &commit);
    docker(engine, &["rm", &container]);
}

/// Eight hex digits of the program's hash, so that each version has an image of its own.
fn version() -> &'static str {
    static VERSION: OnceLock<String> = OnceLock::new();
    VERSION.get_or_init(|| {
        let bytes = std::fs::read(binary()).expect("the actor is built");
        longshore_protocol::BlobHash::of(&bytes).as_str()[..8].to_owned()
    })
}

/// The path of the actor program. Rebuilds the program first if its sources have changed.
fn binary() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| {
        let sources = services::root().join("tests/actor");
        let dir = services::target_dir().join("test-actor");
        std::fs::create_dir_all(&dir).expect("a directory");
        let built = dir.join("actor");
        let changed = |path: &Path| path.metadata().and_then(|data| data.modified()).ok();
        let newest = std::fs::read_dir(&sources).expect("the actor's sources").flatten();
        let newest = newest.filter_map(|file| changed(&file.path())).max();
        if changed(&built) > newest {
            return built;
        }
        // Built under another name, then renamed: another test may be copying the old one.
        let fresh = dir.join(format!("actor-{}", std::process::id()));
        compile(&sources.join("main.rs"), &fresh);
        std::fs::rename(&fresh, &built).expect("one directory");
        built
    })
}

/// Links statically, so that the program runs in an image with another C library or none. It is kept small, since it is
/// in the base of every commit.
fn compile(source: &Path, output: &Path) {
    let target = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let mut rustc = Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    rustc.current_dir(services::root()).args(["--edition", "2024", "--target", &target, "-o"]).arg(output);
    rustc.args(["-O", "-C", "target-feature=+crt-static", "-C", "panic=abort", "-C", "strip=symbols"]);
    let status = rustc.arg(source).status().expect("rustc is there");
    assert!(status.success(), "the actor cannot be built: {status}");
}

#[cfg(test)]
mod tests {
    /// `tests/platforms` runs this test first to build the actor, because the Debian systems that it tests on
    /// have no compiler.
    #[test]
    fn the_actor_is_built() {
        assert!(super::binary().is_file());
    }
}
