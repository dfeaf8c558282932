//! Generates the rows that the submitter cannot provide: the rows of a range, and rows that a step has written.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek as _, SeekFrom};
use std::path::Path;

use longshore_pipeline::{ForEach, RANGE_FIELD, RowData, RowSource};
use longshore_protocol::features::OutputFiles;
use longshore_protocol::process::blocking;
use longshore_storage::blobs::{BlobError, Blobs};
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::data_file;
use super::error::{RowsError, listed};
use super::room::Room;
use super::shards::{SHARDS_MAX, check_one_data_set, is_beside_shards};
use super::writer::{Writer, Written};

/// How many other file names are collected for an error message.
const EXAMPLES_MAX: usize = 20;

/// Why a step has no rows.
#[derive(Debug, thiserror::Error)]
pub enum PrepareError {
    /// The pipeline's author is at fault, and gets this message. A retry would not help.
    #[error("{0}")]
    Refused(String),
    /// The blob store failed. This includes the case that the step outputs with the rows are
    /// [missing](io::ErrorKind::NotFound).
    #[error(transparent)]
    Blobs(#[from] BlobError),
}

/// Makes the rows of a range, or reads them from `outputs`, and stores them. The same source always gives the same
/// blobs. Rows from a submitter's file are already stored, and are returned unchanged.
pub async fn prepare(
    blobs: &Blobs,
    for_each: &ForEach,
    outputs: Option<&OutputFiles>,
) -> Result<RowData, PrepareError> {
    let (written, name) = match for_each.source.clone() {
        RowSource::File { path } => {
            let missing = || PrepareError::Refused(format!("the rows of {path} were not submitted"));
            return for_each.data.clone().ok_or_else(missing);
        }
        RowSource::Range { first, last } => {
            let written = write(blobs, for_each, move |for_each, room| of_range(first, last, for_each, room)).await;
            (written, format!("the range from {first} to {last}"))
        }
        RowSource::Output { step, path } => {
            let name = format!("{path} of {step}");
            let none = || PrepareError::Refused(format!("{name}: that step handed out no files"));
            let blob = &outputs.ok_or_else(none)?.blob;
            let (tar, _) = blobs.read(blob).await?.ok_or_else(|| BlobError::missing(blob))?;
            let tar = SyncIoBridge::new(StreamReader::new(tar));
            (write(blobs, for_each, move |for_each, room| of_output(tar, Path::new(&path), for_each, room)).await, name)
        }
    };
    let Written { data, files } = written.map_err(|error| match error {
        RowsError::Refused { .. } => PrepareError::Refused(error.in_file(name)),
        RowsError::Read(error) | RowsError::Write(error) => PrepareError::Blobs(error.into()),
    })?;
    for ((hash, _), file) in files {
        blobs.put_file(&hash, file).await?;
        blobs.hold(&hash).await;
    }
    Ok(data)
}

async fn write(
    blobs: &Blobs,
    for_each: &ForEach,
    work: impl FnOnce(&ForEach, Room<'_>) -> Result<Written, RowsError> + Send + 'static,
) -> Result<Written, RowsError> {
    let scratch = blobs.scratch();
    let bytes_max = blobs.bytes_max();
    let for_each = for_each.clone();
    blocking(move || work(&for_each, Room { scratch: &scratch, bytes_max, spend: &|_| Ok(()) })).await
}

fn of_range(first: i64, last: i64, for_each: &ForEach, room: Room<'_>) -> Result<Written, RowsError> {
    let mut writer = Writer::new(for_each, room)?;
    for (line, n) in (1..).zip(first..=last) {
        writer.add(line, &format!("{{\"{RANGE_FIELD}\":{n}}}"))?;
        if writer.has_all() {
            break;
        }
    }
    writer.finish()
}

fn of_output(tar: impl Read, path: &Path, for_each: &ForEach, room: Room<'_>) -> Result<Written, RowsError> {
    let mut tar = tar::Archive::new(io::BufReader::new(tar));
    let mut others = Vec::new();
    // Copy a directory's files to a temporary file, because they must be read in a different order than they have in
    // the tar archive.
    let mut copies = room.new_file()?;
    let mut shards = BTreeMap::new();
    for entry in tar.entries().map_err(RowsError::Read)? {
        let entry = entry.map_err(RowsError::Read)?;
        let name = entry.path().map_err(RowsError::Read)?.into_owned();
        let kind = entry.header().entry_type();
        if name == path && kind.is_file() {
            return data_file::read(entry, path, for_each, room);
        }
        if let Some(shard) = name.strip_prefix(path).ok().filter(|shard| !kind.is_dir() && !is_beside_shards(shard)) {
            if !kind.is_file() {
                return Err(RowsError::of_file(format!("{} is a link; hand out the file itself", name.display())));
            }
            shards.insert(shard.to_owned(), room.append(entry, &mut copies)?);
            if shards.len() > SHARDS_MAX {
                break;
            }
        } else if kind.is_file() && others.len() < EXAMPLES_MAX {
            others.push(name.to_string_lossy().into_owned());
        }
    }
    if !shards.is_empty() {
        let paths: Vec<_> = shards.keys().cloned().collect();
        check_one_data_set(&paths, "hand out only the shards that are meant")?;
        let open = |shard: &Path| {
            let place = &shards[shard];
            (&copies).seek(SeekFrom::Start(place.start)).map_err(RowsError::Read)?;
            Ok((&copies).take(place.end - place.start))
        };
        return data_file::read_shards(paths, open, for_each, room);
    }
    Err(RowsError::of_file(match listed(others.iter().map(String::as_str)) {
        others if others.is_empty() => "that step handed out no files".to_owned(),
        others => format!("that step handed out no such file, only {others}"),
    }))
}
