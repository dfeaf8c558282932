//! Why rows cannot be read.

use std::{fmt, io};

use longshore_protocol::features::ROW_BYTES_MAX;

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

    pub(super) fn of_file(reason: impl fmt::Display) -> Self {
        Self::Refused { line: None, reason: reason.to_string() }
    }

    pub(super) fn too_large(line: u64) -> Self {
        let hint = "put large content into a file of the `sources`, and its name into the row";
        Self::at(line, format!("the row has more than {ROW_BYTES_MAX} bytes as JSON; {hint}"))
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
