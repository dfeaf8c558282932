//! Pulls and builds images.

use std::collections::BTreeMap;

use longshore_protocol::features::Build;
use tokio::io::AsyncRead;
use tokio::sync::mpsc;

use crate::layers::Layered;
use crate::{EngineError, Entrypoint, Image};

/// The images that steps start from: pulled or built.
pub trait Images {
    /// Pulls an image unless the Engine already has it. Concurrent calls for one reference share a single pull, which
    /// fetches only one tag. Images that workers [build](Self::build_image) are never pulled. If such an image is
    /// missing, the error is [`EngineError::NoImage`].
    fn ensure_image(&self, reference: &str) -> impl Future<Output = Result<Image, EngineError>> + Send;

    /// Like [`ensure_image`](Self::ensure_image), but also pulls a tag that the Engine already has. If the tag now
    /// points to a new image, the old image is kept under the name given by
    /// [`of_image`](longshore_protocol::SnapshotId::of_image).
    fn refresh_image(&self, reference: &str) -> impl Future<Output = Result<Image, EngineError>> + Send;

    /// Whether a local image came from its registry, and was not built or loaded on this host. This may ask the
    /// registry.
    fn is_from_registry(&self, reference: &str) -> impl Future<Output = Result<bool, EngineError>> + Send;

    /// Asks the registry for the digest that a tag currently has. Pulls nothing.
    fn registry_digest(&self, reference: &str) -> impl Future<Output = Result<String, EngineError>> + Send;

    /// The default command of a local image. A snapshot has the same default command as its image.
    fn entrypoint(&self, image: &str) -> impl Future<Output = Result<Entrypoint, EngineError>> + Send;

    /// Describes an image or a snapshot, if the Engine has it. Pulls nothing.
    fn find_image(&self, reference: &str) -> impl Future<Output = Result<Option<Layered>, EngineError>> + Send;

    /// Builds an image from an uncompressed tar of its build context. The build is skipped if the Engine already has
    /// the image and caching is allowed. Calls for one reference run one after the other. The build log is sent to
    /// `progress` as lines without line endings, and the receiver may close that channel. Dropping the future ends the
    /// build. [`EngineError::BuildFailed`] and [`EngineError::NoImage`] are meant for the step's author. `parents` maps
    /// names in the Dockerfile to the references of the builds that this build is based on.
    fn build_image(
        &self,
        reference: &str,
        build: &Build,
        parents: &BTreeMap<String, String>,
        context: impl AsyncRead + Send + Unpin + 'static,
        progress: mpsc::Sender<String>,
    ) -> impl Future<Output = Result<Image, EngineError>> + Send;
}
