//! Errors in a pipeline file: a message, its places in the file, and a hint.

use std::collections::HashSet;
use std::fmt;
use std::ops::Range;

use miette::{LabeledSpan, SourceCode};

use crate::file::texts::Texts;

/// A range of bytes in the file.
pub(super) type Span = Range<usize>;

/// The maximum number of errors that are shown. Nobody reads more, and most of the rest follow from the first ones.
const SHOWN_MAX: usize = 20;

/// An error in a pipeline file.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{message}")]
pub struct Diagnostic {
    message: String,
    labels: Vec<(Span, String)>,
    hint: Option<String>,
    /// Whether the error reports something missing, which may be only a consequence of another error.
    may_follow: bool,
}

impl Diagnostic {
    pub(super) fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), labels: Vec::new(), hint: None, may_follow: false }
    }

    /// Adds a labelled span. The first span is the location of the error.
    pub(super) fn at(mut self, span: Span, label: impl Into<String>) -> Self {
        self.labels.push((span, label.into()));
        self
    }

    /// Adds a hint on how to fix the error.
    pub(super) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Adds the hint, if there is one.
    pub(super) fn maybe_hint(self, hint: Option<String>) -> Self {
        Self { hint: hint.or(self.hint), ..self }
    }

    /// Adds "did you mean", if a known word is similar to `word`.
    pub(super) fn suggest<'a>(self, word: &str, known: impl IntoIterator<Item = &'a str>) -> Self {
        self.maybe_hint(nearest(word, known).map(|near| format!("did you mean `{near}`?")))
    }

    /// Marks an error about something missing, which may follow from another error in the file.
    pub(super) fn may_follow(mut self) -> Self {
        self.may_follow = true;
        self
    }

    /// The error's location as a byte offset from 0. `None` if the error is about the whole file.
    pub fn offset(&self) -> Option<usize> {
        self.labels.first().map(|(span, _)| span.start)
    }
}

/// The known word that is most similar to `word`, if one is similar enough.
pub(super) fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    // Skip very long words: no known word is that long, and a comparison takes time and memory proportional to the
    // product of the two lengths.
    let lower = Some(word).filter(|word| word.len() <= 300)?.to_lowercase();
    known
        .into_iter()
        .filter(|candidate| candidate.len() <= 4 * (lower.len() + 3))
        .map(|candidate| (strsim::damerau_levenshtein(&lower, &candidate.to_lowercase()), candidate))
        // About a third of the letters may differ. Beyond that, a suggestion is a guess.
        .filter(|(distance, candidate)| {
            let allowed = match candidate.chars().count() {
                0..=3 => 1,
                4..=8 => 2,
                _ => 3,
            };
            *distance <= allowed
        })
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

impl std::error::Error for Diagnostic {}

impl miette::Diagnostic for Diagnostic {
    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        self.hint.as_ref().map(|hint| Box::new(hint) as Box<dyn fmt::Display>)
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        let labels =
            self.labels.iter().map(|(span, label)| LabeledSpan::new(Some(label.clone()), span.start, span.len()));
        Some(Box::new(labels))
    }
}

/// The errors found so far.
#[derive(Debug, Default)]
pub(super) struct Diagnostics {
    found: Vec<Diagnostic>,
    /// The message and offset of each error, used to drop duplicates.
    seen: HashSet<(String, Option<usize>)>,
    /// Whether a part of the file was not understood. Anything that seems to be missing may be in that part.
    incomplete: bool,
}

impl Diagnostics {
    /// Adds an error unless it is a duplicate. An error in `defaults` or in a matrix step would otherwise be repeated
    /// for each instance.
    pub(super) fn add(&mut self, diagnostic: Diagnostic) {
        let dropped = self.incomplete && diagnostic.may_follow;
        if !dropped && self.seen.insert((diagnostic.message.clone(), diagnostic.offset())) {
            self.found.push(diagnostic);
        }
    }

    /// Adds the errors of another file, shifting their spans by the `offset` at which that file begins.
    pub(super) fn add_moved(&mut self, others: Self, offset: usize) {
        for mut other in others.found {
            for (span, _) in &mut other.labels {
                *span = span.start + offset..span.end + offset;
            }
            self.add(other);
        }
    }

    /// Marks the end of the schema check. An error about something missing may be a mere consequence of another error.
    /// So if the check found an error of any other kind, all errors about something missing are dropped, now and later.
    pub(super) fn end_of_shape(&mut self) {
        self.incomplete = self.found.iter().any(|diagnostic| !diagnostic.may_follow);
        if self.incomplete {
            self.found.retain(|diagnostic| !diagnostic.may_follow);
        }
    }

    pub(super) fn has_error_at(&self, offset: usize) -> bool {
        self.found.iter().any(|diagnostic| diagnostic.offset() == Some(offset))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    pub(super) fn into_errors(self, source: Texts) -> PipelineErrors {
        let mut diagnostics = self.found;
        diagnostics.sort_by_key(Diagnostic::offset);
        for (span, _) in diagnostics.iter_mut().flat_map(|diagnostic| &mut diagnostic.labels) {
            let (_, start, text) = source.at(span.start);
            let within = one_line(text, &(span.start - start..span.end.saturating_sub(start)));
            *span = within.start + start..within.end + start;
        }
        let left_out = diagnostics.len().saturating_sub(SHOWN_MAX);
        diagnostics.truncate(SHOWN_MAX);
        PipelineErrors { source, diagnostics, left_out }
    }
}

/// Cuts a span off at the end of its first line, to avoid underlining a whole block.
fn one_line(text: &str, span: &Span) -> Span {
    let start = text.floor_char_boundary(span.start.min(text.len()));
    let end = text.floor_char_boundary(span.end.clamp(start, text.len()));
    let line = text[start..end].split('\n').next().unwrap_or_default().trim_end();
    start..start + line.len()
}

/// Everything that is wrong with a pipeline file. Never empty.
///
/// As a [`miette::Diagnostic`] it shows the lines of the file. `{}` is one line: the first error with its place, and
/// the number of errors. `{:#}` is plain text, one line for each error.
#[derive(Debug)]
pub struct PipelineErrors {
    source: Texts,
    /// INVARIANT: there is at least one error, and the errors are in file order.
    diagnostics: Vec<Diagnostic>,
    left_out: usize,
}

impl PipelineErrors {
    /// The first errors in the order of the file, at most 20.
    pub fn diagnostics(&self) -> &[Diagnostic] {
        &self.diagnostics
    }

    /// Line and column of an error, both from 1. Columns count characters.
    pub fn place(&self, diagnostic: &Diagnostic) -> Option<(usize, usize)> {
        let (_, start, text) = self.source.at(diagnostic.offset()?);
        let before = text.get(..diagnostic.offset()? - start)?;
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        Some((line, column))
    }

    fn file_of(&self, diagnostic: &Diagnostic) -> &str {
        self.source.at(diagnostic.offset().unwrap_or(0)).0
    }

    fn write_line(&self, f: &mut fmt::Formatter<'_>, diagnostic: &Diagnostic) -> fmt::Result {
        f.write_str(self.file_of(diagnostic))?;
        if let Some((line, column)) = self.place(diagnostic) {
            write!(f, ":{line}:{column}")?;
        }
        write!(f, ": {diagnostic}")
    }

    fn write_all(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, diagnostic) in self.diagnostics.iter().enumerate() {
            f.write_str(if n > 0 { "\n" } else { "" })?;
            self.write_line(f, diagnostic)?;
            if let Some(hint) = &diagnostic.hint {
                write!(f, " ({hint})")?;
            }
        }
        if self.left_out > 0 {
            write!(f, "\n{}: and {} more", self.source.name(), self.left_out)?;
        }
        Ok(())
    }
}

impl fmt::Display for PipelineErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if f.alternate() {
            return self.write_all(f);
        }
        match self.diagnostics.as_slice() {
            [only] => self.write_line(f, only),
            [first, ..] => {
                let count = self.diagnostics.len() + self.left_out;
                write!(f, "{count} errors in {}", self.source.name())?;
                if self.left_out > 0 {
                    write!(f, " ({SHOWN_MAX} are shown)")?;
                }
                match self.place(first) {
                    Some((line, _)) if self.file_of(first) != self.source.name() => {
                        write!(f, ", the first in line {line} of {}: {first}", self.file_of(first))
                    }
                    Some((line, _)) => write!(f, ", the first in line {line}: {first}"),
                    None => write!(f, ", the first: {first}"),
                }
            }
            [] => write!(f, "{} cannot be read", self.source.name()),
        }
    }
}

impl std::error::Error for PipelineErrors {}

// The report's first line is the first error, so the report uses that error's labels and hint. The remaining errors are
// shown as related errors.
impl miette::Diagnostic for PipelineErrors {
    fn source_code(&self) -> Option<&dyn SourceCode> {
        Some(&self.source)
    }

    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        self.diagnostics.first()?.help()
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        self.diagnostics.first()?.labels()
    }

    fn related<'a>(&'a self) -> Option<Box<dyn Iterator<Item = &'a dyn miette::Diagnostic> + 'a>> {
        let rest = self.diagnostics.get(1..).filter(|rest| !rest.is_empty())?;
        Some(Box::new(rest.iter().map(|diagnostic| diagnostic as &dyn miette::Diagnostic)))
    }
}
