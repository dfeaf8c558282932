//! Copies changes between a directory on a user's machine and its copy in a sandbox. The supervisor and its caller run
//! the same code, each on its own [`Tree`], and the caller decides what is copied in which direction.
//!
//! 1. [`Tree::scan`] reports what has changed.
//! 2. [`Tree::read`] writes the changed files to a stream.
//! 3. [`Tree::apply`] takes that stream on the other side. It changes only files that are still as they were scanned.
//!
//! None of these follows a symbolic link.

mod apply;
mod meta;
mod path;
mod read;
mod scan;
mod tree;

use std::io::{self, BufRead, Write};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use self::apply::{Action, Copied, Keeps, Outcome, Step};
pub use self::meta::{FileKind, Meta, Time};
pub use self::path::RelativePath;
pub use self::read::{Problem, Wanted, read_content};
pub use self::scan::{Report, Scan};
pub use self::tree::{Origin, Tree};
use crate::calls::PAYLOAD_BYTES_MAX;

/// What a caller asks of a sandbox's tree. Each value in the input and the output is [one line](write_line).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// There is no input. The output is a [`Report`].
    Scan(Scan),
    /// The input is a [`Wanted`]. The output is the stream of [`Tree::read`].
    Read {
        /// The size of the input.
        bytes: u64,
    },
    /// The input is a list of [`Step`]s, followed by a stream of [`Tree::read`]. The output is a list of [`Outcome`]s.
    Apply {
        /// The size of the input.
        bytes: u64,
    },
}

impl Request {
    /// How many bytes the caller sends after the first reply.
    pub fn input_bytes(&self) -> u64 {
        match self {
            Self::Scan(_) => 0,
            Self::Read { bytes } | Self::Apply { bytes } => *bytes,
        }
    }

    /// Reads all of `input`, even after an error, so that its sender gets to read the reply.
    pub fn serve(&self, tree: &Tree, mut input: impl BufRead, mut output: impl Write) -> io::Result<()> {
        let served = match self {
            Self::Scan(scan) => tree.scan(scan).and_then(|report| write_line(&mut output, &report)),
            Self::Read { .. } => read_line(&mut input).and_then(|wanted| tree.read(&wanted, &mut output)),
            Self::Apply { .. } => read_line::<Vec<Step>>(&mut input)
                .and_then(|steps| tree.apply(&steps, &mut input))
                .and_then(|outcomes| write_line(&mut output, &outcomes)),
        };
        io::copy(&mut input, &mut io::sink()).and(served).and_then(|()| output.flush())
    }
}

/// Writes a value as one line of JSON.
pub fn write_line(to: &mut dyn Write, value: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(value)?;
    line.push(b'\n');
    // The supervisor sends each write as one frame, whose size is limited.
    line.chunks(PAYLOAD_BYTES_MAX).try_for_each(|piece| to.write_all(piece))
}

/// Reads what [`write_line`] has written.
pub fn read_line<T: DeserializeOwned>(from: &mut dyn BufRead) -> io::Result<T> {
    let mut line = Vec::new();
    from.read_until(b'\n', &mut line)?;
    Ok(serde_json::from_slice(&line)?)
}
