//! Lists the Engine's images.

use std::collections::HashMap;
use std::time::Duration;

use bollard::models::ImageSummary;
use bollard::query_parameters::ListImagesOptionsBuilder;
use longshore_engine::EngineError;

use super::{Api, podman};

/// The timeout for listing images. It is enough for four thousand images in the containerd store. Other stores answer
/// in milliseconds.
const LISTING: Duration = Duration::from_mins(5);

/// How many times a listing is tried. The containerd store answers 404 when an image is removed during a listing: that
/// happens to half of all listings when 20 images a second are removed.
const LISTING_TRIES: u32 = 10;

impl Api {
    /// The images with names that match a pattern: a name, a repository, or the start of one and `*`.
    pub(crate) async fn list_images(&self, pattern: &str) -> Result<Vec<ImageSummary>, EngineError> {
        let mut found = self.filter_images(&[("reference", pattern)]).await?;
        if self.is_podman {
            // Podman also matches the end of a name, and lists all names of an image that matches.
            let matches = |name: &String| match pattern.strip_suffix('*') {
                Some(start) => name.starts_with(start),
                None => name.strip_prefix(pattern).is_some_and(|rest| rest.is_empty() || rest.starts_with(':')),
            };
            found.retain_mut(|image| {
                image.repo_tags.retain(matches);
                !image.repo_tags.is_empty()
            });
        }
        Ok(found)
    }

    /// The images that match all filters, each of which is a name and a value.
    pub(crate) async fn filter_images(&self, filters: &[(&str, &str)]) -> Result<Vec<ImageSummary>, EngineError> {
        let filters: HashMap<_, _> = filters.iter().map(|(name, value)| (*name, vec![*value])).collect();
        let options = ListImagesOptionsBuilder::new().filters(&filters).build();
        let mut tries = 1;
        loop {
            let call = self.client().list_images(Some(options.clone()));
            match self.limited("list images", LISTING, call).await {
                Err(EngineError::Refused { status: 404, .. }) if tries < LISTING_TRIES => tries += 1,
                Err(error) => return Err(error),
                Ok(mut found) => {
                    for image in found.iter_mut().filter(|_| self.is_podman) {
                        podman::shorten(&mut image.repo_tags);
                        podman::shorten(&mut image.repo_digests);
                    }
                    return Ok(found);
                }
            }
        }
    }
}
