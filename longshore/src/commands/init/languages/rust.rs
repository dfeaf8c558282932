//! Rust projects. The installation compiles everything, and cargo recompiles the crates whose files have changed since.

use super::{Project, Recipe};
use crate::failure::Failure;

/// Cargo reads both names.
const CONFIG_FILES: [&str; 2] = [".cargo/config.toml", ".cargo/config"];

pub(super) fn recipe(project: &Project) -> Result<Recipe, Failure> {
    let locked = if project.has("Cargo.lock") { " --locked" } else { "" };
    let mut cache_files = project.patterns(&["Cargo.toml", "Cargo.lock", "rust-toolchain.toml", "rust-toolchain"]);
    cache_files.extend(project.patterns(&CONFIG_FILES));
    let mut names_index = false;
    for file in CONFIG_FILES {
        let config = project.toml(file)?;
        names_index |= config["source"].is_object() || config["registries"].is_object();
    }
    Ok(Recipe {
        name: "rust",
        // The image's rustup installs another toolchain if the project names one.
        image: "rust:1".to_owned(),
        cache_files,
        install: vec![format!("cargo test --workspace --no-run{locked}")],
        test: vec!["cargo test --workspace --frozen --no-fail-fast".to_owned()],
        names_index,
        ..Recipe::default()
    })
}
