//! The text of a pipeline file and of the files that it includes. The texts are concatenated, so that a location in any
//! of the files is a single byte range.

use miette::{MietteError, MietteSpanContents, SourceCode, SourceSpan, SpanContents};

#[derive(Debug)]
pub(crate) struct Texts {
    all: String,
    /// Where each file begins, and its name. INVARIANT: the offsets ascend, and the first is 0.
    files: Vec<(usize, String)>,
}

impl Texts {
    pub(crate) fn new(name: &str, text: &str) -> Self {
        Self { all: without_mark(text).to_owned(), files: vec![(0, name.to_owned())] }
    }

    /// Appends a file, and returns the offset at which it begins.
    pub(super) fn add(&mut self, name: &str, text: &str) -> usize {
        // Put a gap between files, so that an error at the very end of one file is not attributed to the next.
        self.all.push_str("\n\n");
        let start = self.all.len();
        self.files.push((start, name.to_owned()));
        self.all.push_str(without_mark(text));
        start
    }

    pub(crate) fn all(&self) -> &str {
        &self.all
    }

    /// The name of the main pipeline file.
    pub(crate) fn name(&self) -> &str {
        &self.files[0].1
    }

    /// The names of all files.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.files.iter().map(|(_, name)| name.as_str())
    }

    /// The file that contains `offset`: its name, where it begins, and its text.
    pub(crate) fn at(&self, offset: usize) -> (&str, usize, &str) {
        let next = self.files.partition_point(|(start, _)| *start <= offset);
        let (start, name) = &self.files[next - 1];
        let end = self.files.get(next).map_or(self.all.len(), |(start, _)| start - 2);
        (name, *start, &self.all[*start..end])
    }
}

impl SourceCode for Texts {
    fn read_span<'a>(
        &'a self,
        span: &SourceSpan,
        before: usize,
        after: usize,
    ) -> Result<Box<dyn SpanContents<'a> + 'a>, MietteError> {
        let (name, start, text) = self.at(span.offset());
        let read = text.read_span(&(span.offset() - start, span.len()).into(), before, after)?;
        let span = (read.span().offset() + start, read.span().len()).into();
        let data = read.data();
        let line = read.line();
        let column = read.column();
        let lines = read.line_count();
        Ok(Box::new(MietteSpanContents::new_named(name.to_owned(), data, span, line, column, lines)))
    }
}

/// Strips the byte-order mark that Windows editors write, so that it does not affect line and column numbers.
pub(crate) fn without_mark(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}
