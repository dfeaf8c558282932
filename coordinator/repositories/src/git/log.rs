//! Gives the code that packs a checkout access to the history of single files.

use std::path::Path;

use longshore_inputs::sources::CommitLog;
use tokio::runtime::Handle;

use super::mirror::Mirror;

/// The most that is read of a file's history. Thousands of edits of an ignore file fit.
const BYTES_MAX: u64 = 4 << 20;

/// The history that leads to one commit of a mirror.
#[derive(Debug)]
pub(super) struct MirrorLog {
    pub(super) mirror: Mirror,
    pub(super) commit: String,
}

impl CommitLog for MirrorLog {
    fn log(&self, options: &[&str], file: &Path) -> Option<Vec<u8>> {
        let log =
            self.mirror.git(&["--literal-pathspecs", "log"]).args(options).args([&self.commit, "--"]).args([file]);
        Handle::current().block_on(log.in_bounded_memory().at_most(BYTES_MAX).output()).ok()
    }
}
