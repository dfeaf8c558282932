//! Parses JUnit XML. The format has no standard, so the parser accepts a `testcase` element anywhere. A suite's counts
//! are only used to detect that a suite without tests has failed.

use longshore_protocol::encoding::decode;
use longshore_protocol::features::{TestCase, TestState};
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};

use super::repeats::Identity;

/// The maximum nesting depth of elements. Test runners nest elements only a few levels deep. The depth is limited
/// because each open element uses memory.
const DEPTH_MAX: usize = 100;

/// The name of a failure that belongs to no test.
const OUTSIDE: &str = "(outside a test)";

/// The root element names written by test runners that allow two different tests to have the same title. These runners
/// report a retried test only once, so a repeated title is not a retry.
const WITH_EQUAL_TITLES: [&str; 3] = ["jest tests", "vitest tests", "Mocha Tests"];

/// The messages with which `CTest` marks a test that it could not start. It writes such a test as skipped, but counts
/// it as failed.
const NOT_STARTED: [&str; 3] = ["Unable to find executable", "Required Files Missing", "Fixture dependency failed"];

/// An XML element whose closing tag has not been read yet.
enum Open {
    Suite(Suite),
    Case,
    /// A failure directly in a suite, which becomes a case of its own.
    SuiteFailure,
    /// An element whose text belongs to the case's details.
    Failure,
    Output,
    Other,
}

struct Suite {
    name: String,
    /// How many cases the report has before this suite.
    cases_before: usize,
    declares_failures: bool,
}

#[derive(Default)]
struct Parser {
    open: Vec<Open>,
    case: Option<TestCase>,
    /// What the case printed. Some runners put the failure's text nowhere else.
    output: String,
    /// The key by which retries of `case` are recognized.
    identity: Option<Identity>,
    /// Whether the current test case is allowed to fail, like a `todo` test in Node's test runner.
    is_todo: bool,
    /// How many cases have begun.
    cases: usize,
    /// The `name` of the outermost element.
    root: Option<String>,
}

/// Parses a JUnit report, and passes each test to `found`. Error messages do not include the file's name, and call the
/// file "it".
pub(super) fn read(
    bytes: Vec<u8>,
    mut found: impl FnMut(TestCase, Option<Identity>) -> Result<(), String>,
) -> Result<(), String> {
    let text = text_of(bytes)?;
    let mut reader = Reader::from_str(&text);
    let mut parser = Parser::default();
    reader.config_mut().expand_empty_elements = true;
    reader.config_mut().allow_dangling_amp = true;
    loop {
        let event = reader.read_event().map_err(|error| {
            let before = text.bytes().take(usize::try_from(reader.error_position()).unwrap_or(usize::MAX));
            let line = before.filter(|byte| *byte == b'\n').count() + 1;
            let error = error.to_string();
            format!("line {line} is not XML: {}", &error[..error.floor_char_boundary(200)])
        })?;
        match event {
            Event::Start(element) => parser.start(&element)?,
            Event::End(_) => parser.end().map_or(Ok(()), |case| found(case, parser.identity.take()))?,
            Event::Text(text) => parser.text(&text),
            Event::CData(text) => parser.text(&text),
            Event::GeneralRef(name) => parser.text(&unescaped(&["&", &*name, ";"].concat())),
            Event::DocType(declared) if declared.contains("<!ENTITY") => {
                return Err("it declares entities, which are never expanded".to_owned());
            }
            Event::Eof if !parser.open.is_empty() => return Err("it is truncated".to_owned()),
            Event::Eof if parser.root.is_none() => return Err("it is empty, or not XML".to_owned()),
            Event::Eof => return Ok(()),
            Event::Empty(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) | Event::DocType(_) => {}
        }
    }
}

/// Decodes a report as UTF-16 or UTF-8. Tests can print arbitrary bytes, and some runners copy them into the report.
/// Invalid bytes must not make the whole report unreadable.
fn text_of(bytes: Vec<u8>) -> Result<String, String> {
    let is_utf16 = matches!(*bytes, [0xff | 0xfe | 0, ..] | [_, 0, ..]);
    if is_utf16 { decode(bytes).map_err(|error| error.to_string()) } else { Ok(String::from_utf8_lossy_owned(bytes)) }
}

impl Parser {
    fn start(&mut self, element: &BytesStart<'_>) -> Result<(), String> {
        let name = element.local_name();
        if self.open.len() == DEPTH_MAX {
            return Err(format!("it nests more than {DEPTH_MAX} elements"));
        }
        if self.open.is_empty() && !matches!(name.as_ref(), "testsuites" | "testsuite") {
            return Err("it is not a JUnit report, which begins with `testsuites` or `testsuite`".to_owned());
        }
        self.root.get_or_insert_with(|| attribute(element, "name"));
        let open = match (name.as_ref(), &mut self.case) {
            ("testsuite", None) => {
                self.output.clear();
                let is_positive = |count| attribute(element, count).parse::<u64>().is_ok_and(|count| count > 0);
                let declares_failures = is_positive("errors") || is_positive("failures");
                Open::Suite(Suite { name: attribute(element, "name"), cases_before: self.cases, declares_failures })
            }
            ("testcase", None) => {
                let case = self.case_of(element);
                self.identity = self.identity_of(&case, element);
                self.begin(case);
                Open::Case
            }
            ("failure" | "error", None) => {
                let suite = self.suite().map_or_default(|suite| suite.name.clone());
                self.begin(TestCase { message: attribute(element, "message"), ..failure_of(suite) });
                Open::SuiteFailure
            }
            ("failure", Some(_)) if self.is_todo => Open::Other,
            ("failure" | "error", Some(case)) => ended(case, TestState::Failed, element),
            ("flakyFailure" | "flakyError", Some(case)) => ended(case, TestState::Flaky, element),
            ("skipped", Some(case)) => {
                self.is_todo = attribute(element, "type") == "todo";
                let has_failed =
                    case.state == TestState::Skipped && NOT_STARTED.contains(&&*attribute(element, "message"));
                ended(case, if has_failed { TestState::Failed } else { TestState::Skipped }, element)
            }
            ("stackTrace", _) if matches!(self.open.last(), Some(Open::Failure)) => Open::Failure,
            ("system-out" | "system-err", _) if matches!(self.open.last(), Some(Open::Case | Open::Suite(_))) => {
                Open::Output
            }
            _ => Open::Other,
        };
        self.open.push(open);
        Ok(())
    }

    fn begin(&mut self, case: TestCase) {
        self.case = Some(case);
        self.cases += 1;
        self.is_todo = false;
        self.output.clear();
    }

    /// The innermost open suite.
    fn suite(&self) -> Option<&Suite> {
        self.open.iter().rev().find_map(|open| if let Open::Suite(suite) = open { Some(suite) } else { None })
    }

    /// Computes the key by which retries of a test are recognized. Returns `None` for runners in which different tests
    /// can have the same name. These include Node, whose class is always `test`, and Gradle, which names the cases of
    /// each parameterised method `[1] …`.
    fn identity_of(&self, case: &TestCase, element: &BytesStart<'_>) -> Option<Identity> {
        let suite = self.suite()?;
        let hides_failures = suite.name == "pytest" || self.root.as_deref() == Some("pytest tests");
        let is_ambiguous = WITH_EQUAL_TITLES.contains(&self.root.as_deref()?)
            || (case.suite == "test" && !hides_failures)
            || case.name.is_empty()
            || case.name.starts_with('[');
        let [file, line] = ["file", "line"].map(|name| attribute(element, name));
        let text = format!("{}\0{}\0{}\0{file}\0{line}", suite.cases_before, case.suite, case.name);
        (!is_ambiguous).then(|| Identity { hash: blake3::hash(text.as_bytes()), hides_failures })
    }

    fn case_of(&self, element: &BytesStart<'_>) -> TestCase {
        let of_suite = || self.suite().map(|suite| suite.name.clone());
        let name = attribute(element, "name");
        let ms = milliseconds(&attribute(element, "time"));
        // Ignore a class name that equals the test's name, which is what jest-junit writes.
        let suite = Some(attribute(element, "classname")).filter(|it| !it.is_empty() && *it != name).or_else(of_suite);
        TestCase { suite: suite.unwrap_or_default(), name, ms, state: declared_state(element), ..TestCase::default() }
    }

    fn text(&mut self, text: &str) {
        match (self.open.last(), &mut self.case) {
            (Some(Open::Failure | Open::SuiteFailure), Some(case)) => case.details.push_str(text),
            (Some(Open::Output), _) => self.output.push_str(text),
            _ => {}
        }
    }

    /// Handles a closing tag, and returns the test case that it completes, if any.
    fn end(&mut self) -> Option<TestCase> {
        match self.open.pop()? {
            Open::Case | Open::SuiteFailure => {}
            Open::Suite(suite) if suite.declares_failures && suite.cases_before == self.cases => {
                self.case = Some(failure_of(suite.name));
                self.cases += 1;
            }
            Open::Suite(_) | Open::Failure | Open::Output | Open::Other => return None,
        }
        let mut case = self.case.take()?;
        let output = std::mem::take(&mut self.output);
        let has_failed = matches!(case.state, TestState::Failed | TestState::Flaky);
        let details = if has_failed && case.details.trim().is_empty() { &output } else { &case.details };
        let details = details.replace("\r\n", "\n").replace('\r', "\n").trim_matches('\n').trim_end().to_owned();
        if let Some(better) = message_in(&details, &case.message) {
            better.clone_into(&mut case.message);
        }
        case.details = if has_failed { details } else { String::new() };
        if has_failed && case.name.is_empty() {
            OUTSIDE.clone_into(&mut case.name);
        }
        Some(case)
    }
}

fn failure_of(suite: String) -> TestCase {
    TestCase { suite, state: TestState::Failed, ..TestCase::default() }
}

/// Reads a test's state from its `status` or `result` attribute. `GoogleTest` and `CTest` mark a disabled test only by
/// an attribute.
fn declared_state(element: &BytesStart<'_>) -> TestState {
    let state_in = |name| match &*attribute(element, name).to_ascii_lowercase() {
        "notrun" | "disabled" | "suppressed" | "skipped" | "ignored" | "pending" | "untested" => {
            Some(TestState::Skipped)
        }
        "fail" | "failed" | "error" => Some(TestState::Failed),
        _ => None,
    };
    state_in("status").or_else(|| state_in("result")).unwrap_or(TestState::Passed)
}

/// Looks for a more useful message in a failure's details. The messages of go-junit-report only repeat the state,
/// jest-junit writes none, and those of nextest only say where a test panicked.
fn message_in<'a>(details: &'a str, message: &str) -> Option<&'a str> {
    let mut lines = details.lines().map(str::trim).filter(|line| !line.is_empty());
    match message {
        "" | "Failed" | "Skipped" => lines.next(),
        _ if message.starts_with("thread '") && details.starts_with(message) => lines.nth(1),
        _ => None,
    }
}

/// Records a result element, such as `failure`, in its test case. If a case has several results, the worst one counts.
/// The texts of further failures are appended.
fn ended(case: &mut TestCase, state: TestState, element: &BytesStart<'_>) -> Open {
    let adds_texts = state == case.state && case.message.is_empty() && case.details.is_empty();
    if case.state == TestState::Passed || state < case.state || adds_texts {
        case.state = state;
        case.message = attribute(element, "message");
        case.details = String::new();
    } else if (state, case.state) == (TestState::Failed, TestState::Failed) {
        case.details.push_str("\n\n");
    } else {
        return Open::Other;
    }
    Open::Failure
}

/// An attribute's value, or an empty string if the attribute is missing.
fn attribute(element: &BytesStart<'_>, name: &str) -> String {
    // Skip the check for duplicates, which could be slow for an element with very many attributes.
    let mut all = element.attributes();
    let found = all.with_checks(false).map_while(Result::ok).find(|it| it.key.as_ref() == name);
    found.map_or_default(|it| unescaped(&it.value).trim().to_owned())
}

/// Replaces XML entities with their characters. Text that contains an unknown XML entity is left unchanged.
fn unescaped(raw: &str) -> String {
    unescape(raw).map_or_else(|_| raw.to_owned(), std::borrow::Cow::into_owned)
}

/// Converts a time in seconds to milliseconds. Surefire has been known to write times such as `1,234.5`, or `0,5` in
/// other locales.
fn milliseconds(seconds: &str) -> u64 {
    let seconds = seconds.replace(',', if seconds.contains('.') { "" } else { "." });
    let time = seconds.parse().ok().and_then(|seconds| std::time::Duration::try_from_secs_f64(seconds).ok());
    time.and_then(|time| u64::try_from((time.as_micros() + 500) / 1000).ok()).unwrap_or(0)
}
