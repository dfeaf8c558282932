//! What became of a step's connections. A program only sees a failed connection, so the reasons go to the step's log.

use std::collections::BTreeMap;
use std::io;

use longshore_protocol::observed::HOSTS_MAX;

/// The destinations that the step has asked for, keyed by `name:port`.
#[derive(Clone, Default)]
pub(crate) struct Seen {
    pub(crate) reached: Vec<String>,
    /// The refused destinations, each with a reason for the step's author.
    pub(crate) refused: BTreeMap<String, String>,
    /// The allowed destinations whose last connection could not be made, each with the reason.
    pub(crate) failed: BTreeMap<String, String>,
}

impl Seen {
    pub(super) fn note_reached(&mut self, name: String) {
        self.failed.remove(&name);
        if self.reached.len() < HOSTS_MAX && !self.reached.contains(&name) {
            self.reached.push(name);
        }
    }

    pub(super) fn note_error(&mut self, name: String, error: &io::Error) {
        let list = if error.kind() == io::ErrorKind::PermissionDenied { &mut self.refused } else { &mut self.failed };
        if list.len() < HOSTS_MAX {
            list.insert(name, error.to_string());
        }
    }
}
