//! Distinguishes the panic of a failed Rust test from one that a test has expected or caught.
//!
//! Panics go to standard error and verdicts to standard output, so either may come first in a log.

use std::collections::HashMap;

use super::cause::Cause;

/// A regular expression for the lines that [`Panics::read`] needs. It is anchored at the start of a line.
pub(super) const LINES: &str =
    r"^ *(thread '.*' (\(\d+\) )?panicked at|test .* \.\.\.|test result: |running \d+ tests?$|(ok|FAILED)$)";

/// How many panics are kept while their tests have no verdict. Each has some lines of context.
const SUSPECTS_MAX: usize = 200;

#[derive(Default)]
pub(super) struct Panics {
    suspects: Vec<Suspect>,
    /// Whether each test has passed, by test name. A Rust test's thread has the same name as the test.
    verdicts: HashMap<String, bool>,
    /// The running test, if it printed output between its `test NAME ...` prefix and its result.
    running: Option<String>,
    /// The line at which the current test program began.
    program: Option<u64>,
}

struct Suspect {
    thread: String,
    /// The line at which the test program that panicked began.
    program: Option<u64>,
    cause: Cause,
}

impl Panics {
    /// Processes the line with the number `n`. `cause` is called if the line is a panic.
    pub(super) fn read(&mut self, n: u64, line: &str, cause: impl FnOnce() -> Cause) {
        let line = line.trim();
        if let Some((thread, _)) = line.strip_prefix("thread '").and_then(|rest| rest.split_once("' ")) {
            let verdict = self.verdicts.get(thread).copied();
            let room = SUSPECTS_MAX + usize::from(verdict == Some(false));
            // Drop the panics of passed tests only when the list is full. Until then keep them, because the "passed"
            // result may belong to a test of the same name in an earlier test program.
            if self.suspects.len() >= SUSPECTS_MAX {
                self.suspects.retain(|it| self.verdicts.get(&it.thread) != Some(&true));
            }
            if self.suspects.len() < room {
                self.suspects.push(Suspect { thread: thread.to_owned(), program: self.program, cause: cause() });
            }
        } else if let Some(result) = line.strip_prefix("test result: ") {
            if let Some(program) = self.program.take().filter(|_| result.starts_with("ok")) {
                self.suspects.retain(|it| it.program != Some(program));
            }
        } else if let Some((name, verdict)) = line.strip_prefix("test ").and_then(|rest| rest.split_once(" ...")) {
            self.running = Some(name.trim_end_matches(" - should panic").to_owned());
            self.end_test(verdict.trim());
        } else if line.starts_with("running ") {
            self.program = Some(n);
        } else {
            self.end_test(line);
        }
    }

    fn end_test(&mut self, verdict: &str) {
        if let Some(test) = self.running.take_if(|_| matches!(verdict, "ok" | "FAILED")) {
            *self.verdicts.entry(test).or_insert(true) &= verdict == "ok";
        }
    }

    /// The candidate causes, so that the caller can add context lines to them.
    pub(super) fn causes(&mut self) -> impl Iterator<Item = &mut Cause> {
        self.suspects.iter_mut().map(|suspect| &mut suspect.cause)
    }

    /// Whether a panic occurred before this line.
    pub(super) fn any_before(&self, line: u64) -> bool {
        self.suspects.first().is_some_and(|suspect| suspect.cause.line < line)
    }

    /// Returns the first panic of a failed test, or of a program that is not a test. If there is none, returns the
    /// first panic of a thread that a test has started.
    pub(super) fn finish(self) -> Option<Cause> {
        let unexpected = self.suspects.into_iter().filter(|it| self.verdicts.get(&it.thread) != Some(&true));
        let is_doubtful = |it: &Suspect| it.program.is_some() && !self.verdicts.contains_key(&it.thread);
        unexpected.min_by_key(is_doubtful).map(|suspect| suspect.cause)
    }
}
