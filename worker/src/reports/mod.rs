//! Turns a step's test reports into one list: `junit` reads a file, `repeats` joins the attempts of a test, and
//! [`read`] takes all files of a tar.

mod junit;
mod repeats;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io::{self, Read};

use longshore_protocol::BlobHash;
use longshore_protocol::features::{TestCase, TestCounts, TestState};
use serde::{Deserialize, Serialize};

/// The maximum total size of a step's reports, which also bounds their memory use. Surefire's reports include
/// everything that the tests print.
pub(crate) const REPORTS_BYTES_MAX: u64 = 128 * 1024 * 1024;
/// The maximum number of test cases per step. Each test case uses memory until all cases are sorted, however short it
/// is in its report.
const CASES_MAX: usize = 500_000;
/// The maximum total size of the texts in a step's list of tests. A class's name is repeated for each of its tests, so
/// a list could be far larger than its reports.
const TEXT_BYTES_MAX: usize = 128 * 1024 * 1024;
/// The maximum length of a test's or suite's name. Longer names are shortened in the middle. The names of parameterized
/// tests can be a few hundred bytes long.
const NAME_BYTES_MAX: usize = 1024;
const MESSAGE_BYTES_MAX: usize = 2 * 1024;
const DETAILS_BYTES_MAX: usize = 8 * 1024;

/// The test reports that a container already had before the step's files were added. Each is stored as a hash of its
/// name, modification time and content. Comparing hashes needs no clock, and the modification time reveals a report
/// that the step has rewritten with the same content.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inherited(BTreeSet<BlobHash>);

impl Inherited {
    /// Hashes the reports in a tar. Skips each file for which `is_own` returns true.
    pub(crate) fn of(tar: impl Read, is_own: impl Fn(&str) -> bool) -> io::Result<Self> {
        let mut stamps = BTreeSet::new();
        for_each_file(tar, |name, _, stamp| stamps.extend((!is_own(&name)).then_some(stamp))).map(|()| Self(stamps))
    }
}

/// The tests and problems found in a step's reports.
#[derive(Debug, Default)]
pub struct Reports {
    cases: Vec<TestCase>,
    /// The total size of the texts read so far. It includes the text of files that were left out, because reading them
    /// took time too.
    text_bytes: usize,
    /// Each file that was left out, and why.
    pub(crate) problems: Vec<(String, String)>,
}

/// Reads all reports in a tar. Each file is either used completely or left out. `mask` hides secrets in a text.
///
/// # Errors
/// The tar cannot be read.
pub fn read(tar: impl Read, inherited: &Inherited, mask: &mut dyn FnMut(&str) -> String) -> io::Result<Reports> {
    let mut reports = Reports::default();
    for_each_file(tar, |name, bytes, stamp| {
        let mut tests = repeats::Tests::default();
        let read = if inherited.0.contains(&stamp) {
            Err("an earlier step has left it, and this step has not written it again".to_owned())
        } else {
            junit::read(bytes, |case, identity| {
                reports.admit(&case, tests.cases.len(), mask).map(|case| tests.add(case, identity))
            })
        };
        match read {
            Ok(()) => reports.cases.append(&mut tests.cases),
            Err(problem) => reports.problems.push((name, problem)),
        }
    })?;
    Ok(reports)
}

/// Calls `found` for each file in a tar, with the file's name, its content and the hash that [`Inherited`] uses.
fn for_each_file(tar: impl Read, mut found: impl FnMut(String, Vec<u8>, BlobHash)) -> io::Result<()> {
    for entry in tar::Archive::new(tar).entries()? {
        let mut entry = entry?;
        if entry.header().entry_type().is_file() {
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes)?;
            let mut stamp = blake3::Hasher::new();
            let nanos = entry.header().as_gnu().map_or_default(|header| header.atime); // see `FileInfo`
            stamp.update(&nanos);
            stamp.update(&entry.header().as_old().mtime).update(&entry.path_bytes()).update(&[0]).update(&bytes);
            found(entry.path()?.display().to_string(), bytes, BlobHash::finish(&stamp));
        }
    }
    Ok(())
}

impl Reports {
    /// Checks the limits, and returns the case as it is stored. `pending` is the number of cases read so far from the
    /// same file.
    fn admit(
        &mut self,
        case: &TestCase,
        pending: usize,
        mask: &mut dyn FnMut(&str) -> String,
    ) -> Result<TestCase, String> {
        self.text_bytes += case.suite.len() + case.name.len() + case.message.len() + case.details.len();
        if self.cases.len() + pending == CASES_MAX || self.text_bytes > TEXT_BYTES_MAX {
            return Err(format!("with it the step has more than {CASES_MAX} tests, or 128 MiB of their texts"));
        }
        // Mask before shortening, because a secret that was cut in two would not be recognized.
        let mut text = |text: &str, bytes_max| shortened(mask(text), bytes_max);
        Ok(TestCase {
            suite: text(&case.suite, NAME_BYTES_MAX),
            name: text(&case.name, NAME_BYTES_MAX),
            message: text(&case.message, MESSAGE_BYTES_MAX),
            details: text(&case.details, DETAILS_BYTES_MAX),
            ..*case
        })
    }

    /// Encodes the tests as the content of a [`TestReport`](longshore_protocol::features::TestReport). Returns `None`
    /// if there are no tests.
    ///
    /// # Panics
    /// Never: texts and numbers are JSON.
    pub fn into_list(mut self) -> Option<(Vec<u8>, TestCounts)> {
        self.cases.sort_by_key(|case| match case.state {
            TestState::Failed | TestState::Flaky => (case.state, Reverse(0)),
            TestState::Passed | TestState::Skipped => (TestState::Passed, Reverse(case.ms)),
        });
        let mut lines = Vec::new();
        let mut counts = TestCounts::default();
        for case in self.cases {
            counts.add(case.state);
            serde_json::to_writer(&mut lines, &case).expect("a record of texts is JSON");
            lines.push(b'\n');
        }
        (!lines.is_empty()).then_some((lines, counts))
    }
}

/// Shortens a long text in the middle. Both ends are kept, because Java's stack traces have the error at the beginning,
/// and Python's at the end.
fn shortened(text: String, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text;
    }
    let head = text.floor_char_boundary(bytes_max / 2);
    let tail = text.ceil_char_boundary(text.len() - bytes_max / 2);
    format!("{} … {}", &text[..head], &text[tail..])
}

#[cfg(test)]
mod tests;
