//! Splits a Dockerfile into instructions. Each knows its place in the text, so that its words can be replaced there.

use std::collections::BTreeMap;
use std::ops::Range;

use super::dialects::Grammar;
use super::words::{self, Quoting};

/// New text for a range of the Dockerfile.
pub(super) type Edit = (Range<usize>, String);

/// One instruction, without its here-documents.
#[derive(Debug)]
pub(super) struct Instruction {
    /// The instruction's name, in upper case.
    pub(super) name: String,
    /// The leading words that begin with `--`.
    pub(super) flags: Vec<Flag>,
    pub(super) escape: char,
    /// The instruction's lines, joined.
    line: String,
    /// Where each piece of `line` is in the Dockerfile.
    pieces: Vec<Range<usize>>,
    /// Where the text after the flags starts in `line`.
    arguments_at: usize,
}

#[derive(Debug)]
pub(super) struct Flag {
    /// The flag without its quotes and escapes.
    pub(super) text: String,
    /// The flag's range in its instruction's joined lines.
    pub(super) range: Range<usize>,
}

/// The keys and values of the comments such as `# syntax=IMAGE` at the very top.
pub(super) fn directives(text: &str) -> impl Iterator<Item = (String, &str)> {
    text.lines().map_while(|line| {
        let (key, value) = line.trim_start().strip_prefix('#')?.split_once('=')?;
        Some((key.trim().to_ascii_lowercase(), value.trim())).filter(|(_, value)| !value.is_empty())
    })
}

pub(super) fn split(text: &str, grammar: Grammar) -> Vec<Instruction> {
    let mut known = directives(text).take_while(|(key, _)| grammar.has_directive(key));
    let escape = if known.any(|(key, value)| key == "escape" && value == "`") { '`' } else { '\\' };
    let lines = || text.split('\n').map(|line| line.trim_end_matches('\r')).zip(0_usize..);
    // Maps each line's text to its last occurrence, to find out whether a here-document has a terminator.
    let has_documents = text.contains("<<");
    let last: BTreeMap<&str, usize> = lines().filter(|_| has_documents).map(|(line, at)| (untab(line), at)).collect();
    let mut all = Vec::new();
    let mut rest = lines();
    let mut pieces = Vec::new();
    while let Some((line, mut at)) = rest.next() {
        if line.trim_start().is_empty() || line.trim_start().starts_with('#') {
            continue;
        }
        let line = if pieces.is_empty() { line.trim_start() } else { line };
        let continued = line.trim_end_matches([' ', '\t']).strip_suffix(escape).filter(|it| !it.ends_with(escape));
        pieces.push(range_of(continued.unwrap_or(line), text));
        if continued.is_some() {
            continue;
        }
        let instruction = Instruction::join(text, std::mem::take(&mut pieces), escape);
        for Document { terminator, may_indent } in instruction.documents(grammar) {
            // If no terminator follows, the `<<` was a shift operator and not a here-document.
            if last.get(&*terminator).is_some_and(|last| *last > at) {
                let is_end = |line: &str| terminator == if may_indent { untab(line) } else { line };
                at = rest.find(|(line, _)| is_end(line)).map_or(usize::MAX, |(_, at)| at);
            }
        }
        all.push(instruction);
    }
    all.extend((!pieces.is_empty()).then(|| Instruction::join(text, pieces, escape)));
    all
}

fn untab(line: &str) -> &str {
    line.trim_start_matches('\t')
}

/// The range of `part`, which must be a slice of `whole`.
pub(super) fn range_of(part: &str, whole: &str) -> Range<usize> {
    let start = part.as_ptr().addr() - whole.as_ptr().addr();
    start..start + part.len()
}

/// A here-document.
struct Document {
    terminator: String,
    may_indent: bool,
}

impl Instruction {
    fn join(text: &str, pieces: Vec<Range<usize>>, escape: char) -> Self {
        let line: String = pieces.iter().map(|piece| &text[piece.clone()]).collect();
        let name = words::plain(&line).next().unwrap_or(&line[..0]);
        let mut arguments_at = range_of(name, &line).end;
        let mut flags = Vec::new();
        for word in words::quoted(&line[arguments_at..], escape, Quoting::Flags) {
            if !word.starts_with("--") {
                break;
            }
            let flag = Flag { text: words::unquote(word, escape), range: range_of(word, &line) };
            arguments_at = flag.range.end;
            if flag.text == "--" {
                break;
            }
            flags.push(flag);
        }
        Self { name: name.to_ascii_uppercase(), flags, escape, line, pieces, arguments_at }
    }

    /// Where the instruction starts in the Dockerfile.
    pub(super) fn start(&self) -> usize {
        self.pieces[0].start
    }

    /// The text after the flags.
    pub(super) fn arguments(&self) -> &str {
        self.line[self.arguments_at..].trim()
    }

    /// The range in the joined lines of a slice of the [`arguments`](Self::arguments).
    pub(super) fn range_of(&self, word: &str) -> Range<usize> {
        range_of(word, &self.line)
    }

    /// Each flag that starts with `prefix`, such as `--from=`, with its value.
    pub(super) fn flags_with(&self, prefix: &'static str) -> impl Iterator<Item = (&Flag, &str)> {
        self.flags.iter().filter_map(move |flag| Some((flag, flag.text.strip_prefix(prefix)?)))
    }

    /// The edits that replace a range of the joined lines. Line numbers are preserved.
    pub(super) fn replace(&self, range: &Range<usize>, new: String) -> Vec<Edit> {
        let mut edits = Vec::new();
        let mut at = 0;
        for piece in &self.pieces {
            let start = range.start.max(at);
            let end = range.end.min(at + piece.len());
            if start < end {
                edits.push((piece.start + (start - at)..piece.start + (end - at), String::new()));
            }
            at += piece.len();
        }
        // The last line gets the text, because an empty line would not end the instruction.
        if let Some((_, text)) = edits.last_mut() {
            *text = new;
        }
        edits
    }

    /// The sources of a `COPY` or `ADD`, without quotes. If a source contains a space, only its first word is returned.
    pub(super) fn sources(&self) -> Vec<&str> {
        let words = words::plain(self.arguments());
        let mut paths: Vec<&str> = if self.arguments().starts_with('[') {
            let pieces = words.flat_map(|word| word.split(','));
            let begun = pieces.filter_map(|piece| piece.trim_start_matches('[').strip_prefix('"'));
            begun.map(|path| path.trim_end_matches([']', '"'])).collect()
        } else {
            words.map(|word| word.trim_matches(['"', '\''])).collect()
        };
        paths.pop();
        paths
    }

    /// The here-documents that follow the instruction, as in `<<EOF`, `<<-EOF` and `3<<"EOF"`.
    fn documents(&self, grammar: Grammar) -> Vec<Document> {
        let name = if self.name == "ONBUILD" { words::plain(self.arguments()).next() } else { Some(&*self.name) };
        let takes_documents = name.is_some_and(|name| matches!(&*name.to_ascii_uppercase(), "RUN" | "COPY" | "ADD"));
        if grammar == Grammar::V0_8 || !takes_documents {
            return Vec::new();
        }
        let mut documents = Vec::new();
        let mut words = words::quoted(&self.line, '\\', Quoting::Shell);
        while let Some(word) = words.next() {
            let Some(end) = word.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix("<<") else { continue };
            let may_indent = end.starts_with('-');
            let end = match end {
                "" if grammar == Grammar::Newest => words.next().unwrap_or_default(),
                end => end.strip_prefix('-').unwrap_or(end),
            };
            if !end.is_empty() && !end.contains('<') {
                documents.push(Document { terminator: words::unquote(end, '\\'), may_indent });
            }
        }
        documents
    }
}
