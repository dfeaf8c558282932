//! The lines in a sandbox's log about its commands. People read them as they are, and the web UI makes a table of them.

use std::fmt;

const FULL: &str = "later commands are not recorded";

/// The character that stands for a line break in a command.
const BREAK: &str = "␤";

/// A line about a command. Its text is part of the storage format.
#[derive(Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the examples show the fields")]
pub enum Logged {
    /// `#3 $ make test`
    Started { number: u32, command: String },
    /// `#3 exit code 2 after 1200 ms`
    Ended { number: u32, result: String, ms: u64 },
    /// The limit is reached.
    Full,
}

impl Logged {
    /// Parses a line. Returns `None` for other lines, such as the worker's notices.
    pub fn parse(line: &str) -> Option<Self> {
        if line == FULL {
            return Some(Self::Full);
        }
        let (number, rest) = line.strip_prefix('#')?.split_once(' ')?;
        let number = number.parse().ok()?;
        if let Some(command) = rest.strip_prefix("$ ") {
            return Some(Self::Started { number, command: command.replace(BREAK, "\n") });
        }
        let (result, ms) = rest.strip_suffix(" ms")?.split_once(" after ")?;
        Some(Self::Ended { number, result: result.to_owned(), ms: ms.parse().ok()? })
    }
}

impl fmt::Display for Logged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started { number, command } => {
                let line = command.replace('\n', BREAK).replace(|c: char| c.is_control() && c != '\t', "\u{fffd}");
                write!(f, "#{number} $ {line}")
            }
            Self::Ended { number, result, ms } => write!(f, "#{number} {result} after {ms} ms"),
            Self::Full => f.write_str(FULL),
        }
    }
}
