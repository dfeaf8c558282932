//! The message types that describe what the supervisor provides to a command while it runs, such as secrets and caches.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The path in a container at which the directory with the supervisor's binary and sockets is mounted. It is under
/// `/dev`, the container's own tmpfs, so no commit includes the mount point.
pub const MOUNTED_AT: &str = "/dev/longshore";

/// The directory of the files that must stay out of snapshots. `/dev` is the container's own tmpfs.
pub const PRIVATE_DIR: &str = "/dev/longshore-step";

/// The file to which a command appends its output values.
pub const VALUES_PATH: &str = "/dev/longshore-step/values";

/// The file to which a command appends its summary.
pub const SUMMARY_PATH: &str = "/dev/longshore-step/summary";

/// The file to which a part of a step with `split` writes the checksum of its list of tests. It is apart from the
/// values, because the step's command may overwrite those.
pub const CHECKSUM_PATH: &str = "/dev/longshore-step/checksum";

/// What follows the checksum if the part has no tests.
pub const NO_TESTS: &str = " no tests";

/// The file with the data row that a command processes.
pub const ROW_PATH: &str = "/dev/longshore-step/row";

/// The name of the PEM file with the operator's CA certificates, in the directory of the supervisor's socket. The file
/// exists only if the operator has configured certificates.
pub const OPERATOR_CA_FILE: &str = "operator-ca.pem";

/// The CA certificates of the worker's host, beside [`OPERATOR_CA_FILE`].
pub const HOST_CA_FILE: &str = "host-ca.pem";

/// A secret of a command.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// The name of the secret's environment variable.
    pub name: String,
    /// The secret's value.
    pub value: String,
    /// If set, the command gets the secret at this path, and not as a variable.
    pub file: Option<String>,
}

impl fmt::Debug for Secret {
    /// Omits the secret's value (promise 8).
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secret").field("name", &self.name).field("file", &self.file).finish_non_exhaustive()
    }
}

/// A cache directory that is mounted in the container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheMount {
    /// The mount path in the container.
    pub path: String,
    /// Whether the command locks the cache exclusively, so that no other command can use it meanwhile.
    pub exclusive: bool,
}

/// Which tests a part of a step with `split` runs.
#[derive(Debug, Serialize, Deserialize)]
pub struct SplitOrder {
    /// The part's number, from 1.
    pub part: u16,
    /// How many parts there are.
    pub parts: u16,
    /// The command that prints a test on each line.
    pub list: Vec<String>,
    /// Only lines with this text are tests.
    pub containing: String,
    /// The path of a JSON list with the suite, name and milliseconds of each earlier test.
    pub durations: Option<String>,
}

impl SplitOrder {
    /// The words to put before the step's command.
    pub fn wrapper(&self) -> Vec<String> {
        vec![format!("{MOUNTED_AT}/supervisor"), "split".to_owned(), serde_json::to_string(self).expect("plain data")]
    }
}
