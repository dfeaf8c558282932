//! Splits a Dockerfile into instructions. Every word is a slice of the text, so that it can be replaced in place.

use std::collections::BTreeMap;

/// One instruction, without its here-documents.
#[derive(Debug)]
pub(super) struct Instruction<'a> {
    /// The instruction's name, in upper case.
    pub(super) name: String,
    /// The leading words that begin with `--`.
    pub(super) flags: Vec<&'a str>,
    pub(super) words: Vec<&'a str>,
}

/// The value of a comment such as `# syntax=IMAGE` at the very top.
pub(super) fn directive<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut directives = text.lines().map_while(|line| line.strip_prefix('#')?.split_once('='));
    directives.find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

pub(super) fn split(text: &str) -> Vec<Instruction<'_>> {
    let escape = directive(text, "escape").unwrap_or("\\");
    // Maps each line's text to its last occurrence, to find out whether a here-document has a terminator.
    let has_documents = text.contains("<<");
    let last: BTreeMap<&str, usize> = text.lines().map(str::trim).zip(0..).filter(|_| has_documents).collect();
    let mut all = Vec::new();
    let mut lines = text.lines().map(str::trim).zip(0..);
    let mut words = Vec::new();
    while let Some((line, mut at)) = lines.next() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let continued = line.strip_suffix(escape);
        words.extend(continued.unwrap_or(line).split_whitespace());
        if continued.is_none() {
            for end in unquoted(&words).filter_map(end_of_document) {
                // If no terminator follows, the `<<` was a shift operator and not a here-document.
                if last.get(end).is_some_and(|last| *last > at) {
                    at = lines.find(|(line, _)| *line == end).map_or(at, |(_, at)| at);
                }
            }
            all.extend(instruction(&std::mem::take(&mut words)));
        }
    }
    all.extend(instruction(&words));
    all
}

fn instruction<'a>(words: &[&'a str]) -> Option<Instruction<'a>> {
    let (name, words) = words.split_first()?;
    let (flags, words) = words.split_at(words.iter().take_while(|word| word.starts_with("--")).count());
    Some(Instruction { name: name.to_ascii_uppercase(), flags: flags.to_vec(), words: words.to_vec() })
}

/// The words that do not begin within quotes.
fn unquoted<'a>(words: &[&'a str]) -> impl Iterator<Item = &'a str> {
    let mut quote = None;
    words.iter().copied().filter(move |word| {
        let is_outside = quote.is_none();
        for c in word.chars().filter(|c| matches!(c, '"' | '\'')) {
            quote = if quote == Some(c) { None } else { quote.or(Some(c)) };
        }
        is_outside
    })
}

/// The terminator of a here-document: `EOF` for `<<EOF`, `<<-EOF` and `3<<"EOF"`.
fn end_of_document(word: &str) -> Option<&str> {
    let end = word.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix("<<")?;
    Some(end.trim_start_matches('-').trim_matches(['"', '\''])).filter(|end| !end.is_empty())
}

impl<'a> Instruction<'a> {
    /// The options of each `--mount`, such as `from=IMAGE`.
    pub(super) fn mounts(&self) -> impl Iterator<Item = Vec<&'a str>> {
        let flags = self.flags.iter().filter_map(|flag| flag.strip_prefix("--mount="));
        flags.map(|options| options.trim_matches(['"', '\'']).split(',').collect())
    }

    /// The stage or image after `--from=`.
    pub(super) fn from(&self) -> Option<&'a str> {
        self.flags.iter().find_map(|flag| flag.strip_prefix("--from="))
    }

    /// The sources of a `COPY` or `ADD`, without quotes. If a source contains a space, only its first word is returned.
    pub(super) fn sources(&self) -> Vec<&'a str> {
        let mut paths: Vec<&str> = if self.words.first().is_some_and(|word| word.starts_with('[')) {
            let pieces = self.words.iter().flat_map(|word| word.split(','));
            let begun = pieces.filter_map(|piece| piece.trim_start_matches('[').strip_prefix('"'));
            begun.map(|path| path.trim_end_matches([']', '"'])).collect()
        } else {
            self.words.iter().map(|word| word.trim_matches(['"', '\''])).collect()
        };
        paths.pop();
        paths
    }
}
