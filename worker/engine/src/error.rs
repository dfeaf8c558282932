//! What can go wrong with an Engine, and what to do about it.

use std::time::Duration;

use longshore_supervisor::injection::InjectError;

/// What to do about an [`EngineError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorClass {
    /// The same call may work in a moment.
    Retry,
    /// It may work on another host, or after somebody has repaired this one.
    Host,
    /// It will never work: the request is wrong.
    Request,
}

/// Why an Engine did not do what it was asked for.
#[derive(Clone, Debug, thiserror::Error)]
pub enum EngineError {
    /// The Engine does not answer, or its answer broke off.
    #[error("no container Engine answers at {address}: {reason}")]
    Unreachable {
        /// Its address.
        address: String,
        /// In the client's words.
        reason: String,
    },
    /// There is no Engine that can be used, and another try changes nothing.
    #[error("{reason}")]
    Unusable {
        /// What was found, and why it cannot be used.
        reason: String,
    },
    /// The image or snapshot does not exist, here or in its registry, or may not be read.
    #[error("image {reference}: {reason}")]
    NoImage {
        /// As it was asked for.
        reference: String,
        /// In the Engine's or registry's words.
        reason: String,
    },
    /// The registry has refused a pull with status 429. The coordinator decides when a worker asks it again.
    #[error("image {reference}: its registry limits the rate of pulls (429): {reason}")]
    RateLimited {
        /// As it was asked for.
        reference: String,
        /// In the Engine's or registry's words.
        reason: String,
    },
    /// A container of that name exists already.
    #[error("container {name} exists already")]
    Exists {
        /// Its name.
        name: String,
    },
    /// The container does not exist.
    #[error("container {name} does not exist")]
    Gone {
        /// Its name.
        name: String,
    },
    /// Under another runtime the kernel has killed a whole container for lack of memory.
    #[error("container {name} was killed for lack of memory")]
    OutOfMemory {
        /// The container.
        name: String,
    },
    /// A layer was deleted behind the Engine's back.
    #[error("the Engine lost its layer {layer}")]
    LayerLost {
        /// Its directory.
        layer: String,
    },
    /// The disk is full.
    #[error("no space left on the Engine's disk: {reason}")]
    DiskFull {
        /// In the Engine's words.
        reason: String,
    },
    /// The command cannot be started: no such program, not executable, no such user or directory.
    #[error("the command cannot be started: {reason}")]
    CannotStart {
        /// In the Engine's words.
        reason: String,
        /// 127 where the program does not exist, 126 where it cannot be executed: what a shell would say.
        exit: Option<u8>,
    },
    /// Another command has a cache that this one needs. Nothing was started, and the same start may be tried again.
    #[error("another step is using the cache {path}")]
    Busy {
        /// Where the container sees it.
        path: String,
    },
    /// An image's Dockerfile is wrong, or one of its instructions failed.
    #[error("the image cannot be built: {reason}")]
    BuildFailed {
        /// In the Engine's words.
        reason: String,
    },
    /// The files that were extracted could not be written.
    #[error("the extracted files cannot be kept: {reason}")]
    Output {
        /// In the writer's words.
        reason: String,
    },
    /// The container has files whose names mark deletions in an image. A commit would lose them, and the files that
    /// they seem to delete.
    #[error(
        "an image cannot hold files whose names begin with `.wh.`, which mark deletions there: {files}; rename, remove or \
         archive them at the end of the step"
    )]
    ReservedNames {
        /// The first few.
        files: String,
    },
    /// The call took longer than it may.
    #[error("{operation} took longer than {} s", limit.as_secs())]
    Slow {
        /// Which call.
        operation: &'static str,
        /// Its limit.
        limit: Duration,
    },
    /// Any other refusal.
    #[error("{operation} failed with status {status}: {reason}")]
    Refused {
        /// Which call.
        operation: &'static str,
        /// The HTTP status.
        status: u16,
        /// In the Engine's words.
        reason: String,
    },
    /// The files to be injected could not be read: a blob that ended early, say.
    #[error("the tar to be injected broke off: {reason}")]
    Input {
        /// In the reader's words.
        reason: String,
    },
}

impl EngineError {
    /// [`Output`](Self::Output), for a writer's error.
    pub fn output(error: &std::io::Error) -> Self {
        Self::Output { reason: error.to_string() }
    }

    /// What the caller can do about it.
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Unreachable { .. } | Self::Slow { .. } | Self::Input { .. } | Self::Busy { .. } => ErrorClass::Retry,
            Self::Refused { status, .. } if *status >= 500 || matches!(status, 408 | 409 | 429) => ErrorClass::Retry,
            Self::Unusable { .. }
            | Self::DiskFull { .. }
            | Self::RateLimited { .. }
            | Self::Gone { .. }
            | Self::LayerLost { .. }
            | Self::OutOfMemory { .. }
            | Self::Exists { .. }
            | Self::Output { .. }
            | Self::Refused { status: 410, .. } => ErrorClass::Host,
            Self::NoImage { .. }
            | Self::BuildFailed { .. }
            | Self::CannotStart { .. }
            | Self::ReservedNames { .. }
            | Self::Refused { .. } => ErrorClass::Request,
        }
    }
}

impl From<InjectError> for EngineError {
    fn from(error: InjectError) -> Self {
        let reason = error.to_string();
        let status = match error {
            InjectError::Input(_) => return Self::Input { reason },
            InjectError::Target { .. } | InjectError::Entry { .. } => 400,
            InjectError::Container(_) => 500,
        };
        Self::Refused { operation: "inject", status, reason }
    }
}
