//! Reads a pipeline file and packs the sources that it names.

use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use longshore_client::Client;
use longshore_inputs::sources::{Directory, Indexes, Packed, SourceError, Sources};
use longshore_pipeline::{self as pipeline, FILE_BYTES_MAX, Pipeline, Planned, Submission};
use longshore_protocol::RunId;
use longshore_protocol::capabilities::Capability;
use longshore_protocol::encoding::{SAVE_AS_UTF8, decode};

use crate::checkout::Local;
use crate::cli::{PipelineArgs, SelectArgs};
use crate::default_pipeline;
use crate::failure::Failure;
use crate::render::format::{bytes, counted};
use crate::render::screen;
use crate::state_dir::StateDir;

/// The most bytes that are read from a pipeline file. It is twice the parser's limit, because UTF-16 takes up to twice
/// as many bytes. A file that reaches this size is too large in any encoding.
const READ_BYTES_MAX: u64 = 2 * FILE_BYTES_MAX as u64 + 4;

/// The user is told about source archives of at least this size. Packing one takes about a second, and users want to
/// know the reason for the delay.
const LARGE_PACK_BYTES: u64 = 100_000_000;

/// How many file names are listed in a message about files that were not packed.
const EXAMPLES_MAX: usize = 3;

/// A pipeline that can be submitted once its sources are uploaded.
pub(crate) struct Prepared {
    pub(crate) pipeline: Pipeline,
    sources: Sources,
    base: Directory,
}

/// A file that was read and planned.
pub(crate) struct Read {
    pub(crate) pipeline: Pipeline,
    pub(crate) file: PathBuf,
    pub(crate) text: String,
    /// The directory to which the pipeline's paths are relative.
    pub(crate) dir: PathBuf,
}

/// Reads a pipeline file, or stdin for `-`, and prints its warnings. `run` and `name` identify the run that is being
/// planned.
pub(crate) fn read(args: &PipelineArgs, run: Option<RunId>, name: Option<&str>) -> Result<Read, Failure> {
    let file = match &args.file {
        Some(file) => file.clone(),
        None => default_pipeline::find()?,
    };
    let text = text_of(&file)?;
    let checkout = Local::of_file(&file, &text);
    let dir = checkout.path().to_owned();
    let submission = Submission { parameters: args.set.clone(), ..submission(checkout, run, name) };
    let planned = pipeline::parse_for(&submission, &file.display().to_string(), &text)?;
    Ok(Read { pipeline: accept(planned, submission.name, &args.select)?, file, text, dir })
}

/// The context in which a pipeline's templates are rendered.
pub(crate) fn submission(checkout: Local, run: Option<RunId>, name: Option<&str>) -> Submission {
    Submission {
        run,
        name: name.map(|name| pipeline::normalized(name).into_owned()),
        checkout: Some(Arc::new(checkout)),
        ..Submission::default()
    }
}

/// Prints the warnings of a plan, and applies `--name`, `--limit` and `--rows` to it.
pub(crate) fn accept(planned: Planned, name: Option<String>, select: &SelectArgs) -> Result<Pipeline, Failure> {
    let Planned { mut pipeline, warnings, .. } = planned;
    for warning in warnings {
        screen::note(&format!("longshore: warning: {warning}"));
    }
    if let Some(name) = name {
        pipeline.name = name;
        pipeline::validate(&pipeline).map_err(|error| Failure::input(format!("--name: {error}")))?;
    }
    pipeline.select_rows(select.limit, &select.keys()).map_err(Failure::input)?;
    Ok(pipeline)
}

pub(crate) fn text_of(path: &Path) -> Result<String, Failure> {
    let name = path.display().to_string();
    let cannot_read = |error: std::io::Error| match error.kind() {
        ErrorKind::IsADirectory => Failure::input(format!("{name} is a directory")).hint("name a pipeline file in it"),
        _ => Failure::input(format!("{name} cannot be read: {error}")),
    };
    let mut bytes = Vec::new();
    if name == "-" {
        std::io::stdin().take(READ_BYTES_MAX).read_to_end(&mut bytes).map_err(cannot_read)?;
    } else {
        File::open(path).and_then(|file| file.take(READ_BYTES_MAX).read_to_end(&mut bytes)).map_err(cannot_read)?;
    }
    let text = if bytes.len() as u64 == READ_BYTES_MAX {
        // The text may be truncated in the middle of a character. The parser reports that the file is too large.
        String::from_utf8_lossy(&bytes).into_owned()
    } else {
        decode(bytes).map_err(|error| Failure::input(format!("{name} cannot be read: {error}")).hint(SAVE_AS_UTF8))?
    };
    Ok(text)
}

/// Packs a pipeline's sources, build contexts and data rows, without submitting the pipeline. Their paths are relative
/// to `dir`. `destination` identifies the blob store to which they will be uploaded. Files that were already packed for
/// that store are not packed again.
pub(crate) async fn prepare(mut pipeline: Pipeline, dir: &Path, destination: &str) -> Result<Prepared, Failure> {
    let base = Directory::own(dir.to_owned());
    let indexes = StateDir::source_indexes().map(|dir| Indexes::new(dir, destination));
    let prepared = packing(move || {
        let sources = Sources::pack_changes(&mut pipeline, &base, indexes)?;
        Ok(Prepared { pipeline, sources, base })
    })
    .await?;
    for (path, packed) in prepared.sources.iter() {
        report(path, packed);
    }
    for warning in prepared.sources.warnings().chain(prepared.pipeline.row_assumptions()) {
        screen::note(&format!("longshore: {warning}"));
    }
    Ok(prepared)
}

async fn packing(pack: impl FnOnce() -> Result<Prepared, SourceError> + Send + 'static) -> Result<Prepared, Failure> {
    let packed = tokio::task::spawn_blocking(pack).await;
    Ok(packed.map_err(|error| Failure::infra(format!("the sources cannot be packed: {error}")))??)
}

impl Prepared {
    /// Uploads the sources that the coordinator does not have.
    pub(crate) async fn upload(mut self, client: &Client) -> Result<Pipeline, Failure> {
        if !self.can_reuse_packs(client).await? {
            self = packing(move || self.sources.pack_whole(&mut self.pipeline, &self.base).map(|()| self)).await?;
        }
        for packed in self.sources.into_packs() {
            if !client.has_blob(&packed.hash).await? {
                client.put_blob(&packed.hash, tokio::fs::File::from_std(packed.file), packed.bytes).await?;
            }
        }
        Ok(self.pipeline)
    }

    /// Whether the sources can be uploaded incrementally. The coordinator must still have the previously uploaded
    /// archives, and its workers must support applying deltas to them.
    async fn can_reuse_packs(&self, client: &Client) -> Result<bool, Failure> {
        for blob in self.sources.reused() {
            if !client.has_blob(&blob).await? {
                return Ok(false);
            }
        }
        Ok(!self.pipeline.has_deltas() || client.capabilities().await?.has(Capability::SourceUpdates))
    }
}

/// Reports on stderr which files were left out of a source archive. Also warns if the archive is large, because the
/// user may have forgotten to exclude a build directory.
fn report(path: &Path, packed: &Packed) {
    let Packed { hash, entries, special, vanished, .. } = packed;
    tracing::info!(path = %path.display(), %hash, bytes = packed.bytes, entries, "packed a source");
    if packed.bytes >= LARGE_PACK_BYTES {
        let files = counted(*entries, "file");
        let size = bytes(packed.bytes);
        screen::note(&format!("longshore: packed {}: {files}, {size}", path.display()));
    }
    for (names, reason) in [(special, "socket, pipe or device"), (vanished, "removed while packing")] {
        let mut shown: Vec<String> = names.iter().take(EXAMPLES_MAX).map(|name| name.display().to_string()).collect();
        if names.len() > EXAMPLES_MAX {
            shown.push(format!("… ({} in all)", names.len()));
        }
        if !shown.is_empty() {
            screen::note(&format!("longshore: left out of {} ({reason}): {}", path.display(), shown.join(", ")));
        }
    }
}
