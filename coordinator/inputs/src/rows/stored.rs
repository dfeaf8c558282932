//! Reads some lines of a blob of rows. Any submitter could have crafted the blob, so each line is checked.

use std::io;

use longshore_pipeline::{ROW_KEY_BYTES_MAX, ROWS_MAX, RowLine, check_row_key};
use longshore_protocol::BlobHash;
use longshore_protocol::features::ROW_BYTES_MAX;
use longshore_storage::blobs::{BlobError, Blobs};
use tokio::sync::{Mutex, MutexGuard};

use super::error::WHOLE_ROW_BYTES_MAX;

/// The longest valid line. It has room for the largest row, the longest key with every byte escaped, and the JSON
/// around them.
const LINE_BYTES_MAX: usize = WHOLE_ROW_BYTES_MAX + 6 * ROW_KEY_BYTES_MAX + 100;

/// The size of the first read, which is enough for a batch of small rows. Each further read doubles the total, but
/// reads at most `READ_BYTES_MAX`.
const FIRST_READ_BYTES: usize = 64 * 1024;
const READ_BYTES_MAX: usize = 4 << 20;

/// A line of a blob, with its byte range in the blob.
#[derive(Debug)]
pub struct StoredLine {
    /// The offset of the line's first byte.
    pub offset: u64,
    /// The offset of the next line.
    pub end: u64,
    /// The parsed line.
    pub line: RowLine,
}

/// Reads up to `lines_max` lines from the one that begins at `offset`. The line that reaches `bytes_max` is the last.
/// The result is empty only at the end of the blob. The cost depends on these lines, not on the blob's size.
///
/// # Errors
/// [`BlobError::Io`] of the kind [`NotFound`](io::ErrorKind::NotFound) if the blob is missing, and
/// [`InvalidData`](io::ErrorKind::InvalidData) if one of these lines is not a row.
pub async fn read_lines(
    blobs: &Blobs,
    blob: &BlobHash,
    offset: u64,
    lines_max: usize,
    bytes_max: usize,
) -> Result<Vec<StoredLine>, BlobError> {
    read_lines_in_turn(blobs, blob, offset, lines_max, bytes_max, &Mutex::new(())).await.map(|(lines, _)| lines)
}

/// Like [`read_lines`], but locks `large_rows` before it reads the rest of a row that is too large for a job message.
/// The caller keeps the returned guard while it holds the lines, so that only one reader at a time has a large row in
/// memory.
pub async fn read_lines_in_turn<'a>(
    blobs: &Blobs,
    blob: &BlobHash,
    offset: u64,
    lines_max: usize,
    bytes_max: usize,
    large_rows: &'a Mutex<()>,
) -> Result<(Vec<StoredLine>, Option<MutexGuard<'a, ()>>), BlobError> {
    let mut turn = None;
    // `bytes` holds the blob's content from `offset` on. Its first `taken` bytes have been parsed into `lines`.
    let mut lines = Vec::new();
    let mut bytes = Vec::new();
    let mut taken = 0;
    let mut is_at_end = false;
    while lines.is_empty() || (lines.len() < lines_max && taken < bytes_max) {
        let rest = &bytes[taken..];
        let at = offset + taken as u64;
        let damaged = |why: &str| {
            io::Error::new(io::ErrorKind::InvalidData, format!("the line at byte {at} of the rows {blob} {why}"))
        };
        let end = memchr::memchr(b'\n', rest).map(|end| end + 1);
        let length = end.unwrap_or(rest.len());
        if length > LINE_BYTES_MAX {
            return Err(damaged(&format!("has more than {LINE_BYTES_MAX} bytes")).into());
        }
        if end.is_none() && !is_at_end {
            if length > ROW_BYTES_MAX && turn.is_none() {
                turn = Some(large_rows.lock().await);
            }
            let from = offset + bytes.len() as u64;
            let wanted = bytes.len().clamp(FIRST_READ_BYTES, READ_BYTES_MAX);
            let more = blobs.read_range(blob, from, wanted).await?.ok_or_else(|| BlobError::missing(blob))?;
            is_at_end = more.len() < wanted;
            bytes.extend(more);
        } else if length == 0 {
            break;
        } else {
            let line = parsed(&rest[..length]).map_err(|why| damaged(&why))?;
            lines.push(StoredLine { offset: at, end: at + length as u64, line });
            taken += length;
        }
    }
    Ok((lines, turn))
}

/// Parses and checks one line. The error completes a sentence that begins with "the line".
fn parsed(bytes: &[u8]) -> Result<RowLine, String> {
    // Hide the parser's message, because it may quote somebody else's blob.
    let line: RowLine = serde_json::from_slice(bytes).map_err(|_| "is no JSON with `number`, `key` and `row`")?;
    if !(1..=ROWS_MAX).contains(&line.number) {
        return Err(format!("has a number that is not 1 to {ROWS_MAX}"));
    }
    check_row_key(&line.key).map_err(|why| format!("has a key that {why}"))?;
    if !line.row.get().starts_with('{') || line.row.get().len() > WHOLE_ROW_BYTES_MAX {
        return Err(format!("has a row that is not an object of at most {WHOLE_ROW_BYTES_MAX} bytes"));
    }
    Ok(line)
}
