//! Checks the stored logs: every line once and in order, or a gap of the stated size (promise 3).

use longshore_core::journal::LogGap;
use longshore_protocol::event::AttemptResult;
use longshore_protocol::output::{Offsets, Segment, Stream};
use longshore_protocol::{Outcome, RunId};
use longshore_storage::store::StoreError;
use longshore_storage::store::log_rows::{Selection, StoredContent};
use longshore_wire::logs::packed::unpack;

use super::{AttemptFacts, Checker, Key};
use crate::plan::{ExpectedOutput, Files, Image};

/// The stored output of an attempt.
struct StoredOutput {
    stdout: String,
    bytes: Offsets,
    /// The lines on standard error that the step's command printed, and not Longshore.
    own_errors: String,
}

impl Checker<'_> {
    pub(super) fn check_logs(&self) {
        for (key, facts) in &self.attempts {
            self.check_log(*key, facts);
        }
    }

    fn check_log(&self, key: Key, facts: &AttemptFacts) {
        let (run, step) = self.steps[&key.0];
        let name = format!("{} of {}, {} attempt {}", step.name, run.id, key.0.to_hex(), key.1);
        let segments = match self.stored_segments(run.id, key) {
            Ok(segments) => segments,
            Err(error) => return self.violated(format!("{name}: {error}")),
        };
        let mut stored = self.join(&name, segments, &step.name);
        let ran = facts.follows.map_or(facts, |ran| &self.attempts[&ran]);
        let expected = if let Some(files) = &ran.files {
            step.expected_output(files)
        } else {
            let image = Files::of_image((self.plan.image != Image::InRegistry).then_some(""));
            let ancestors: Vec<_> = run.ancestors(step).collect();
            let expected =
                step.expected_output(&ancestors.iter().rfold(image, |files, step| files.after(run.id, step, key.1)));
            stored.stdout = without_writers(&stored.stdout);
            ExpectedOutput { stdout: without_writers(&expected.stdout), ..expected }
        };
        if !expected.stdout.starts_with(&stored.stdout) {
            let stdout = &stored.stdout;
            let expected = &expected.stdout;
            self.violated(format!("{name}: its output is {stdout:?}, which is no beginning of {expected:?}"));
        }
        if !expected.stderr.starts_with(&stored.own_errors) {
            let errors = &stored.own_errors;
            let expected = &expected.stderr;
            self.violated(format!("{name}: its errors are {errors:?}, which is no beginning of {expected:?}"));
        }
        if ran.closed == Some(LogGap::None) && facts.closed.is_some_and(|gap| gap != LogGap::None) {
            self.violated(format!("{name}: its log has a gap, but the one that it copies is whole (P26)"));
        }
        match (ran.result().filter(|_| facts.result().is_some()), facts.closed) {
            (Some(result), Some(gap)) => self.check_gap(&name, result, gap, &stored, &expected),
            (_, None) if facts.end.is_some() && (!facts.owners.is_empty() || facts.follows.is_some()) => {
                self.violated(format!("{name}: its log is never closed (P14)"));
            }
            _ => {}
        }
    }

    fn stored_segments(&self, run: RunId, key: Key) -> Result<Vec<Segment>, StoreError> {
        let selection = Selection { run, execution: Some(key.0), attempt: Some(key.1) };
        let mut segments = Vec::new();
        for row in self.tables.log_rows(&selection, 0, u32::MAX) {
            match row.content {
                StoredContent::Open(packed) => segments.extend(unpack(&packed)?),
                StoredContent::Sealed(chunk) if chunk.first_line == row.first_line => {
                    segments.extend(unpack(&self.tables.small_chunk(&chunk).unwrap_or_default())?);
                }
                StoredContent::Sealed(_) | StoredContent::Gap(_) | StoredContent::LeftOut => {}
            }
        }
        Ok(segments)
    }

    /// Joins the segments of each stream, which must follow one another.
    fn join(&self, name: &str, segments: Vec<Segment>, step: &str) -> StoredOutput {
        let mut streams = [Vec::new(), Vec::new()];
        for Segment { stream, offset, bytes, .. } in segments {
            let stored = &mut streams[usize::from(stream == Stream::Stderr)];
            if offset != stored.len() as u64 {
                let end = stored.len();
                self.violated(format!("{name}: {stream:?} continues at {offset} after {end} bytes"));
            }
            stored.extend(bytes);
        }
        let [stdout, stderr] = streams.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let own_errors = stderr.split_inclusive('\n').filter(|line| line.starts_with(step)).collect();
        StoredOutput { bytes: Offsets { stdout: stdout.len() as u64, stderr: stderr.len() as u64 }, stdout, own_errors }
    }

    /// P14: the gap in a closed log has the stated size. Without a gap, the log of a finished command is complete.
    fn check_gap(
        &self,
        name: &str,
        result: &AttemptResult,
        gap: LogGap,
        stored: &StoredOutput,
        expected: &ExpectedOutput,
    ) {
        let missing = Offsets {
            stdout: result.output.stdout.saturating_sub(stored.bytes.stdout),
            stderr: result.output.stderr.saturating_sub(stored.bytes.stderr),
        };
        let stated = match gap {
            LogGap::None => Offsets::default(),
            LogGap::Bytes { missing } => missing,
            LogGap::EndUnknown => return self.violated(format!("{name}: finished, but the end of its log is unknown")),
        };
        if stated != missing {
            self.violated(format!("{name}: {missing:?} bytes are missing, but the log states {stated:?} (P14)"));
        }
        let ran = matches!(result.outcome, Outcome::Passed | Outcome::Failed { .. }) && !result.cached;
        let complete = stored.stdout == expected.stdout && stored.own_errors == expected.stderr;
        if ran && stated == Offsets::default() && !complete {
            let stdout = &stored.stdout;
            let errors = &stored.own_errors;
            self.violated(format!("{name}: lines are missing without a gap: {stdout:?} and {errors:?} (promise 3)"));
        }
        if self.plan.is_quiet() && stated != Offsets::default() {
            self.violated(format!("{name}: {stated:?} bytes are lost without a fault"));
        }
    }
}

/// Removes the writers' names from the output. This is needed for files that a worker found in its own cache, because
/// the journal does not say which run wrote them.
fn without_writers(output: &str) -> String {
    output.split_inclusive('\n').map(|line| line.split_once(" @").map_or(line, |(what, _)| what)).collect()
}
