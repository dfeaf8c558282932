//! Exports the results of data rows as `JUnit` XML, which CI systems display as test results.

use std::fmt::{self, Write as _};

use longshore_core::view::Verdict;
use longshore_wire::results::record::Record;

use super::member::Member;

pub(super) const BEGIN: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n";
pub(super) const SUITE_END: &str = "  </testsuite>\n";
pub(super) const END: &str = "</testsuites>\n";

/// Opens a step's test suite. The counts are omitted while the step is running, because they would not match the cases
/// that follow.
pub(super) fn suite(member: &Member) -> String {
    let counts = member.outcome.as_ref().map(|_| member.counts()).map(|counts| {
        let tests = counts.total();
        let failures = counts.failed;
        let skipped = counts.skipped;
        let errors = counts.infra + counts.unscored + counts.cancelled;
        format!(r#" tests="{tests}" failures="{failures}" errors="{errors}" skipped="{skipped}""#)
    });
    format!("  <testsuite name=\"{}\"{}>\n", Escaped(member.step.as_str()), counts.unwrap_or_default())
}

/// Writes a record as a test case. A row that should have a score but has none becomes an `<error>`, so that an
/// incomplete report does not look successful.
pub(super) fn case(record: &Record, repeat: u32, out: &mut String) {
    write_case(record, repeat, out).expect("it is in memory");
}

fn write_case(record: &Record, repeat: u32, out: &mut String) -> fmt::Result {
    let which = if repeat > 1 { format!(" (repeat {})", record.repeat) } else { String::new() };
    let step = Escaped(record.step.as_str());
    let key = Escaped(&record.key);
    let seconds = record.seconds.unwrap_or(0.0);
    write!(out, r#"    <testcase classname="{step}" name="{key}{which}" time="{seconds}">"#)?;
    if !record.values.is_empty() {
        out.push_str("<properties>");
        for name in record.values.keys() {
            let value = record.written(name).unwrap_or_default();
            write!(out, r#"<property name="{}" value="{}"/>"#, Escaped(name), Escaped(&value))?;
        }
        out.push_str("</properties>");
    }
    let ending = record.ending();
    let message = Escaped(&ending);
    let text = Escaped(record.last_line.as_deref().unwrap_or_default());
    match record.verdict {
        Some(Verdict::Passed) => {}
        Some(Verdict::Skipped) => write!(out, r#"<skipped message="{message}"/>"#)?,
        Some(Verdict::Failed) => {
            let kind = record.outcome.as_deref().unwrap_or_default();
            write!(out, r#"<failure type="{kind}" message="{message}">{text}</failure>"#)?;
        }
        Some(Verdict::Infra | Verdict::Unscored | Verdict::Cancelled) | None => {
            let kind = record.verdict.map_or("open", Verdict::word);
            write!(out, r#"<error type="{kind}" message="{message}">{text}</error>"#)?;
        }
    }
    writeln!(out, "</testcase>")
}

/// Escapes text for an XML element or an attribute. XML cannot hold most control characters, not even as references.
struct Escaped<'a>(&'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|c| match c {
            '&' => f.write_str("&amp;"),
            '<' => f.write_str("&lt;"),
            '>' => f.write_str("&gt;"),
            '"' => f.write_str("&quot;"),
            '\t' | '\n' | '\r' => write!(f, "&#{};", u32::from(c)),
            ..'\u{20}' | '\u{fffe}' | '\u{ffff}' => f.write_char(char::REPLACEMENT_CHARACTER),
            c => f.write_char(c),
        })
    }
}
