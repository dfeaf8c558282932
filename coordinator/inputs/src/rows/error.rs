//! Why rows cannot be read.

use std::path::Path;
use std::{fmt, io};

/// Most bytes of a row as JSON. Whoever reads rows has a few copies of one in memory.
pub(super) const WHOLE_ROW_BYTES_MAX: usize = 64 << 20;

/// Parsers of JSON recurse. Ours stops at 128 levels, and a result has some around its row.
pub(super) const DEPTH_MAX: usize = 100;

/// Why rows cannot be read. The caller names the file.
#[derive(Debug)]
pub(crate) enum RowsError {
    /// For the file's author. Lines count from 1.
    Refused { line: Option<u64>, reason: String },
    /// The file's disk or stream failed.
    Read(io::Error),
    /// The disk for the blobs failed.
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

    /// For a format whose places are no lines.
    pub(super) fn counted_in(self, unit: &str) -> Self {
        match self {
            Self::Refused { line: Some(number), reason } => Self::of_file(format!("{unit} {number}: {reason}")),
            other => other,
        }
    }

    /// Names the file within a directory.
    pub(super) fn in_shard(self, shard: &Path) -> Self {
        match self {
            Self::Refused { .. } => Self::of_file(self.in_file(shard.display())),
            Self::Read(error) => Self::Read(io::Error::new(error.kind(), format!("{}: {error}", shard.display()))),
            Self::Write(_) => self,
        }
    }

    /// The message for a file with this name.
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

/// The first of some names from a file, each cut and without control characters.
pub(super) fn listed<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    /// As many as one reads in a message.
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
