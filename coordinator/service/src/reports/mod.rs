//! Analyses the test reports of steps. [`run_tests`] finds the failures of one run, and [`repository_tests`] finds
//! flaky and slow tests across runs. Both mostly read just the start of the test lists that workers wrote, so the
//! number of tests has little effect on their cost.

mod durations;
mod repository;
mod run;

use longshore_protocol::features::{TestCase, TestReport};
use longshore_storage::blobs::Blobs;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _};
use tokio_util::io::StreamReader;

pub use self::repository::repository_tests;
pub use self::run::{run_tests, run_tests_up_to};

/// The maximum total size of the test reports that are read for one API response. It corresponds to a few hundred
/// thousand tests, and takes about a second to read.
const BYTES_MAX: u64 = 32 * 1024 * 1024;

/// Identifies a test by its suite and its name.
#[derive(PartialEq, Eq, Hash)]
struct TestKey {
    suite: String,
    name: String,
}

fn key(case: &TestCase) -> TestKey {
    TestKey { suite: case.suite.clone(), name: case.name.clone() }
}

/// Reads the lists of test cases in test reports, up to a total size limit for one API response.
struct Lists<'a> {
    blobs: &'a Blobs,
    bytes_left: u64,
}

impl<'a> Lists<'a> {
    fn new(blobs: &'a Blobs) -> Self {
        Self { blobs, bytes_left: BYTES_MAX }
    }

    /// Passes the first `count` tests to `found`. A read error just ends the list, so that the web UI still works when
    /// the blob store fails.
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
