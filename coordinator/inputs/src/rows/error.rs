//! Why rows cannot be read.

use std::path::Path;
use std::{fmt, io};

/// The largest row, as JSON. A reader holds a few copies of a row in memory.
pub(super) const WHOLE_ROW_BYTES_MAX: usize = 64 << 20;

/// The deepest nesting in a row. The recursive JSON parser stops at 128 levels, and a result adds a few levels around
/// its row.
pub(super) const DEPTH_MAX: usize = 100;

/// Why rows cannot be read. The error does not include the file's name, which the caller adds.
#[derive(Debug)]
pub(crate) enum RowsError {
    /// The file is invalid, and `reason` tells its author why. Lines count from 1.
    Refused { line: Option<u64>, reason: String },
    /// The file's disk or stream failed.
    Read(io::Error),
    /// Writing the blobs to disk failed.
    Write(io::Error),
}

impl RowsError {
    pub(super) fn at(line: u64, reason: impl fmt::Display) -> Self {
        Self::Refused { line: Some(line), reason: reason.to_string() }
    }

    pub(crate) fn of_file(reason: impl fmt::Display) -> Self {
        Self::Refused { line: None, reason: reason.to_string() }
    }

    pub(super) fn too_large(line: u64) -> Self {
        Self::at(line, too_large())
    }

    /// Reports the error's position in `unit`, for a format that has no lines.
    pub(super) fn counted_in(self, unit: &str) -> Self {
        match self {
            Self::Refused { line: Some(number), reason } => Self::of_file(format!("{unit} {number}: {reason}")),
            other => other,
        }
    }

    /// Adds the shard's file name to the error.
    pub(super) fn in_shard(self, shard: &Path) -> Self {
        match self {
            Self::Refused { .. } => Self::of_file(self.in_file(shard.display())),
            Self::Read(error) => Self::Read(io::Error::new(error.kind(), format!("{}: {error}", shard.display()))),
            Self::Write(_) => self,
        }
    }

    /// Formats the error as a message that names `file`.
    pub(crate) fn in_file(&self, file: impl fmt::Display) -> String {
        match self {
            Self::Refused { line: Some(line), reason } => format!("{file}, line {line}: {reason}"),
            Self::Refused { line: None, reason } => format!("{file}: {reason}"),
            Self::Read(error) => format!("{file} cannot be read: {error}"),
            Self::Write(error) => format!("the rows of {file} cannot be written: {error}"),
        }
    }
}

pub(super) fn too_large() -> String {
    let hint = "put large content into a file of the `sources`, and its name into the row";
    format!("the row has more than {} MiB as JSON; {hint}", WHOLE_ROW_BYTES_MAX >> 20)
}

/// Lists the first few names for a message, each truncated and without control characters.
pub(super) fn listed<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    /// How many names are listed. A longer list would make the message hard to read.
    const NAMES_MAX: usize = 12;
    const CHARS_MAX: usize = 60;
    let shown = |name: &str| {
        let kept: String = name.chars().take(CHARS_MAX).map(|c| if c.is_control() { '\u{fffd}' } else { c }).collect();
        format!("`{kept}{}`", if name.chars().nth(CHARS_MAX).is_some() { "…" } else { "" })
    };
    let mut names = names.into_iter();
    let first: Vec<String> = names.by_ref().take(NAMES_MAX).map(shown).collect();
    first.join(", ") + if names.next().is_some() { ", …" } else { "" }
}
