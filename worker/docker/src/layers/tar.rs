//! Reads the tar of a layer that is packed from a directory.

use std::io::{self, Read as _};

use longshore_engine::EngineError;
use longshore_engine::layers::{Digest, LayerReader};
use longshore_engine::scratch::CHUNK_BYTES;
use longshore_protocol::process::blocking;
use sha2::{Digest as _, Sha256};

use crate::api::errors;

/// A tar's diff id and size.
pub(crate) async fn measure(tar: LayerReader) -> Result<(Digest, u64), EngineError> {
    let add = |(hasher, bytes): &mut (Sha256, u64), chunk: Vec<u8>| {
        hasher.update(&chunk);
        *bytes += chunk.len() as u64;
        true
    };
    let (hasher, bytes) = each_chunk(tar, (Sha256::new(), 0), add).await?;
    Ok((Digest::finish(hasher), bytes))
}

/// Passes a tar to `take` on a blocking thread, until that returns `false`.
pub(crate) async fn each_chunk<S: Send + 'static>(
    mut tar: LayerReader,
    mut state: S,
    take: impl Fn(&mut S, Vec<u8>) -> bool + Send + 'static,
) -> Result<S, EngineError> {
    let read = move || loop {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        if tar.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut chunk)? == 0 || !take(&mut state, chunk) {
            return Ok(state);
        }
    };
    blocking(read).await.map_err(|error: io::Error| errors::refused("layers", 500, error.to_string()))
}
