//! Helpers for reading a step's outputs, shared by direct and supervised containers.

use std::io::{self, Read as _};
use std::path::Path;
use std::time::Duration;

use longshore_engine::{Commands, ContainerName, EngineError, Extract, Extracted};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

/// The timeout for extracting files. It equals the timeout for injecting them.
const EXTRACT: Duration = Duration::from_mins(30);

/// An upper bound on the bytes that a tar adds to one file for its header and padding.
const FRAMING_BYTES: u64 = 1024;

/// Limits the time of an extraction.
pub(super) async fn in_time(
    extracting: impl Future<Output = Result<Extracted, EngineError>>,
) -> Result<Extracted, EngineError> {
    let slow = EngineError::Slow { operation: "extract", limit: EXTRACT };
    tokio::time::timeout(EXTRACT, Box::pin(extracting)).await.unwrap_or(Err(slow))
}

pub(super) async fn flush(tar: &mut (impl AsyncWrite + Unpin)) -> Result<(), EngineError> {
    tar.flush().await.map_err(|error| EngineError::output(&error))
}

pub(super) async fn read_file(
    commands: &impl Commands,
    container: &ContainerName,
    path: &str,
    bytes_max: usize,
) -> Result<Option<Vec<u8>>, EngineError> {
    let request =
        Extract { patterns: vec![path.to_owned()], bytes_max: bytes_max as u64 + FRAMING_BYTES, ..Extract::default() };
    let refused = |reason| EngineError::Refused { operation: "read a file", status: 500, reason };
    let mut tar = Vec::new();
    match commands.extract(container, &request, &mut tar).await? {
        Extracted::Packed { .. } => {
            let bytes = content(&tar, path).map_err(|error| refused(error.to_string()))?;
            Ok((bytes.len() <= bytes_max).then_some(bytes))
        }
        Extracted::TooLarge(_) => Ok(None),
        Extracted::Unreadable(reason) => Err(refused(reason)),
    }
}

/// Returns the content of a file in a tar, or no bytes if the tar has no such file.
fn content(tar: &[u8], path: &str) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    for entry in tar::Archive::new(tar).entries()? {
        let mut entry = entry?;
        if Path::new("/").join(entry.path()?) == Path::new(path) {
            entry.read_to_end(&mut content)?;
        }
    }
    Ok(content)
}
