//! What the test reports of steps say: [`run`] finds the failures of one run, [`repository`] the flaky and the slow tests
//! of many. Both read the lists that workers have made, and only their beginnings, so the number of tests hardly counts.

mod repository;
mod run;

use longshore_protocol::features::{TestCase, TestReport};
use longshore_storage::blobs::Blobs;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _};
use tokio_util::io::StreamReader;

pub use self::repository::repository_tests;
pub use self::run::run_tests;

/// What one answer reads of all lists together: a second's work, and some hundred thousand tests.
const BYTES_MAX: u64 = 32 * 1024 * 1024;

/// A test by its suite and its name.
type Key = (String, String);

fn key(case: &TestCase) -> Key {
    (case.suite.clone(), case.name.clone())
}

/// Reads lists for one answer.
struct Lists<'a> {
    blobs: &'a Blobs,
    bytes_left: u64,
}

impl<'a> Lists<'a> {
    fn new(blobs: &'a Blobs) -> Self {
        Self { blobs, bytes_left: BYTES_MAX }
    }

    /// Passes the first `count` tests to `found`, as far as they can be read: a page must not fail with the blob store.
    async fn each(&mut self, report: &TestReport, count: u64, mut found: impl FnMut(TestCase) + Send) {
        if count == 0 || self.bytes_left == 0 {
            return;
        }
        let read = self.blobs.read(&report.blob).await;
        let Ok(Some((pieces, _))) = read.inspect_err(|error| tracing::warn!(%error, "cannot read tests")) else {
            return;
        };
        let mut lines = StreamReader::new(pieces).take(self.bytes_left).lines();
        for _ in 0..count {
            let Ok(Some(line)) = lines.next_line().await else { break };
            let Ok(case) = serde_json::from_str(&line) else { break };
            found(case);
        }
        self.bytes_left = lines.get_ref().limit();
    }

    async fn first(&mut self, report: &TestReport, count: u64) -> Vec<TestCase> {
        let mut cases = Vec::new();
        self.each(report, count, |case| cases.push(case)).await;
        cases
    }
}
