//! Converts errors of the HTTP client and of the Engine into an [`EngineError`].

use std::error::Error as StdError;
use std::io;

use bollard::errors::Error as ClientError;
use longshore_engine::EngineError;

/// Converts any error of the HTTP client into an [`EngineError`]. Callers can then make the error more specific, for
/// example with [`gone`].
pub(crate) fn from_client(address: &str, operation: &'static str, error: ClientError) -> EngineError {
    match error {
        ClientError::DockerResponseServerError { status_code, message } => refused(operation, status_code, message),
        // Report status 500, because the real status is unknown. This error arrives in the middle of a response that
        // began with status 200.
        ClientError::DockerStreamError { error } => refused(operation, 500, error),
        // Report unparsable JSON as status 502. Such a response is not Docker's: another program listens at the
        // address, or a proxy is in between.
        ClientError::JsonDataError { .. } | ClientError::JsonSerdeError { .. } => {
            refused(operation, 502, error.to_string())
        }
        // Pass on the inner I/O error, because the client's wrapper would hide the error's kind.
        ClientError::IOError { err } => unreachable(address, &err),
        error => unreachable(address, &error),
    }
}

/// Builds the error for a request that the Engine refused. Returns [`EngineError::DiskFull`] if the Engine's message
/// says that the disk is full, and [`EngineError::Unreachable`] if the Engine cannot reach its containerd.
pub(crate) fn refused(operation: &'static str, status: u16, reason: String) -> EngineError {
    if is_disk_full(&reason) {
        EngineError::DiskFull { reason }
    } else if status >= 500 && reason.contains("containerd.sock") && reason.contains("transport") {
        EngineError::Unreachable { address: "the socket of its containerd".to_owned(), reason }
    } else if reason.ends_with("that name is already in use") {
        EngineError::Refused { operation, status: 409, reason } // Podman says 500
    } else {
        EngineError::Refused { operation, status, reason }
    }
}

/// Whether a message contains the kernel's text for ENOSPC or EDQUOT.
fn is_disk_full(reason: &str) -> bool {
    let reason = reason.to_ascii_lowercase();
    reason.contains("no space left on device") || reason.contains("disk quota exceeded")
}

/// Converts a 404 response about a container into [`EngineError::Gone`].
pub(crate) fn gone(error: EngineError, container: &str) -> EngineError {
    match error {
        EngineError::Refused { status: 404, .. } => EngineError::Gone { name: container.to_owned() },
        error => error,
    }
}

/// The error for an Engine that did not respond. The reason includes a hint and the whole chain of causes, because the
/// client's outermost message is uninformative.
pub(crate) fn unreachable(address: &str, error: &(dyn StdError + 'static)) -> EngineError {
    let mut reason = String::new();
    let mut kind = None;
    let mut cause = Some(error);
    while let Some(error) = cause {
        let words = error.to_string();
        if !reason.contains(&words) {
            if !reason.is_empty() {
                reason.push_str(": ");
            }
            reason.push_str(&words);
        }
        kind = error.downcast_ref::<io::Error>().map(io::Error::kind).or(kind);
        cause = error.source();
    }
    let hint = match kind {
        Some(io::ErrorKind::PermissionDenied) => {
            " (may this user read the socket? Members of the group that owns it may, often `docker`)"
        }
        Some(io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => {
            " (is dockerd running? DOCKER_HOST names another address)"
        }
        _ => "",
    };
    reason.push_str(hint);
    EngineError::Unreachable { address: address.to_owned(), reason }
}

/// Classifies the error of a container's start. If the command is at fault, the result is `CannotStart`, with the exit
/// code that a shell would give.
pub(crate) fn start_refused(error: EngineError, container: &impl ToString) -> EngineError {
    let EngineError::Refused { status, reason, operation } = error else { return error };
    if status == 404 && reason.contains("No such container") {
        return EngineError::Gone { name: container.to_string() };
    }
    let says = |words: &str| reason.contains(words);
    // Recognize the runtime's messages for a failed execve, such as `exec: "make": executable file not found in $PATH`.
    // The message must also mention the container's process, because a missing runtime or shim is reported in the same
    // words.
    let exit = if says("container process") && (says("exec: \"") || says("exec format error")) {
        let missing = says("executable file not found") || says("no such file or directory");
        Some(if missing { 127 } else { 126 })
    } else if says("unable to find user")
        || says("unable to find group")
        || says("no matching entries")
        || says("chdir to cwd")
        || says("rlimit")
        || says("mkdir") && says("not a directory")
    {
        None
    } else {
        return EngineError::Refused { operation, status, reason };
    };
    EngineError::CannotStart { reason, exit }
}

/// Whether containerd's shim gave up waiting for the Engine to open a container's output. In that case the container's
/// program never ran, so it is safe to retry the start.
pub(crate) fn is_stalled_start(error: &EngineError) -> bool {
    matches!(error, EngineError::Refused { reason, .. } if reason.contains("containerd-shim: opening w/o fifo"))
}

/// Whether an error means that an image's layer is missing from the Engine's disk. There is no status code for this
/// case, so it is recognized by a message that names the mount or a path of the storage driver.
pub(crate) fn lacks_layer(error: &EngineError) -> bool {
    matches!(error, EngineError::Refused { operation: "inspect image" | "create", status: 500, reason }
        if reason.contains("overlay") && reason.contains("no such file or directory"))
}

/// Whether the error from inspecting an image means that the image is being removed.
pub(super) fn is_being_removed(error: &EngineError) -> bool {
    match error {
        // Engine 20.10 returns this error for one in a hundred inspections right after an `untag` event.
        // Podman's words are the second.
        EngineError::Refused { status: 500, reason, .. } => {
            reason.ends_with("layer does not exist") || reason.contains(" not known")
        }
        // While an image is being removed, the containerd store describes it with `"RootFS": {}`, which the client
        // cannot parse.
        EngineError::Refused { status: 502, reason, .. } => reason.contains("missing field `Type`"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use longshore_engine::{ContainerName, ErrorClass};

    use super::*;

    fn server(status_code: u16, message: &str) -> ClientError {
        ClientError::DockerResponseServerError { status_code, message: message.to_owned() }
    }

    fn start(status: u16, message: &str) -> EngineError {
        let name = ContainerName::parse("longshore.w.0123456789abcdef0123456789abcdef.1").unwrap();
        start_refused(from_client("a", "start", server(status, message)), &name)
    }

    #[test]
    fn a_full_disk_is_recognised_in_every_message() {
        for error in [
            server(500, "Error processing tar file(exit status 1): write /x: no space left on device"),
            ClientError::DockerStreamError { error: "write /layer: No space left on device".to_owned() },
        ] {
            let error = from_client("a", "commit", error);
            assert!(matches!(error, EngineError::DiskFull { .. }), "{error:?}");
            assert_eq!(error.class(), ErrorClass::Host);
        }
    }

    #[test]
    fn a_program_that_cannot_start_gets_a_shells_exit_code() {
        let says = |text: &str| match start(400, text) {
            EngineError::CannotStart { exit, .. } => exit,
            other => panic!("{other:?}"),
        };
        let runc = "OCI runtime create failed: runc create failed: unable to start container process: ";
        assert_eq!(says(&format!("{runc}exec: \"x\": executable file not found in $PATH: unknown")), Some(127));
        assert_eq!(says(&format!("{runc}exec: \"/x\": stat /x: no such file or directory: unknown")), Some(127));
        assert_eq!(says(&format!("{runc}exec: \"/etc\": permission denied: unknown")), Some(126));
        assert_eq!(says("unable to find user nosuch: no matching entries in passwd file"), None);
        // The error message of Docker 20.10's runc.
        let older = "OCI runtime create failed: container_linux.go:380: starting container process caused: ";
        assert_eq!(says(&format!("{older}exec: \"x\": executable file not found in $PATH: unknown")), Some(127));
        // A failure of the Engine is not blamed on the command.
        let shim = "failed to create shim task: exec: \"runc\": executable file not found in $PATH: unknown";
        assert_eq!(start(500, shim).class(), ErrorClass::Retry);
        assert_eq!(start(500, "failed to create endpoint on network bridge").class(), ErrorClass::Retry);
        assert!(matches!(start(404, "No such container: x"), EngineError::Gone { .. }));
    }

    #[test]
    fn an_unreachable_engine_comes_with_a_hint() {
        let error = io::Error::from(io::ErrorKind::PermissionDenied);
        let text = from_client("unix:///x", "info", ClientError::IOError { err: error }).to_string();
        assert!(text.contains("unix:///x") && text.contains("may this user read the socket"), "{text}");
    }
}
