//! Pins the base image of a `FROM --platform` that names another CPU architecture than the host's (P24).
//!
//! The worker does not pull such an image, because the pull would replace the host's own image of that name. It asks
//! the registry for the tag's digest, and `BuildKit` pulls by that digest.

use std::fs;

use longshore_engine::{Engine, EngineError};
use longshore_protocol::ImageHash;
use longshore_protocol::dockerfile::{PlatformBase, on_this_platform};
use longshore_protocol::process::blocking;
use longshore_protocol::pull::PinnedImage;
use serde_json::Value;

use super::{BaseImage, RunImages};

impl<E: Engine> RunImages<'_, E> {
    /// Resolves a base image for a given architecture. The result has no digest if the host's own image of that name
    /// has the right architecture, because the pin of the plain name then covers the base.
    pub(crate) async fn pin_platform_base(&self, base: PlatformBase<'_>) -> Result<PinnedImage, EngineError> {
        if base.is_unknown() {
            return Ok(PinnedImage { image: ImageHash::of(self.run.to_string().as_bytes()), digest: None, id: None });
        }
        let name = base.to_string();
        if let Some(pinned) = self.rules.pinned.get(&name) {
            return Ok(pinned.clone());
        }
        let digest = if self.has_usable_copy(base).await? {
            None
        } else {
            Some(self.digest_by_policy(&name, &on_this_platform(base.image)).await?)
        };
        Ok(PinnedImage { image: ImageHash::of(digest.as_deref().unwrap_or_default().as_bytes()), digest, id: None })
    }

    pub(super) async fn get_platform_base(&self, base: PlatformBase<'_>) -> Result<BaseImage, EngineError> {
        let PinnedImage { image: hash, mut digest, .. } = self.pin_platform_base(base).await?;
        // The host that resolved the base had it under its plain name, but this host might not.
        if digest.is_none() && !base.is_unknown() && !self.has_usable_copy(base).await? {
            digest = self.rules.pinned.get(base.image).and_then(|plain| plain.digest.clone());
        }
        Ok(BaseImage { hash, replacement: digest.map(|digest| format!("{}@{digest}", on_this_platform(base.image))) })
    }

    /// Whether a build should use this host's image of the base's name. An image that was built or loaded here always
    /// counts, because it can have several platforms and no registry has it.
    async fn has_usable_copy(&self, base: PlatformBase<'_>) -> Result<bool, EngineError> {
        if base.is_native() {
            return Ok(true);
        }
        let engine = &self.context.engine;
        let tag = on_this_platform(base.image);
        let Some(here) = self.context.retrying("find_image", || engine.find_image(&tag)).await? else {
            return Ok(false);
        };
        let config: Value = serde_json::from_slice(&here.config).unwrap_or_default();
        Ok(config["architecture"] == base.architecture || matches!(engine.is_from_registry(&tag).await, Ok(false)))
    }

    /// Returns a tag's digest. The worker saves the registry's last response, and the pull policy treats that saved
    /// digest like a local copy of the image.
    async fn digest_by_policy(&self, name: &str, tag: &str) -> Result<String, EngineError> {
        let turn = self.context.refreshed.turn(self.run, name);
        let mut is_fresh = turn.lock().await;
        let file = self.pull_time_file(name).with_extension("digest");
        let to_read = file.clone();
        let saved = blocking(move || serde_json::from_slice::<String>(&fs::read(to_read).ok()?).ok()).await;
        if let Some(saved) = &saved
            && (*is_fresh || !self.is_too_old(name).await)
        {
            return Ok(saved.clone());
        }
        let digest = match self.context.retrying("ensure_image", || self.context.engine.registry_digest(tag)).await {
            Ok(digest) => {
                self.save(file, Value::from(digest.clone()).to_string()).await;
                self.save_pull_time(name).await;
                digest
            }
            Err(error) => saved.filter(|_| !self.rules.required).ok_or_else(|| super::naming(error, name))?,
        };
        *is_fresh = true;
        Ok(digest)
    }
}
