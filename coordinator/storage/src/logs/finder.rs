//! Finds the line of a log that says why its command has failed.

use std::collections::VecDeque;
use std::sync::LazyLock;

use regex_automata::meta::Regex;
use regex_automata::util::syntax;

use super::cause::{Cause, PlainLine};
use super::panics::{self, Panics};

/// How many lines of context are shown before and after the error. A test runner prints the code before its error, and
/// a compiler prints it afterwards.
const BEFORE: usize = 3;
const AFTER: usize = 7;

/// Patterns that a specific tool prints only for errors. A Rust panic also counts as a certain error, if [`Panics`]
/// finds that no test expected it.
const CERTAIN: [&str; 19] = [
    r"^\S+:\d+(:\d+)?: (fatal )?error\b",              // gcc, clang, javac, mypy
    r"^\S+\(\d+(,\d+)?\): (fatal )?error\b",           // tsc, the compilers of .NET
    r"^\S+:\d+:\d+ - error\b",                         // tsc --pretty
    r"^(vet: )?\S+\.go:\d+:\d+: ",                     // go
    r"^ *--- FAIL: |^panic: ",                         // go test
    r"^error(\[E\d+\]|: .*\n *--> )",                  // rustc
    r"^Error: .*\n\n+(failures:|---- .* ----)$",       // a test of Rust that returns an error
    r": Assertion .* failed\.$|^Assertion failed[:!]", // assert() of C
    r"^\S+:\d+: Failure$|^unknown file: Failure$",     // GoogleTest
    r"^\S+:\d+: FAILED:$",                             // Catch2
    r": (undefined reference to|multiple definition of) ",
    r"\bld(\.\w+)?: (error: |cannot find )",
    r"^\[ERROR\] (\S+:\[?\d+|.* <<< (FAILURE|ERROR)!)", // Maven, Surefire
    r"^e: \S+:",                                        // Kotlin
    r"^E {3}",                                          // pytest
    r"^(FAIL|ERROR): \w+ \(",                           // unittest
    r"^  ● (.* › |Test suite failed|.*\n\n +expect\()", // Jest
    r"^CMake Error|: \*\*\* No rule to make",           // CMake, make
    r"^::error\b",
];

/// Patterns that report that a test or an assertion has failed. A runner often prints such a verdict before the error
/// itself, which is more informative.
const VERDICTS: [&str; 5] = [
    r"^[ \t]*FAILED($|:? +[^\s0=:])",             // pytest, ninja; not a count of none
    r"(\.\.\.|::\S+| > .*) FAILED($| +[\[(])",    // Rust, pytest -v, Gradle
    r"^\[  FAILED  \] |^ +FAIL \[|^FAIL: [^\s0]", // GoogleTest, nextest, Automake
    r"Test +#\d+: .*\*\*\*(Failed|Exception|Timeout|Not Run +\d)", // CTest
    r"^(Exception in thread .* java\.lang\.)?AssertionError\b",
];

/// Patterns that suggest an error, but that passing tests and optional checks print too. They do not match paths such
/// as `std::error::Error`.
const LIKELY: [&str; 4] = [
    r"(^|[^0\n]|\d0)[ \t\[]FAILED[\]!.]?$",
    r"(?i)(^|[^:\n])((error|fatal|fail|failed):([^:]|$)|error\[)",
    r"(?i)\[error\]|npm (err!|error )|^traceback \(most recent|^not ok ",
    r": (command )?not found$",
];

static PATTERNS: LazyLock<[Regex; 3]> = LazyLock::new(|| [&CERTAIN[..], &VERDICTS, &LIKELY].map(compile));
static PANIC_LINES: LazyLock<Regex> = LazyLock::new(|| compile(&[panics::LINES]));

fn compile(patterns: &[&str]) -> Regex {
    let syntax = syntax::Config::new().unicode(false).utf8(false).multi_line(true).crlf(true);
    Regex::builder().syntax(syntax).build_many(patterns).expect("the tests use each pattern")
}

/// Searches a log, piece by piece, for the cause of a failure. A match of [`CERTAIN`] wins over an earlier match of
/// [`VERDICTS`], which wins over a match of [`LIKELY`].
#[derive(Default)]
pub(super) struct Finder {
    /// The first match for each entry of [`PATTERNS`].
    found: [Option<Cause>; 3],
    panics: Panics,
    /// The last lines that were read, as context for an error in the next piece.
    last: VecDeque<PlainLine>,
}

impl Finder {
    /// Searches the next piece of the log. `text` has whole lines without colours, and `first` is the number of its
    /// first line.
    pub(super) fn read(&mut self, first: u64, text: &str) {
        let text = text.strip_suffix('\n').unwrap_or(text);
        let cause_at = |line, is_certain| {
            let context = self.last.iter().filter(|it| it.n + BEFORE as u64 >= line).cloned().collect();
            Cause { line, is_certain, context }
        };
        for ((found, patterns), is_certain) in self.found.iter_mut().zip(&*PATTERNS).zip([true, false, false]) {
            if found.is_none() {
                *found = patterns
                    .find(text)
                    .map(|at| cause_at(first + newlines(&text.as_bytes()[..at.start()]), is_certain));
            }
        }
        let mut line = first;
        let mut counted = 0;
        for at in PANIC_LINES.find_iter(text) {
            line += newlines(&text.as_bytes()[counted..at.start()]);
            counted = at.start();
            self.panics
                .read(line, text[counted..].split(['\n', '\r']).next().unwrap_or_default(), || cause_at(line, true));
        }
        for Cause { line, context, .. } in self.found.iter_mut().flatten().chain(self.panics.causes()) {
            let near = (first..).zip(text.split('\n')).skip_while(|(n, _)| n + (BEFORE as u64) < *line);
            let near = near.take_while(|(n, _)| *n <= *line + AFTER as u64);
            context.extend(near.map(|(n, text)| PlainLine::new(n, text)));
        }
        let numbers = (first..=first + newlines(text.as_bytes())).rev();
        let end: Vec<_> = numbers.zip(text.rsplit('\n')).take(BEFORE).collect();
        self.last.extend(end.into_iter().rev().map(|(n, text)| PlainLine::new(n, text)));
        self.last.drain(..self.last.len().saturating_sub(BEFORE));
    }

    /// Whether no further line can change the result.
    pub(super) fn is_done(&self) -> bool {
        let read = self.last.back().map_or(0, |line| line.n);
        self.found[0]
            .as_ref()
            .is_some_and(|cause| read >= cause.line + AFTER as u64 && !self.panics.any_before(cause.line))
    }

    pub(super) fn finish(self) -> Option<Cause> {
        let [certain, verdict, likely] = self.found;
        certain.into_iter().chain(self.panics.finish()).min_by_key(|cause| cause.line).or(verdict).or(likely)
    }
}

fn newlines(text: &[u8]) -> u64 {
    memchr::memchr_iter(b'\n', text).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(pieces: &[&str]) -> Option<Cause> {
        let mut finder = Finder::default();
        let mut first = 1;
        for piece in pieces {
            finder.read(first, piece);
            first += newlines(piece.as_bytes());
        }
        finder.finish()
    }

    #[test]
    fn a_tools_own_error_wins_over_a_word_and_a_name_is_none() {
        let names = "Compiling thiserror\n0 errors\nuse std::error::Error;\nuse thiserror::Error;\na.c:1:2: warning: x\n  ● Console\n";
        assert_eq!(cause(&[names]), None);
        for likely in
            ["a.c:1: Error: x", "ValueError: x", "fatal: no", "[ERROR] x", "sh: mkae: not found\r", "not ok 3"]
        {
            assert_eq!(cause(&[&format!("fine\n{likely}\nerror: later\n")]).unwrap().line, 2, "{likely}");
        }
        for certain in [
            "./main.go:12:2: undefined: foo",
            "src/a.ts(3,7): error TS2322: x",
            "src/a.ts:3:7 - error TS2322: x",
            "error[E0308]",
            "--- FAIL: TestX",
            "    --- FAIL: TestX/a (0.00s)",
            "error: expected `;`\n --> src/a.rs:1:1",
            "thread 'a' (7) panicked at src/a.rs:1:1:",
            "/usr/bin/ld: cannot find -lz",
            "e: file:///a.kt:1:1 x",
            "FAIL: test_a (a.A)",
            "  ● adds › twice",
            "make: *** No rule to make target 'a'.  Stop.",
            "::error::no",
        ] {
            assert_eq!(
                cause(&[&format!("error: expected\n\n{certain}\nfatal: later\n")]).unwrap().line,
                3,
                "{certain}"
            );
        }
    }

    /// The sample logs were recorded with `tests/web/failures/record.sh`.
    #[test]
    fn the_cause_is_the_failure_that_the_runner_reports() {
        for (tool, expected) in [
            ("rust-test", "thread 'c_parses'"),
            ("rust-nocapture", "thread 'c_parses'"),
            ("rust-parallel", "thread 'c_parses'"),
            ("rust-show-output", "thread 'c_parses'"),
            ("rust-passed", "mkae: not found"),
            ("rust-result", "no port"),
            ("assert", "Assertion `80 == 81' failed"),
            ("python-assert", "AssertionError"),
            ("googletest", "a.cc:2: Failure"),
            ("ctest", "***Failed"),
            ("pytest", "E       AssertionError"),
            ("pytest-quiet", "FAILED test_app.py::test_the_port"),
        ] {
            let path = format!("{}/../../tests/web/failures/{tool}.log", env!("CARGO_MANIFEST_DIR"));
            let Cause { line, context, .. } = cause(&[&std::fs::read_to_string(path).unwrap()]).unwrap();
            let text = &context.iter().find(|it| it.n == line).unwrap().text;
            assert!(text.contains(expected), "{tool}: {text}");
        }
        assert_eq!(cause(&["error: optional\n", "FAILED\n"]).unwrap().line, 2);
        assert_eq!(cause(&["3 passed, 0 FAILED\n", "parser: FAILED\n"]).unwrap().line, 2);
    }

    #[test]
    fn the_context_is_the_same_however_the_log_is_cut() {
        let lines: Vec<_> =
            (1..30).map(|n| if n == 9 { "E   x\n".to_owned() } else { format!("5%\r{n}\r\n") }).collect();
        for size in 1..30 {
            let pieces: Vec<_> = lines.chunks(size).map(<[_]>::concat).collect();
            let Cause { line, context, .. } = cause(&pieces.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
            let texts: Vec<_> = context.iter().map(|line| &*line.text).collect();
            assert_eq!((line, context[0].n, &*texts.join(" ")), (9, 6, "6 7 8 E   x 10 11 12 13 14 15 16"), "{size}");
        }
    }
}
