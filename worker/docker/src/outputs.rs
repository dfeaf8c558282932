//! Reads what a step hands out: its files, its values and its summary.

use std::io::{self, Read as _};
use std::path::Path;
use std::time::Duration;

use longshore_engine::{ContainerName, EngineError, Extract, Extracted, StepFile};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

use super::direct;
use super::parts::Parts;

/// As for files that go the other way.
const EXTRACT: Duration = Duration::from_mins(30);

/// More than a tar adds to one file: its header and its padding.
const FRAMING_BYTES: u64 = 1024;

pub(super) async fn extract(
    parts: &Parts,
    container: &ContainerName,
    request: &Extract,
    tar: &mut (impl AsyncWrite + Send + Unpin),
) -> Result<Extracted, EngineError> {
    let extracting = async {
        let extracted = if parts.supervisors.supervises(container) {
            parts.supervisors.extract(container, request, tar).await?
        } else {
            direct::extract(&parts.api, container, request, tar).await?
        };
        tar.flush().await.map_err(|error| EngineError::output(&error))?;
        Ok(extracted)
    };
    let slow = EngineError::Slow { operation: "extract", limit: EXTRACT };
    tokio::time::timeout(EXTRACT, Box::pin(extracting)).await.unwrap_or(Err(slow))
}

pub(super) async fn read_file(
    parts: &Parts,
    container: &ContainerName,
    file: StepFile,
    bytes_max: usize,
) -> Result<Option<Vec<u8>>, EngineError> {
    let path = file.path(parts.supervisors.supervises(container));
    let request =
        Extract { workdir: None, patterns: vec![path.to_owned()], bytes_max: bytes_max as u64 + FRAMING_BYTES };
    let refused = |reason| EngineError::Refused { operation: "read a file", status: 500, reason };
    let mut tar = Vec::new();
    match extract(parts, container, &request, &mut tar).await? {
        Extracted::Packed { .. } => {
            let bytes = content(&tar, path).map_err(|error| refused(error.to_string()))?;
            Ok((bytes.len() <= bytes_max).then_some(bytes))
        }
        Extracted::TooLarge(_) => Ok(None),
        Extracted::Unreadable(reason) => Err(refused(reason)),
    }
}

/// Empty if the tar has no such file.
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
