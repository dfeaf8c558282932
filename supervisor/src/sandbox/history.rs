//! The most recent output of a process. Stdout and stderr are kept in the order in which they were read, and share one
//! sequence of byte offsets.

use std::collections::VecDeque;

use longshore_supervisor::calls::{self, HISTORY_BYTES, Kind, Reply};

/// Consecutive small writes to one stream are merged into chunks of up to this size.
const PIECE_BYTES: usize = 64 * 1024;

/// The memory overhead that is counted for each piece. Without it, small writes that alternate between the two streams
/// would fill the memory.
const PIECE_COST: usize = 64;

#[derive(Default)]
pub(super) struct History {
    /// The pieces of output, each with the offset of its first byte.
    pieces: VecDeque<(u64, Kind, Vec<u8>)>,
    /// The total number of bytes that the process has written.
    end: u64,
    cost: usize,
}

impl History {
    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// The memory that the history uses.
    pub(super) fn cost(&self) -> usize {
        self.cost
    }

    /// Appends output, and drops the oldest output if the buffer is full. Bytes from the offset `needed` on are never
    /// dropped, because a caller has yet to receive them.
    pub(super) fn push(&mut self, stream: Kind, bytes: &[u8], needed: Option<u64>) {
        match self.pieces.back_mut() {
            Some((_, last, piece)) if *last == stream && piece.len() + bytes.len() <= PIECE_BYTES => {
                piece.extend_from_slice(bytes);
            }
            _ => {
                self.pieces.push_back((self.end, stream, bytes.to_vec()));
                self.cost += PIECE_COST;
            }
        }
        self.end += bytes.len() as u64;
        self.cost += bytes.len();
        while let Some((first, _, piece)) = self.pieces.front()
            && self.cost - (piece.len() + PIECE_COST) >= HISTORY_BYTES
            && needed.is_none_or(|needed| first + piece.len() as u64 <= needed)
        {
            self.cost -= piece.len() + PIECE_COST;
            self.pieces.pop_front();
        }
    }

    /// Appends to `out` one frame with the output at offset `at`, and advances `at`. If that output has been dropped,
    /// the frame reports a gap. Returns false if there is nothing to send.
    pub(super) fn send_from(&self, at: &mut u64, out: &mut Vec<u8>) -> bool {
        if *at >= self.end {
            return false;
        }
        let index = self.pieces.partition_point(|(first, ..)| first <= at);
        if let Some((first, stream, piece)) = index.checked_sub(1).map(|index| &self.pieces[index]) {
            calls::frame(*stream, &piece[usize::try_from(*at - first).unwrap_or_default()..], out);
            *at = first + piece.len() as u64;
        } else {
            let kept_from = self.pieces.front().map_or(self.end, |(first, ..)| *first);
            calls::message(&Reply::Gap(kept_from - *at), out);
            *at = kept_from;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames(history: &History, mut at: u64) -> Vec<(Kind, Vec<u8>)> {
        let next = || {
            let mut out = Vec::new();
            history
                .send_from(&mut at, &mut out)
                .then(|| (calls::header(*out.first_chunk().unwrap()).unwrap().0, out[5..].to_vec()))
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn it_is_read_from_any_byte_on() {
        let mut history = History::default();
        for (stream, bytes) in [(Kind::Data, "ab"), (Kind::Data, "c"), (Kind::Stderr, "d")] {
            history.push(stream, bytes.as_bytes(), None);
        }
        assert_eq!(frames(&history, 1), [(Kind::Data, b"bc".to_vec()), (Kind::Stderr, b"d".to_vec())]);
        assert_eq!(frames(&history, 4), []);
    }

    #[test]
    fn what_no_follower_needs_is_dropped_and_counted() {
        let mut followed = History::default();
        let mut alone = History::default();
        for _ in 0..40 {
            followed.push(Kind::Data, &vec![0; PIECE_BYTES], Some(0));
            alone.push(Kind::Data, &vec![0; PIECE_BYTES], None);
        }
        assert_eq!(frames(&followed, 0).len(), 40);
        let found = frames(&alone, 0);
        assert_eq!(serde_json::from_slice::<Reply>(&found[0].1).unwrap(), Reply::Gap(8 * PIECE_BYTES as u64));
        assert_eq!((found.len() - 1) * PIECE_BYTES, HISTORY_BYTES);
    }
}
