//! Rust projects. The prefetch compiles the dependencies into the project's `target`.
//!
//! Cargo needs a source file for each crate, so the prefetch writes stubs. A stub does not compile, and cargo keeps
//! going with the dependencies. So no artifact is ever built from a stub.

mod features;

use super::{Prefetch, Project, Recipe, SCRATCH_DIR, SOURCES_DIR};
use crate::failure::Failure;
use crate::render::format::in_shell;

/// Cargo reads both names.
const CONFIG_FILES: [&str; 2] = [".cargo/config.toml", ".cargo/config"];

const MANIFESTS: &str =
    "**/{Cargo.toml,Cargo.lock,rust-toolchain,rust-toolchain.toml,.cargo/config,.cargo/config.toml}";

/// Removes the targets that cargo would look for by name, and writes a stub for each of the others.
const WRITE_STUBS: &str = r#"  cd "${manifest%/*}"
  awk '/^\[/ { skip = /^\[\[(bin|test|bench|example)]]/ } !skip && !/^default-run/' Cargo.toml >stub.toml
  mv stub.toml Cargo.toml
  for file in build.rs src/lib.rs $(grep -oE '[[:alnum:]_./-]+\.rs\b' Cargo.toml | grep -v ^/); do
    mkdir -p "$(dirname "$file")"
    echo 'compile_error!("This error is expected: the crate is a stub.");' >"$file"
  done"#;

/// The sources include the build of the user's machine if Git does not ignore it. Copied files are newer than the mark.
const REMOVE_FOREIGN_BUILD: &str = r#"# A build that came with the sources must not count as up to date.
[ -z "$(find target/.rustc_info.json -newer ~/installed 2>&1)" ] || rm -rf target/debug"#;

pub(super) fn recipe(project: &Project) -> Result<Recipe, Failure> {
    let manifest = project.toml("Cargo.toml")?;
    let is_workspace = manifest["workspace"].is_object();
    let selection = features::select(project, &manifest);

    let target = in_shell(&format!("{SOURCES_DIR}/{}", project.in_repository("target")));
    let mut commands = vec![
        "# Each crate becomes a stub that does not compile, so only other people's crates are built.".to_owned(),
        format!("find {SCRATCH_DIR} -name Cargo.toml | while read -r manifest; do (\n{WRITE_STUBS}\n) done"),
        "cargo fetch".to_owned(),
        format!("export CARGO_TARGET_DIR={target}"),
    ];
    let mut test = vec![REMOVE_FOREIGN_BUILD.to_owned(), "[ ! -f Cargo.lock ] || cargo fetch --locked".to_owned()];
    for flags in &selection.flags {
        commands.push(format!("cargo build --workspace --all-targets --profile test --keep-going{flags} || true"));
        test.push(format!("cargo test --workspace --no-fail-fast{flags}"));
    }
    commands.push("touch ~/installed".to_owned());

    let mut left_out = Vec::new();
    let file = project.in_repository("Cargo.toml");
    if !selection.left_out.is_empty() {
        let names = selection.left_out.join(", ");
        left_out.push(format!("the features of {file} that conflict, or need a special compiler or profile: {names}"));
    }
    if manifest["workspace"]["exclude"].as_array().is_some_and(|dirs| !dirs.is_empty()) {
        left_out.push(format!("the crates that {file} excludes from its workspace"));
    }
    let mut names_index = false;
    for file in CONFIG_FILES {
        let config = project.toml(file)?;
        names_index |= config["source"].is_object() || config["registries"].is_object();
    }
    Ok(Recipe {
        // The image's rustup installs another toolchain if the project names one.
        image: "rust:1".to_owned(),
        prefetch: Some(Prefetch { files: vec![MANIFESTS.to_owned()], commands }),
        test,
        left_out,
        covers_subdirs: is_workspace,
        names_index,
        ..Recipe::default()
    })
}
