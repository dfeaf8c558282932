//! Rust projects. The prefetch compiles the dependencies into the project's `target`.
//!
//! Cargo needs a source file for each crate, so the prefetch writes stubs. A stub does not compile, and cargo keeps
//! going with the dependencies. So no artifact is ever built from a stub.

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

const BUILD_DEPENDENCIES: &str = "cargo build --workspace --all-targets --profile test --keep-going";

/// After this, no network fault can pass for a conflict of features.
const FETCH: &str = "if [ -f Cargo.lock ]; then cargo fetch --locked; else cargo fetch; fi";

/// Sets `optional` to the features that are off by default, each as `PACKAGE:FEATURE`. The feature of a member has the
/// member's name in front. Cargo's first resolver rejects that for the package in the current directory.
const FIND_FEATURES: &str = r#"# The other features of this commit, except those that `skip` names.
skip=''
cargo tree --workspace --depth 0 --prefix none --format '{f}|{p}' >~/default
cargo tree --workspace --depth 0 --prefix none --format '{f}|{p}' --all-features >~/all
optional=$(awk -F '|' -v here="($(pwd -P))" -v skip=" $skip " '{
  split($2, package, " "); prefix = index($0, here) ? "" : package[1] "/"
  for (i = split($1, names, ","); i > 0; i--)
    if (!seen[prefix names[i]]++ && FILENAME ~ /all$/ && !index(skip, " " prefix names[i] " "))
      print package[1] ":" prefix names[i]
}' ~/default ~/all)"#;

/// Only the compiler knows which features conflict. A feature that builds in no way fails the step, unless the errors
/// show that it needs a nightly compiler, other features, a system library or another profile.
const TEST_FEATURES: &str = r#"builds() { cargo test --no-run --color never "$@" 2>~/build.log && cat ~/build.log; }
passes() { cargo test --no-fail-fast "$@"; }
# Cargo links doctests only when it runs them.
unlinked='undefined (symbol|reference)|find (library )?-l'
links() { builds "$@" && { passes --doc --color never "$@" >~/build.log 2>&1 || ! grep -qE "$unlinked" ~/build.log; }; }
without_defaults() {
  dir=$(sed -n "s/.*|$package v[^/]*(\(.*\)).*/\1/p" ~/all | head -n 1)
  "$1" --manifest-path "$dir/Cargo.toml" --package "$package" --no-default-features --features "${feature#*/}"
}
if [ -n "$optional" ] && [ -z "$skip" ] && builds --workspace --all-features; then
  if passes --workspace --all-features; then optional=''; elif links --workspace --all-features; then exit 101; fi
fi
# Features that conflict are tested apart.
together=''
for entry in $optional; do
  package=${entry%:*} feature=${entry#*:}
  if links --workspace --features "$together $feature"; then
    together="$together $feature"
  elif links --workspace --features "$feature"; then
    passes --workspace --features "$feature"
  elif without_defaults links; then
    without_defaults passes
  elif grep -E -m 1 -e 'E0554|\| +compile_error!|failed to run custom build command' -e "$unlinked" ~/build.log; then
    echo "The feature $feature is not tested, because it cannot be built here."
  else
    cat ~/build.log
    echo "The feature $feature does not compile. If that is expected, add it to 'skip' in the pipeline."
    exit 1
  fi
done
[ -z "$together" ] || passes --workspace --features "$together""#;

pub(super) fn recipe(project: &Project) -> Result<Recipe, Failure> {
    let manifest = project.toml("Cargo.toml")?;
    let is_workspace = manifest["workspace"].is_object();

    let target = in_shell(&format!("{SOURCES_DIR}/{}", project.in_repository("target")));
    let commands = vec![
        "# Each crate becomes a stub that does not compile, so only other people's crates are built.".to_owned(),
        format!("find {SCRATCH_DIR} -name Cargo.toml | while read -r manifest; do (\n{WRITE_STUBS}\n) done"),
        "cargo fetch".to_owned(),
        format!("export CARGO_TARGET_DIR={target}"),
        format!("{BUILD_DEPENDENCIES} || true"),
        format!("{BUILD_DEPENDENCIES} --all-features || true"),
        "touch ~/installed".to_owned(),
    ];
    let test = [REMOVE_FOREIGN_BUILD, FETCH, "cargo test --workspace --no-fail-fast", FIND_FEATURES, TEST_FEATURES];

    let mut left_out = Vec::new();
    let file = project.in_repository("Cargo.toml");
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
        test: test.map(str::to_owned).into(),
        left_out,
        covers_subdirs: is_workspace,
        names_index,
        ..Recipe::default()
    })
}
