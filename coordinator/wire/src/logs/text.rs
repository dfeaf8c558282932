//! Renders logs as plain text. An unfinished line is written at once, and is continued when the rest of it arrives.

use std::collections::BTreeMap;

use longshore_protocol::output::{Segment, Stream};
use longshore_protocol::{Attempt, StepName};

use super::event::PartialLine;

/// Writes logs as text, piece by piece.
///
/// With prefixes, each line begins with its step's name, and so does each piece of a long line, because lines of other
/// steps may come in between. Without prefixes, the text is exactly what the step wrote.
#[derive(Debug, Default)]
pub struct Text {
    /// How many bytes of each unfinished line were written.
    begun: BTreeMap<StreamKey, usize>,
    /// Set if the written text ends in an unfinished line. Holds the key of that line's stream, and the byte offset in
    /// the output buffer at which the line stops.
    within: Option<(StreamKey, usize)>,
}

/// Identifies one output stream of one attempt.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct StreamKey {
    step: StepName,
    attempt: Attempt,
    stream: Stream,
}

impl Text {
    /// Writes some lines of one log.
    pub fn lines(
        &mut self,
        step: &StepName,
        attempt: Attempt,
        runs: &[Segment],
        prefix: Option<&str>,
        out: &mut Vec<u8>,
    ) {
        for run in runs {
            let mut bytes = &run.bytes[..];
            // Usually there is no unfinished line, so avoid cloning the step's name for the lookup.
            let begun = if self.begun.is_empty() {
                None
            } else {
                Some(StreamKey { step: step.clone(), attempt, stream: run.stream })
            };
            if let Some((key, written)) = begun.and_then(|key| self.begun.remove_entry(&key)) {
                let end = memchr::memchr(b'\n', bytes).map_or(bytes.len(), |newline| newline + 1);
                self.rest(&key, &bytes[written.min(end)..end], prefix, out);
                bytes = &bytes[end..];
            }
            if !bytes.is_empty() {
                self.leave(prefix.is_some(), out);
                push_lines(bytes, prefix, out);
            }
        }
    }

    /// Writes the bytes of an unfinished line that have not been written yet.
    pub fn partial(&mut self, line: &PartialLine, prefix: Option<&str>, out: &mut Vec<u8>) {
        let key = StreamKey { step: line.step.clone(), attempt: line.attempt, stream: line.stream };
        let written = self.begun.get(&key).copied().unwrap_or_default();
        let Some(new) = line.data.0.get(written..).filter(|new| !new.is_empty()) else { return };
        if !self.is_at_end(&key, out) {
            self.leave(prefix.is_some(), out);
            out.extend_from_slice(prefix.unwrap_or_default().as_bytes());
        }
        out.extend_from_slice(new);
        self.begun.insert(key.clone(), line.data.0.len());
        self.within = Some((key, out.len()));
    }

    /// Starts a new line, so that the caller can write a message of its own that is not step output.
    pub fn own_line(&mut self, out: &mut Vec<u8>) {
        self.leave(true, out);
    }

    /// Call this before `out` is flushed and emptied. If the caller has appended its own lines after an unfinished
    /// line, this inserts the missing newline.
    pub fn cut(&mut self, out: &mut Vec<u8>) {
        match &mut self.within {
            Some((_, at)) if *at == out.len() => *at = 0,
            _ => self.leave(true, out),
        }
    }

    /// Writes the rest of an unfinished line.
    fn rest(&mut self, key: &StreamKey, rest: &[u8], prefix: Option<&str>, out: &mut Vec<u8>) {
        if self.is_at_end(key, out) {
            self.within = None;
            out.extend_from_slice(rest);
            out.extend((prefix.is_some() && rest.last() != Some(&b'\n')).then_some(b'\n'));
            return;
        }
        self.leave(prefix.is_some(), out);
        // Other output has interrupted the unfinished line. Skip the rest of the line if it has no more text, because
        // it would only print a prefix on an empty line.
        if prefix.is_none() || !matches!(rest, [] | [b'\n']) {
            push_lines(rest, prefix, out);
        }
    }

    /// Whether the written text ends with the unfinished line that `key` identifies.
    fn is_at_end(&self, key: &StreamKey, out: &[u8]) -> bool {
        self.within.as_ref().is_some_and(|(within, at)| within == key && *at == out.len())
    }

    /// Ends the unfinished line at the end of the text, because something else follows.
    fn leave(&mut self, newline: bool, out: &mut Vec<u8>) {
        if let Some((_, at)) = self.within.take()
            && newline
        {
            out.insert(at, b'\n');
        }
    }
}

fn push_lines(bytes: &[u8], prefix: Option<&str>, out: &mut Vec<u8>) {
    let Some(prefix) = prefix else { return out.extend_from_slice(bytes) };
    let mut rest = bytes;
    while !rest.is_empty() {
        let end = memchr::memchr(b'\n', rest).unwrap_or(rest.len());
        out.extend_from_slice(prefix.as_bytes());
        out.extend_from_slice(&rest[..end]);
        out.push(b'\n');
        rest = rest.get(end + 1..).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use longshore_protocol::output::{Ending, LineData};

    use super::*;

    fn run(stream: Stream, text: &str, ending: Ending) -> Segment {
        Segment { stream, offset: 0, at_ms: 1, ending, bytes: text.into() }
    }

    /// The text written for these events, each a piece of its own. `…` marks an unfinished line.
    fn written(with_names: bool, events: &[(&str, Stream, &str)]) -> String {
        let mut text = Text::default();
        let mut all = String::new();
        for (step, stream, words) in events {
            let prefix = with_names.then(|| format!("{step} | "));
            let step = StepName::from(*step);
            let mut out = Vec::new();
            if let Some(words) = words.strip_suffix('…') {
                let stream = *stream;
                let data = LineData(words.into());
                let line = PartialLine { step, attempt: Attempt::FIRST, stream, at_ms: 1, data };
                text.partial(&line, prefix.as_deref(), &mut out);
            } else {
                let runs = [run(*stream, words, Ending::Newline)];
                text.lines(&step, Attempt::FIRST, &runs, prefix.as_deref(), &mut out);
            }
            text.cut(&mut out);
            all.push_str(std::str::from_utf8(&out).expect("the words are text"));
        }
        all
    }

    #[test]
    fn one_step_is_written_as_it_was_and_several_get_prefixes() {
        let of = |text, ending| run(Stream::Stdout, text, ending);
        let runs = [of("a\n\nb\n", Ending::Newline), of("half", Ending::Split), of(" of it", Ending::Eof)];
        let text = |prefix| {
            let mut out = Vec::new();
            Text::default().lines(&"x".into(), Attempt::FIRST, &runs, prefix, &mut out);
            String::from_utf8(out).expect("it is text")
        };
        assert_eq!(text(None), "a\n\nb\nhalf of it");
        assert_eq!(text(Some("x | ")), "x | a\nx | \nx | b\nx | half\nx |  of it\n");
    }

    #[test]
    fn an_unfinished_line_continues_and_nothing_comes_twice() {
        use Stream::{Stderr, Stdout};
        let dots = [("t", Stdout, ".…"), ("t", Stdout, ".…"), ("t", Stdout, "...…"), ("t", Stdout, ".... ok\nnext\n")];
        assert_eq!(written(true, &dots), "t | .... ok\nt | next\n");
        assert_eq!(written(false, &dots), ".... ok\nnext\n");
        // A line of another step comes in between: with prefixes, each piece has a line of its own.
        let others =
            [("t", Stdout, "wait…"), ("u", Stdout, "hi\n"), ("t", Stdout, "waiting…"), ("t", Stdout, "waiting\n")];
        assert_eq!(written(true, &others), "t | wait\nu | hi\nt | ing\n");
        let ended = [("t", Stdout, "wait…"), ("u", Stdout, "hi\n"), ("t", Stdout, "wait\n"), ("t", Stdout, "x\n")];
        assert_eq!(written(true, &ended), "t | wait\nu | hi\nt | x\n");
        // Without prefixes, the text has every byte of the step and no other.
        let streams = [("t", Stdout, "out…"), ("t", Stderr, "err\n"), ("t", Stdout, "out!\n")];
        assert_eq!(written(false, &streams), "outerr\n!\n");
    }
}
