//! Gives the operator's CA certificates to each `RUN` of a build, and keeps them out of the built image.
//!
//! A small [`image`] holds the certificates and the [`TrustWrapper`]. [`rewrite`] makes each `RUN` among the
//! [`instructions`](super::instructions) mount that image and start through the wrapper.

mod image;
mod rewrite;

use std::collections::BTreeMap;

use longshore_engine::EngineError;
use longshore_protocol::dockerfile::on_this_platform;

use self::rewrite::Stage;
pub(super) use self::rewrite::as_written;
use crate::api::Api;
use crate::supervised::TrustWrapper;

/// The data that is needed to rewrite a Dockerfile so that its `RUN` instructions trust the operator's CA certificates.
pub(super) struct Trust {
    /// The reference of the image with the certificates.
    image: String,
    /// The initial state of a stage, keyed by the name of its base image.
    bases: BTreeMap<String, Stage>,
}

impl Trust {
    /// Reads the settings of the base images in `names`, and imports the image with the certificates. The base images
    /// must have been pulled.
    pub(super) async fn prepare(api: &Api, wrapper: TrustWrapper, names: &[String]) -> Result<Self, EngineError> {
        let mut bases = BTreeMap::new();
        for name in names {
            let found = match api.inspect_image(&on_this_platform(name)).await {
                // Ignore a refused image name. If the build needs this image, the build itself reports what is wrong
                // with the name.
                Err(EngineError::Refused { .. }) => None,
                found => found?,
            };
            bases.insert(name.clone(), Stage::of(found.and_then(|image| image.config).unwrap_or_default()));
        }
        Ok(Self { image: image::ensure(api, wrapper).await?, bases })
    }
}
