//! The rows of `for_each`: from a data file or a range to the blobs of [`RowData`], and from those to the core.
//!
//! 1. [`text`] decompresses and decodes a file;
//! 2. [`json`] finds its objects, or [`table`] its rows. [`records`] splits those into cells, and [`layout`] finds the
//!    separator and the header;
//! 3. [`writer`] checks each row's key and [`fields`], selects rows, and writes the blobs;
//! 4. [`stored`] reads a part of such a blob.
//!
//! The submitter does the first three for its own files, the coordinator when it [prepares](prepare()) the other sources.
//! Memory does not grow with the size of rows or files: what stays of a row is a hash of its key.

#[cfg(test)]
mod blob_tests;
mod error;
mod fields;
#[cfg(test)]
mod file_tests;
mod json;
mod layout;
mod prepare;
mod records;
mod stored;
mod table;
mod text;
mod writer;

use std::io::Read;
use std::path::Path;

use longshore_pipeline::ForEach;
#[cfg(doc)]
use longshore_pipeline::RowData;

pub(crate) use self::error::RowsError;
pub use self::prepare::{PrepareError, prepare};
pub use self::stored::{StoredLine, read_lines};
use self::text::Text;
use self::writer::Writer;
pub(crate) use self::writer::{Room, Written};

/// Reads and checks a data file, and writes its selected rows. The content decides the format; `name` helps where that
/// could be either. Blocks on the disk.
pub(crate) fn read(file: impl Read, name: &Path, for_each: &ForEach, room: Room<'_>) -> Result<Written, RowsError> {
    let name = name.to_string_lossy().to_lowercase();
    let extension = name.trim_end_matches(".gz").rsplit_once('.').map_or("", |(_, extension)| extension);
    let mut text = Text::open(file, room)?;
    let mut writer = Writer::new(for_each, room)?;
    if json::is_json(text.beginning(), extension) {
        json::read(&mut text, extension, &mut writer)?;
    } else {
        table::read(&mut text, extension, &mut writer)?;
    }
    writer.finish()
}
