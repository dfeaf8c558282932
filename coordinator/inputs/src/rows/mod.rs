//! The rows of `for_each`: from a data file or a range to the blobs of [`RowData`](longshore_pipeline::RowData), and
//! from those to the core.
//!
//! 1. [`shards`] orders the files of a directory;
//! 2. [`parquet`](self::parquet) reads a file of that format. [`text`] decompresses and decodes any other;
//! 3. [`json`] finds its objects, and [`json_text`] checks them. A file that is one object is a [`document`] with some
//!    [`orientation`]. Or [`table`] finds its rows: [`records`] splits those into cells, and [`layout`] finds the separator
//!    and the header;
//! 4. [`writer`] checks each row's [`fields`] and [`keys`], selects rows, and writes the blobs;
//! 5. [`stored`] reads a part of such a blob, and [`large`] gives a large row a blob of its own.
//!
//! The submitter does the first four steps for its own files. The coordinator does them when it [prepares](prepare())
//! other sources. Only a hash of each row stays in memory, so memory does not grow with the size of the rows,
//! unless the file is a single JSON object.

mod blob_file;
#[cfg(test)]
mod blob_tests;
mod data_file;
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

pub(crate) use self::data_file::{read, read_shards};
pub(crate) use self::error::RowsError;
pub use self::keys::{Digest, digest, task_of};
pub use self::large::for_core;
pub use self::parquet::decode_parquet_if_asked;
pub use self::prepare::{PrepareError, prepare};
pub(crate) use self::room::Room;
pub(crate) use self::shards::{SHARDS_MAX, check_one_data_set, is_beside_shards};
pub use self::stored::{StoredLine, read_lines, read_lines_in_turn};
pub(crate) use self::writer::Written;
