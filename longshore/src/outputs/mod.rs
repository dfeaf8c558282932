//! Fetches the outputs of a step: downloads their tar, checks its hash, and only then [unpacks](unpack) it.

mod unpack;

use std::fs::File;
use std::io::{self, Seek as _};
use std::path::PathBuf;

use futures_util::TryStreamExt as _;
use longshore_client::Client;
use longshore_protocol::features::OutputFiles;
use longshore_protocol::{BlobHash, RunId, StepName};
use tokio::io::{AsyncWriteExt as _, BufWriter};

pub(crate) use self::unpack::Unpacked;
use crate::failure::Failure;

/// The size of the download's write buffer. It is large because each write is handed to another thread.
const BUFFER_BYTES: usize = 1024 * 1024;

/// Downloads a step's output at the path `wanted` into `dir`, or into the subdirectory `below` if that is given. An
/// empty `wanted` selects all outputs.
pub(crate) async fn fetch(
    client: &Client,
    run: RunId,
    step: &StepName,
    files: &OutputFiles,
    wanted: PathBuf,
    dir: PathBuf,
    below: Option<String>,
) -> Result<Unpacked, Failure> {
    let tar = download(client, run, step, files).await?;
    let unpacking =
        tokio::task::spawn_blocking(move || unpack::unpack(io::BufReader::new(tar), &wanted, &dir, below.as_deref()));
    let unpacked = unpacking.await.unwrap_or_else(|error| Err(error.to_string()));
    unpacked.map_err(|reason| Failure::infra(format!("the outputs of `{step}` cannot be unpacked: {reason}")))
}

/// Downloads the tar and rewinds it. The file is anonymous, so nothing is left if this process is killed.
async fn download(client: &Client, run: RunId, step: &StepName, files: &OutputFiles) -> Result<File, Failure> {
    let unwritable = |error: io::Error| {
        Failure::infra(format!("the download cannot be written to {}: {error}", std::env::temp_dir().display()))
            .hint("name another directory in TMPDIR")
    };
    let file = tokio::fs::File::from_std(tempfile::tempfile().map_err(unwritable)?);
    let mut file = BufWriter::with_capacity(BUFFER_BYTES, file);
    let mut hasher = blake3::Hasher::new();
    let mut pieces = client.outputs(run, step).await?;
    while hasher.count() <= files.bytes
        && let Some(piece) = pieces.try_next().await?
    {
        hasher.update(&piece);
        file.write_all(&piece).await.map_err(unwritable)?;
    }
    if BlobHash::finish(&hasher) != files.blob {
        return Err(Failure::infra(format!("the outputs of `{step}` are damaged, or a retry has just replaced them"))
            .hint("try again"));
    }
    file.flush().await.map_err(unwritable)?;
    let mut file = file.into_inner().into_std().await;
    file.rewind().map_err(unwritable)?;
    Ok(file)
}
