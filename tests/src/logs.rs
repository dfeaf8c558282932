//! Logs as the coordinator's API serves them.

use longshore_protocol::{Attempt, RunId};
use longshore_wire::logs::event::{LogEvent, LogLine};

use crate::fleet::Fleet;

impl Fleet {
    /// The log of an attempt.
    pub(crate) async fn log(&self, run: RunId, step: &str, attempt: Attempt) -> String {
        let query = [("step", step), ("attempt", &attempt.to_string())];
        self.request_log(run, &query, "text/plain").await.text().await.expect("a body")
    }

    /// The length of an attempt's log. Counted while it arrives: it may be larger than this test's memory.
    pub(crate) async fn log_bytes(&self, run: RunId, step: &str, attempt: Attempt) -> u64 {
        let query = [("step", step), ("attempt", &attempt.to_string())];
        let mut response = self.request_log(run, &query, "text/plain").await;
        let mut bytes = 0;
        while let Some(chunk) = response.chunk().await.expect("the answer is complete") {
            bytes += chunk.len() as u64;
        }
        bytes
    }

    /// The first `count` lines of a step's log, or all if there are fewer.
    pub(crate) async fn log_lines(&self, run: RunId, step: &str, count: usize) -> Vec<LogLine> {
        let mut response = self.request_log(run, &[("step", step)], "text/event-stream").await;
        let mut lines = Vec::new();
        let mut unread = Vec::new();
        while lines.len() < count
            && let Some(chunk) = response.chunk().await.expect("the answer is complete")
        {
            unread.extend_from_slice(&chunk);
            while let Some(end) = unread.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = unread.drain(..=end).collect();
                let Some(data) = line.strip_prefix(b"data:") else { continue };
                if let LogEvent::Line(line) = serde_json::from_slice(data).expect("an event is JSON") {
                    lines.push(line);
                }
            }
        }
        lines.truncate(count);
        lines
    }

    async fn request_log(&self, run: RunId, query: &[(&str, &str)], accept: &str) -> reqwest::Response {
        let request = self.http.get(self.url(&format!("/v1/runs/{run}/logs"))).query(query).header("accept", accept);
        let response = request.send().await.expect("the coordinator answers");
        assert!(response.status().is_success(), "log of {query:?}: {}", response.status());
        response
    }
}
