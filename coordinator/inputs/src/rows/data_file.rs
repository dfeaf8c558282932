//! Detects a data file's format, and passes the file to the reader for that format.

use std::io::Read;
use std::path::{Path, PathBuf};

use longshore_pipeline::ForEach;

use super::error::RowsError;
use super::room::Room;
use super::text::{self, Text};
use super::writer::{Writer, Written};
use super::{json, parquet, shards, table};

/// Reads and checks a data file, and writes its selected rows. The content decides the format; `name` helps where it
/// is ambiguous. Does blocking disk I/O.
pub(crate) fn read(file: impl Read, name: &Path, for_each: &ForEach, room: Room<'_>) -> Result<Written, RowsError> {
    let mut writer = Writer::new(for_each, room)?;
    add_file(file, name, room, &mut writer)?;
    writer.finish()
}

/// Like [`read`], but for a data set in several files. `paths` are relative to the data set's directory, and can be in
/// any order.
pub(crate) fn read_shards<R: Read>(
    paths: Vec<PathBuf>,
    open: impl Fn(&Path) -> Result<R, RowsError>,
    for_each: &ForEach,
    room: Room<'_>,
) -> Result<Written, RowsError> {
    let mut writer = Writer::new(for_each, room)?;
    writer.name_rows_by_number();
    for shard in shards::in_order(paths)? {
        writer.enter_partition(shard.partition);
        let added = open(&shard.path).and_then(|file| add_file(file, &shard.path, room, &mut writer));
        added.map_err(|error| error.in_shard(&shard.path))?;
    }
    writer.finish()
}

fn add_file(file: impl Read, name: &Path, room: Room<'_>, writer: &mut Writer<'_>) -> Result<(), RowsError> {
    let extension = shards::extension(name);
    let layout = &writer.for_each().layout;
    let (magic, file) = text::with_magic(file).map_err(RowsError::Read)?;
    if parquet::is_parquet(&magic, &extension) {
        if layout.entries.is_some() || !layout.columns.is_empty() {
            return Err(RowsError::of_file("it is a Parquet file, which needs neither `columns` nor `entries`"));
        }
        return parquet::read(file, room, writer);
    }
    let mut text = Text::open(file, room)?;
    if text.beginning().starts_with(b"version https://git-lfs") {
        return Err(RowsError::of_file("it only points to a file in Git LFS; fetch that with `git lfs pull`"));
    }
    let is_json = layout.entries.is_some() || json::is_json(text.beginning(), &extension);
    if is_json && layout.columns.is_empty() {
        json::read(&mut text, &extension, writer)
    } else if is_json && json::EXTENSIONS.contains(&&*extension) {
        Err(RowsError::of_file("it is JSON, and `columns` is only for CSV and TSV"))
    } else if extension == "parquet" {
        Err(RowsError::of_file("it is empty or does not begin like a Parquet file; has its download failed?"))
    } else {
        table::read(&mut text, &extension, writer)
    }
}
