//! Turns `BuildKit`'s reports into lines like those of `docker build --progress=plain`.
//!
//! A report is a protobuf message, `moby.buildkit.v1.StatusResponse`. Only these fields are read:
//!
//! ```text
//! 1 vertex { 1 digest, 3 name, 4 cached, 5 started, 6 completed, 7 error }
//! 3 log    { 1 vertex's digest, 4 bytes }
//! ```

use std::collections::HashMap;

/// The maximum length of a progress line. A longer line is split into several.
const LINE_BYTES_MAX: usize = 16 * 1024;

/// The Dockerfile instructions that `BuildKit` has started, keyed by their digests.
#[derive(Default)]
pub(super) struct Progress(HashMap<Vec<u8>, Instruction>);

#[derive(Default)]
struct Instruction {
    number: usize,
    /// The instruction's output after its last newline.
    rest: Vec<u8>,
    has_ended: bool,
}

impl Progress {
    /// Converts one progress report from `BuildKit` into log lines.
    pub(super) fn take(&mut self, report: &[u8]) -> Vec<String> {
        let mut lines = Vec::new();
        // Process the instructions' starts, then their output, then their ends, because one report can contain all
        // three.
        let vertexes = || fields(report).filter(|(number, _)| *number == 1).map(|(_, vertex)| vertex);
        vertexes().for_each(|vertex| self.begin(vertex, &mut lines));
        fields(report).filter(|(number, _)| *number == 3).for_each(|(_, log)| self.output(log, &mut lines));
        vertexes().for_each(|vertex| self.end(vertex, &mut lines));
        lines
    }

    fn begin(&mut self, vertex: &[u8], lines: &mut Vec<String>) {
        let (Some(digest), Some(name), Some(_)) = (field(vertex, 1), field(vertex, 3), field(vertex, 5)) else {
            return;
        };
        if !name.starts_with(b"[internal]") && !self.0.contains_key(digest) {
            let instruction = Instruction { number: self.0.len() + 1, ..Instruction::default() };
            lines.push(instruction.line(name));
            self.0.insert(digest.to_vec(), instruction);
        }
    }

    fn output(&mut self, log: &[u8], lines: &mut Vec<String>) {
        let Some(instruction) = field(log, 1).and_then(|digest| self.0.get_mut(digest)) else { return };
        for piece in field(log, 4).unwrap_or_default().split_inclusive(|byte| *byte == b'\n') {
            instruction.rest.extend_from_slice(piece);
            if piece.ends_with(b"\n") || instruction.rest.len() >= LINE_BYTES_MAX {
                lines.extend(instruction.flush());
            }
        }
    }

    fn end(&mut self, vertex: &[u8], lines: &mut Vec<String>) {
        let Some(instruction) = field(vertex, 1).and_then(|digest| self.0.get_mut(digest)) else { return };
        if field(vertex, 6).is_none() || std::mem::replace(&mut instruction.has_ended, true) {
            return;
        }
        lines.extend(instruction.flush());
        lines.extend(field(vertex, 4).map(|_| instruction.line(b"CACHED")));
        lines.extend(field(vertex, 7).map(|error| instruction.line(&[b"ERROR: ", error].concat())));
    }
}

impl Instruction {
    fn line(&self, text: &[u8]) -> String {
        format!("#{} {}", self.number, String::from_utf8_lossy(text).trim_end())
    }

    fn flush(&mut self) -> Option<String> {
        let rest = std::mem::take(&mut self.rest);
        (!rest.is_empty()).then(|| self.line(&rest))
    }
}

fn field(message: &[u8], number: u64) -> Option<&[u8]> {
    fields(message).find_map(|(found, content)| (found == number).then_some(content))
}

/// Returns a message's fields with their numbers, as far as the message can be parsed. Integer fields have empty
/// content.
fn fields(mut message: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    std::iter::from_fn(move || {
        let key = varint(&mut message)?;
        let length = match key & 7 {
            0 => varint(&mut message).map(|_| 0)?,
            1 => 8,
            2 => usize::try_from(varint(&mut message)?).ok()?,
            5 => 4,
            _ => return None,
        };
        Some((key >> 3, message.split_off(..length)?))
    })
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let length = bytes.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    Some(bytes.split_off(..length)?.iter().rev().fold(0, |sum, byte| sum << 7 | u64::from(byte & 0x7f)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(fields: &[(u8, &[u8])]) -> Vec<u8> {
        let encode = |(number, content): &(u8, &[u8])| {
            [&[number << 3 | 2, u8::try_from(content.len()).unwrap()], *content].concat()
        };
        fields.iter().flat_map(encode).collect()
    }

    #[test]
    fn output_becomes_whole_lines_between_an_instructions_start_and_its_end() {
        let vertex = |more: &[(u8, &[u8])]| message(&[&[(1, &b"d"[..]), (3, b"RUN make")], more].concat());
        let log = |bytes: &[u8]| message(&[(1, b"d"), (4, bytes)]);
        let mut progress = Progress::default();
        assert_eq!(progress.take(&message(&[(1, &vertex(&[]))])), [""; 0], "it has not begun");
        let begun = message(&[(1, &vertex(&[(5, b"")])), (3, &log(b"one\ntw"))]);
        assert_eq!(progress.take(&begun), ["#1 RUN make", "#1 one"]);
        let ended = message(&[(1, &vertex(&[(5, b""), (6, b""), (7, b"exit code: 2")])), (3, &log(b"o\nthree"))]);
        assert_eq!(progress.take(&ended), ["#1 two", "#1 three", "#1 ERROR: exit code: 2"]);
        assert_eq!(progress.take(&begun[..5]), [""; 0], "a report that was cut");
    }
}
