//! The rows of `for_each`: from a data file or a range to the blobs of [`RowData`](longshore_pipeline::RowData), and from those to the core.
//!
//! 1. [`shards`] orders the files of a directory;
//! 2. [`parquet`](self::parquet) reads a file of that format. [`text`] decompresses and decodes any other;
//! 3. [`json`] finds its objects, and [`json_text`] checks them. A file that is one object is a [`document`] with some
//!    [`orientation`]. Or [`table`] finds its rows: [`records`] splits those into cells, and [`layout`] finds the separator
//!    and the header;
//! 4. [`writer`] checks each row's [`fields`] and [`keys`], selects rows, and writes the blobs;
//! 5. [`stored`] reads a part of such a blob, and [`large`] gives a large row a blob of its own.
//!
//! The submitter does the first four for its own files, the coordinator when it [prepares](prepare()) the other sources.
//! Memory does not grow with the size of files, except for a document: what stays of a row is a hash of its key.

mod blob_file;
#[cfg(test)]
mod blob_tests;
mod document;
mod error;
mod fields;
#[cfg(test)]
mod file_tests;
mod json;
mod json_text;
mod keys;
mod large;
mod layout;
mod orientation;
mod parquet;
mod prepare;
mod records;
mod room;
mod shards;
mod stored;
mod table;
mod text;
mod writer;

use std::io::Read;
use std::path::{Path, PathBuf};

use longshore_pipeline::ForEach;

pub(crate) use self::error::RowsError;
pub use self::keys::{Digest, digest, task_of};
pub use self::large::for_core;
pub use self::parquet::decode_parquet_if_asked;
pub use self::prepare::{PrepareError, prepare};
pub(crate) use self::room::Room;
pub(crate) use self::shards::{SHARDS_MAX, check_one_data_set, is_beside_shards};
pub use self::stored::{StoredLine, read_lines, read_lines_in_turn};
use self::text::Text;
use self::writer::Writer;
pub(crate) use self::writer::Written;

/// Reads and checks a data file, and writes its selected rows. The content decides the format; `name` helps where that
/// could be either. Blocks on the disk.
pub(crate) fn read(file: impl Read, name: &Path, for_each: &ForEach, room: Room<'_>) -> Result<Written, RowsError> {
    let mut writer = Writer::new(for_each, room)?;
    add_file(file, name, room, &mut writer)?;
    writer.finish()
}

/// As [`read`], for the files of one data set. `paths` are relative to its directory, and in any order.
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
