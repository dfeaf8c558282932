//! Describes the output that is missing from a log, for API clients and `longshore why`.

use longshore_protocol::output::Offsets;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::journal::LogGap;

/// What is missing in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Missing {
    /// Bytes that the step wrote and that never arrived.
    Bytes {
        /// The number of missing bytes for each stream.
        missing: Offsets,
    },
    /// An unknown amount: the worker was lost before it reported the end.
    EndUnknown,
    /// Lines that were stored, and whose file is gone or damaged.
    Lines {
        /// The number of the first missing line, from 1.
        first: u64,
        /// The number of missing lines.
        count: u64,
    },
}

impl Missing {
    /// What the end of a log is missing, according to the journal.
    pub fn at_end(gap: LogGap) -> Option<Self> {
        match gap {
            LogGap::None => None,
            LogGap::Bytes { missing } => Some(Self::Bytes { missing }),
            LogGap::EndUnknown => Some(Self::EndUnknown),
        }
    }

    /// A sentence that tells the user what is missing, without the `…` that marks it in a log.
    pub fn sentence(self) -> String {
        match self {
            Self::EndUnknown => "the worker was lost, so it is not known how much is missing here".to_owned(),
            Self::Bytes { missing } => {
                let streams = [(missing.stdout, "stdout"), (missing.stderr, "stderr")];
                let parts: Vec<String> = streams
                    .iter()
                    .filter(|(bytes, _)| *bytes > 0)
                    .map(|(bytes, stream)| format!("{bytes} bytes of {stream}"))
                    .collect();
                format!("{} missing here", parts.join(" and "))
            }
            Self::Lines { first, count: 1 } => format!("line {first} is lost: its file is gone or damaged"),
            Self::Lines { first, count } => {
                format!("lines {first} to {} are lost: their file is gone or damaged", first + count - 1)
            }
        }
    }

    /// The placeholder line that is shown in a log where output is missing.
    pub fn log_text(self) -> String {
        format!("… {}", self.sentence())
    }
}
