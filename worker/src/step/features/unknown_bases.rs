//! Handles a build that may use images whose names nobody knows before the build
//! ([`PlatformBase::unknown_images`]).

use std::collections::BTreeSet;

use longshore_engine::{Engine, EngineError};
use longshore_protocol::dockerfile::{Dockerfile, PlatformBase, on_this_platform};
use longshore_protocol::features::{Build, ImageContents};
use serde_json::Value;
use tokio::sync::mpsc;

use crate::state::images::RunImages;

/// The most names that are taken from a build's output, which its commands can write too.
const NAMES_MAX: usize = 256;

/// How `BuildKit` reports an image that it uses.
const REPORTS: [&str; 2] = ["FROM ", "docker-image://"];

/// Returns an unknown base for each base image that has an `ONBUILD` trigger with `--from`. Only a worker sees the
/// triggers.
pub(super) async fn of_triggers<E: Engine>(
    images: &RunImages<'_, E>,
    build: &Build,
) -> Result<ImageContents, EngineError> {
    let context = images.context;
    let mut unknown = ImageContents::new();
    for name in build.bases.iter().filter(|name| PlatformBase::parse(name).is_none()) {
        let is_pinned = images.rules.pinned.contains_key(name);
        let reference = if is_pinned { images.get_named(name).await?.reference } else { on_this_platform(name) };
        let Some(base) = context.retrying("find_image", || context.engine.find_image(&reference)).await? else {
            continue;
        };
        let config: Value = serde_json::from_slice(&base.config).unwrap_or_default();
        let triggers = config["config"]["OnBuild"].as_array().into_iter().flatten();
        if triggers.filter_map(Value::as_str).any(Dockerfile::trigger_has_source) {
            let base = PlatformBase::unknown_images(name);
            unknown.insert(base.to_string(), images.pin_platform_base(base).await?.image);
        }
    }
    Ok(unknown)
}

/// Whether the pull policy must be applied to a build's unknown bases, because `BuildKit` takes any copy that the
/// Engine has.
pub(super) async fn need_refresh<E: Engine>(images: &RunImages<'_, E>, build: &Build) -> Result<bool, EngineError> {
    let is_listed = build.bases.iter().any(|name| PlatformBase::is_unknown_name(name));
    Ok(!images.accepts_any() && (is_listed || !of_triggers(images, build).await?.is_empty()))
}

/// Passes a build's output on, and returns the names of the images that it reports.
pub(super) async fn names_in(mut lines: mpsc::Receiver<String>, progress: &mpsc::Sender<String>) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    while let Some(line) = lines.recv().await {
        if names.len() < NAMES_MAX {
            names.extend(image_in(&line).map(str::to_owned));
        }
        let _ = progress.send(line).await; // the receiver may be gone
    }
    names
}

/// Applies the pull policy to these images.
pub(super) async fn refresh<E: Engine>(images: &RunImages<'_, E>, names: BTreeSet<String>) -> Result<(), EngineError> {
    for name in names {
        // `BuildKit` asks the registry for an image that the Engine lacks.
        if images.context.find_image(&name).await?.is_some() {
            images.get_named(&name).await?;
        }
    }
    Ok(())
}

/// The tag in a line such as `#2 [build 1/3] FROM docker.io/library/debian:12@sha256:…`, unless the image is ours.
fn image_in(line: &str) -> Option<&str> {
    let (_number, text) = line.split_once(' ')?;
    let text = if text.starts_with('[') { text.split_once("] ")?.1 } else { text };
    let name = REPORTS.into_iter().find_map(|report| text.strip_prefix(report))?.split('@').next()?;
    let has_tag = name.rsplit('/').next()?.contains(':');
    let is_ours = name.starts_with("docker.io/longshore/") || name.starts_with("docker.io/library/longshore-");
    (has_tag && !is_ours).then_some(name)
}
