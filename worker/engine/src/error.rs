//! The errors of a container Engine, classified by how the caller should react, for example with a retry.

use std::time::Duration;

use longshore_supervisor::injection::InjectError;

/// What to do about an [`EngineError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorClass {
    /// The same call may work in a moment.
    Retry,
    /// The call may work on another host, or after somebody has repaired this host.
    Host,
    /// The call will never work, because the request is invalid.
    Request,
}

/// Why an Engine did not do what it was asked for.
#[derive(Clone, Debug, thiserror::Error)]
pub enum EngineError {
    /// The Engine is not responding, or its response was cut off.
    #[error("no container Engine answers at {address}: {reason}")]
    Unreachable {
        /// The Engine's address.
        address: String,
        /// The client's error message.
        reason: String,
    },
    /// There is no usable Engine, and a retry will not help.
    #[error("{reason}")]
    Unusable {
        /// What was found, and why it cannot be used.
        reason: String,
    },
    /// The image or snapshot does not exist, here or in its registry, or access to it is denied.
    #[error("image {reference}: {reason}")]
    NoImage {
        /// The reference that was requested.
        reference: String,
        /// The error message from the Engine or the registry.
        reason: String,
    },
    /// The registry has refused a pull with status 429. The coordinator decides when a worker asks it again.
    #[error("image {reference}: its registry limits the rate of pulls (429): {reason}")]
    RateLimited {
        /// The reference that was requested.
        reference: String,
        /// The error message from the Engine or the registry.
        reason: String,
    },
    /// A container of that name exists already.
    #[error("container {name} exists already")]
    Exists {
        /// The container's name.
        name: String,
    },
    /// The container does not exist.
    #[error("container {name} does not exist")]
    Gone {
        /// The container's name.
        name: String,
    },
    /// The container's supervisor has ended, and with it the container.
    #[error("{name} has ended, with {code}{}", if *is_out_of_memory { ", out of memory" } else { "" })]
    Exited {
        /// The container's name.
        name: String,
        /// The exit code that the Engine reports.
        code: i64,
        /// Whether the kernel has killed a process of the container for lack of memory.
        is_out_of_memory: bool,
    },
    /// The container has a placeholder's marker instead of its own files.
    #[error(
        "container {name} has the reserved file /{}, which means that its files were moved to a snapshot",
        longshore_supervisor::wire::MARKER
    )]
    Exchanged {
        /// The container's name.
        name: String,
    },
    /// The kernel killed a whole container because it ran out of memory. This happens under a non-default runtime.
    #[error("container {name} was killed for lack of memory")]
    OutOfMemory {
        /// The container.
        name: String,
    },
    /// One of the Docker Engine's layer directories was deleted from the disk without the Engine's knowledge.
    #[error("the Engine lost its layer {layer}")]
    LayerLost {
        /// The layer's directory.
        layer: String,
    },
    /// The disk is full.
    #[error("no space left on the Engine's disk: {reason}")]
    DiskFull {
        /// The Engine's error message.
        reason: String,
    },
    /// A container's files do not fit on the disk as a snapshot, and would take a large part of an empty disk too.
    #[error("no space left on the Engine's disk: {reason}")]
    TooLarge {
        /// The sizes, as a message for the step's author.
        reason: String,
    },
    /// The command cannot be started: no such program, not executable, no such user or directory.
    #[error("the command cannot be started: {reason}")]
    CannotStart {
        /// The Engine's error message.
        reason: String,
        /// The exit code that a shell would report: 127 if the program does not exist, and 126 if it cannot be
        /// executed.
        exit: Option<u8>,
    },
    /// Another command has locked a cache that this command needs. Nothing was started, and the call may be retried.
    #[error("another step is using the cache {path}")]
    Busy {
        /// The cache's path in the container.
        path: String,
    },
    /// An image's Dockerfile is wrong, or one of its instructions failed.
    #[error("the image cannot be built: {reason}")]
    BuildFailed {
        /// The Engine's error message.
        reason: String,
    },
    /// The files that were extracted could not be written.
    #[error("the extracted files cannot be kept: {reason}")]
    Output {
        /// The writer's error message.
        reason: String,
    },
    /// The container has files whose names begin with `.wh.`, which image layers use to mark deletions. A commit would
    /// lose both `.wh.NAME` and any file called `NAME`.
    #[error(
        "an image cannot hold files whose names begin with `.wh.`, which mark deletions there: {files}; rename, remove or \
         archive them at the end of the step"
    )]
    ReservedNames {
        /// The names of the first few such files.
        files: String,
    },
    /// The container's table of users or groups is a pipe or a device. An Engine that started a container from such a
    /// snapshot would wait for it, while holding locks that other containers need.
    #[error("{path} is a pipe or a device, and no container can start from such files")]
    BlockingTable {
        /// The table's path.
        path: String,
    },
    /// The call timed out.
    #[error("{operation} took longer than {} s", limit.as_secs())]
    Slow {
        /// The name of the call.
        operation: &'static str,
        /// The call's timeout.
        limit: Duration,
    },
    /// The Engine rejected the call for any other reason.
    #[error("{operation} failed with status {status}: {reason}")]
    Refused {
        /// The name of the call.
        operation: &'static str,
        /// The HTTP status.
        status: u16,
        /// The Engine's error message.
        reason: String,
    },
    /// The files to be injected could not be read: a blob that ended early, say.
    #[error("copying a tar into the container was interrupted: {reason}")]
    Input {
        /// The reader's error message.
        reason: String,
    },
}

impl EngineError {
    /// Wraps a writer's error in [`Output`](Self::Output).
    pub fn output(error: &std::io::Error) -> Self {
        Self::Output { reason: error.to_string() }
    }

    /// What the caller can do about this error.
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Unreachable { .. } | Self::Slow { .. } | Self::Input { .. } | Self::Busy { .. } => ErrorClass::Retry,
            Self::Refused { status, .. } if *status >= 500 || matches!(status, 408 | 409 | 429) => ErrorClass::Retry,
            Self::Unusable { .. }
            | Self::DiskFull { .. }
            | Self::TooLarge { .. }
            | Self::RateLimited { .. }
            | Self::Gone { .. }
            | Self::Exited { .. }
            | Self::Exchanged { .. }
            | Self::LayerLost { .. }
            | Self::OutOfMemory { .. }
            | Self::Exists { .. }
            | Self::Output { .. }
            | Self::Refused { status: 410, .. } => ErrorClass::Host,
            Self::NoImage { .. }
            | Self::BuildFailed { .. }
            | Self::CannotStart { .. }
            | Self::ReservedNames { .. }
            | Self::BlockingTable { .. }
            | Self::Refused { .. } => ErrorClass::Request,
        }
    }

    /// Whether the error shows a fault of the Engine, its host or the fleet, which no command in a container can cause.
    pub fn is_evidence_against_fleet(&self) -> bool {
        match self {
            Self::Unreachable { .. }
            | Self::Unusable { .. }
            | Self::NoImage { .. }
            | Self::RateLimited { .. }
            | Self::Exists { .. }
            | Self::Gone { .. }
            | Self::LayerLost { .. }
            | Self::DiskFull { .. }
            | Self::Busy { .. }
            | Self::Output { .. }
            | Self::Input { .. } => true,
            // An overloaded host is slow to save files. A start can also hang on the container's own files.
            Self::Slow { operation, .. } => !matches!(*operation, "start" | "create" | "inject"),
            // Only the host can send TERM or KILL to a container's first process. A restarted Engine reports 255.
            Self::Exited { code, is_out_of_memory, .. } => !is_out_of_memory && matches!(code, 0 | 137 | 143 | 255),
            Self::Exchanged { .. }
            | Self::OutOfMemory { .. }
            | Self::TooLarge { .. }
            | Self::CannotStart { .. }
            | Self::BuildFailed { .. }
            | Self::ReservedNames { .. }
            | Self::BlockingTable { .. } => false,
            Self::Refused { reason, .. } => ends_with_host_error(reason),
        }
    }
}

/// Whether a message ends with the kernel's text for an error of the host's disk or resources. The text is not looked
/// for elsewhere in the message, where it could be part of a file's name.
fn ends_with_host_error(message: &str) -> bool {
    const TEXTS: [&str; 6] = [
        "input/output error",
        "read-only file system",
        "structure needs cleaning",
        "too many open files",
        "too many open files in system",
        "cannot allocate memory",
    ];
    let message = message.to_ascii_lowercase();
    let message = message.rsplit_once(" (os error ").map_or(&*message, |(before, _)| before);
    TEXTS.iter().any(|text| message.trim_end().trim_end_matches(": unknown").ends_with(text))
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
