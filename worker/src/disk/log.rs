//! The file that holds all records (P9, P16, P19). Entries are appended in frames with a checksum. One write and one
//! fsync serve all callers that wait at the same time.
//!
//! One file per record would cost a write, an fsync, a rename and the directory's fsync for each (0.64 ms on the
//! reference machine). An append to this file costs 0.22 ms, which all attempts that write at that moment share.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use longshore_protocol::files::unless_missing;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::files::replace_file;
use super::records::{Entry, Records};
use crate::error::WorkerError;

/// The file's name in the state directory.
pub(super) const NAME: &str = "records.log";

/// The size of a frame's header: `length u32, checksum u32`, little-endian. The entry follows the header.
const HEADER_BYTES: usize = 8;

/// The maximum size of an entry. It exceeds the broker's size limit for a job, which is the largest kind of entry. A
/// greater length means that the frame is corrupt.
const ENTRY_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The file is rewritten when it is this many times larger than its live records, but only above a minimum size. A
/// rewrite takes a few milliseconds, and with these values happens once in thousands of attempts.
const REWRITE_FACTOR: u64 = 4;
const REWRITE_BYTES_MIN: u64 = 1024 * 1024;

/// The kind of crash that a log entry must survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Durable {
    /// The entry survives a crash of the worker, because the kernel has it. This is enough for entries about
    /// containers, since no container survives a crash of the host.
    Process,
    /// The entry survives a crash of the host, because it is on the disk.
    Host,
}

/// The worker's records, on disk and in memory.
#[derive(Clone, Debug)]
pub(crate) struct RecordLog {
    queue: Arc<Mutex<Queue>>,
    file: Arc<tokio::sync::Mutex<LogFile>>,
}

/// Entries that are not in the file yet. The queue is bounded, because each caller waits for its entry to be written.
#[derive(Debug, Default)]
struct Queue {
    /// The in-memory state. INVARIANT: every queued entry has already been applied to it, in order.
    records: Records,
    frames: Vec<u8>,
    sync: bool,
    waiting: Vec<oneshot::Sender<io::Result<()>>>,
}

#[derive(Debug)]
struct LogFile {
    dir: PathBuf,
    file: File,
    bytes: u64,
    /// The size at which the file is rewritten.
    bytes_max: u64,
    /// A write failed, perhaps half-way. Nothing may be appended after a failed write, so the next write replaces the
    /// file.
    broken: bool,
}

impl RecordLog {
    /// Reads the records, discards a last frame that a crash left incomplete, and writes a new file with just these
    /// records.
    pub(super) fn open(dir: &Path) -> Result<Self, WorkerError> {
        let path = dir.join(NAME);
        let failed = |source| WorkerError::State { path: path.clone(), source };
        let bytes = unless_missing(std::fs::read(&path)).map_err(failed)?.unwrap_or_default();
        let mut records = Records::default();
        let mut rest = &bytes[..];
        while let Some((payload, behind)) = next_frame(rest) {
            // An unreadable entry is a fatal error. A crash cannot leave an unreadable entry with a valid checksum, so
            // either another version wrote the entry, or the disk is failing.
            let bad = |error: longshore_protocol::wire::Unreadable| WorkerError::BadState {
                path: path.clone(),
                reason: error.to_string(),
            };
            records.apply(longshore_protocol::wire::decode(payload).map_err(bad)?);
            rest = behind;
        }
        if !rest.is_empty() {
            tracing::warn!(
                bytes = rest.len(),
                "a crash left an incomplete record at the end of the file; truncating it"
            );
        }
        let whole = frames(&records);
        let file = replace_file(dir, NAME, &whole).map_err(failed)?;
        let bytes = whole.len() as u64;
        let file = LogFile { dir: dir.to_owned(), file, bytes, bytes_max: bytes_max(bytes), broken: false };
        let queue = Queue { records, ..Queue::default() };
        Ok(Self { queue: Arc::new(Mutex::new(queue)), file: Arc::new(tokio::sync::Mutex::new(file)) })
    }

    /// The current records.
    pub(crate) fn records(&self) -> Records {
        self.queue.lock().records.clone()
    }

    /// Appends an entry. It is in the file when this returns `Ok`; after an error it may be there too. If this future
    /// is dropped while it waits, the next caller writes the entry.
    pub(crate) async fn append(&self, entry: Entry, durable: Durable) -> io::Result<()> {
        let (answer, mut answered) = oneshot::channel();
        {
            let mut queue = self.queue.lock();
            frame(&entry, &mut queue.frames);
            queue.sync |= durable == Durable::Host;
            queue.records.apply(entry);
            queue.waiting.push(answer);
        }
        let mut file = Arc::clone(&self.file).lock_owned().await;
        // Check whether the entry is already written. The caller that held the file's lock before may have written this
        // entry too.
        if let Ok(answer) = answered.try_recv() {
            return answer;
        }
        let queue = Arc::clone(&self.queue);
        longshore_protocol::process::blocking(move || file.write(&queue)).await;
        answered.await.unwrap_or_else(|_| Err(io::Error::other("the records are closed")))
    }
}

impl LogFile {
    /// Writes the queued entries, and answers all callers that wait for them.
    fn write(&mut self, queue: &Mutex<Queue>) {
        let (bytes, sync, waiting, whole) = {
            let mut queue = queue.lock();
            let appended = std::mem::take(&mut queue.frames);
            let whole = self.broken || self.bytes + appended.len() as u64 > self.bytes_max;
            // A full rewrite includes the queued entries, because the records and the queue are read under the same
            // lock.
            let bytes = if whole { frames(&queue.records) } else { appended };
            (bytes, std::mem::take(&mut queue.sync), std::mem::take(&mut queue.waiting), whole)
        };
        let written = if whole { self.replace(&bytes) } else { self.append(&bytes, sync) };
        self.broken = written.is_err();
        for waiting in waiting {
            let answer =
                written.as_ref().map(|&()| ()).map_err(|error| io::Error::new(error.kind(), error.to_string()));
            // Ignore a send error, because a caller that gave up waiting does not need the answer.
            let _ = waiting.send(answer);
        }
    }

    fn append(&mut self, frames: &[u8], sync: bool) -> io::Result<()> {
        self.file.write_all(frames)?;
        self.bytes += frames.len() as u64;
        if sync { self.file.sync_data() } else { Ok(()) }
    }

    fn replace(&mut self, whole: &[u8]) -> io::Result<()> {
        self.file = replace_file(&self.dir, NAME, whole)?;
        self.bytes = whole.len() as u64;
        self.bytes_max = bytes_max(self.bytes);
        Ok(())
    }
}

fn bytes_max(whole: u64) -> u64 {
    (whole * REWRITE_FACTOR).max(REWRITE_BYTES_MIN)
}

fn frames(records: &Records) -> Vec<u8> {
    let mut bytes = Vec::new();
    for entry in records.to_entries() {
        frame(&entry, &mut bytes);
    }
    bytes
}

fn frame(entry: &Entry, out: &mut Vec<u8>) {
    let payload = longshore_protocol::wire::encode(entry);
    let length = u32::try_from(payload.len()).expect("INVARIANT: a job came in a message, and messages are smaller");
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(&checksum(&payload));
    out.extend_from_slice(&payload);
}

/// The next frame's payload and the bytes after the frame; `None` if there is no whole frame.
fn next_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (header, rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
    let [a, b, c, d, expected @ ..] = *header;
    let length = usize::try_from(u32::from_le_bytes([a, b, c, d])).ok().filter(|length| *length <= ENTRY_BYTES_MAX)?;
    let (payload, rest) = rest.split_at_checked(length)?;
    (checksum(payload) == expected).then_some((payload, rest))
}

/// Computes a frame's checksum, which is the first bytes of the payload's hash. The checksum detects partly written
/// frames.
fn checksum(payload: &[u8]) -> [u8; 4] {
    let hash = blake3::hash(payload);
    let [a, b, c, d, ..] = *hash.as_bytes();
    [a, b, c, d]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::records::tests::{claimed, finished};

    fn file_bytes(dir: &Path) -> Vec<u8> {
        std::fs::read(dir.join(NAME)).unwrap()
    }

    #[tokio::test]
    async fn p9_appended_entries_survive_a_crash_at_any_byte() {
        let dir = tempfile::tempdir().unwrap();
        let log = RecordLog::open(dir.path()).unwrap();
        let mut states = vec![(0, log.records())];
        for entry in [claimed("a"), claimed("b"), finished("a"), Entry::Forgotten { claim: finished("a").claim() }] {
            log.append(entry, Durable::Host).await.unwrap();
            states.push((file_bytes(dir.path()).len(), log.records()));
        }
        drop(log);
        let bytes = file_bytes(dir.path());
        for length in 0..=bytes.len() {
            std::fs::write(dir.path().join(NAME), &bytes[..length]).unwrap();
            let found = RecordLog::open(dir.path()).unwrap().records();
            let (_, expected) = states.iter().rev().find(|(whole, _)| *whole <= length).unwrap();
            assert_eq!(found, *expected, "cut at {length}");
        }
    }

    #[tokio::test]
    async fn p9_a_changed_byte_ends_the_log_before_its_entry() {
        let dir = tempfile::tempdir().unwrap();
        let log = RecordLog::open(dir.path()).unwrap();
        log.append(claimed("a"), Durable::Process).await.unwrap();
        let first = file_bytes(dir.path()).len();
        let expected = log.records();
        log.append(claimed("b"), Durable::Process).await.unwrap();
        let bytes = file_bytes(dir.path());
        for at in first..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 0x40;
            std::fs::write(dir.path().join(NAME), &changed).unwrap();
            assert_eq!(RecordLog::open(dir.path()).unwrap().records(), expected, "byte {at}");
        }
    }

    #[tokio::test]
    async fn a_long_log_is_rewritten_with_the_same_records() {
        let dir = tempfile::tempdir().unwrap();
        let log = RecordLog::open(dir.path()).unwrap();
        log.append(claimed("kept"), Durable::Process).await.unwrap();
        let mut largest = 0;
        for n in 0..4_000 {
            let name = n.to_string();
            log.append(claimed(&name), Durable::Process).await.unwrap();
            log.append(Entry::Forgotten { claim: claimed(&name).claim() }, Durable::Process).await.unwrap();
            largest = largest.max(file_bytes(dir.path()).len() as u64);
        }
        assert!((REWRITE_BYTES_MIN / 2..=REWRITE_BYTES_MIN).contains(&largest), "{largest}");
        assert_eq!(RecordLog::open(dir.path()).unwrap().records(), log.records());
        assert_eq!(log.records().unfinished().count(), 1);
    }

    #[tokio::test]
    async fn concurrent_appends_share_writes_and_all_are_answered() {
        let dir = tempfile::tempdir().unwrap();
        let log = RecordLog::open(dir.path()).unwrap();
        let names: Vec<String> = (0..200).map(|n| n.to_string()).collect();
        let appends = names.iter().map(|name| log.append(claimed(name), Durable::Host));
        assert!(futures_util::future::join_all(appends).await.iter().all(Result::is_ok));
        assert_eq!(RecordLog::open(dir.path()).unwrap().records().unfinished().count(), 200);
    }

    #[tokio::test]
    async fn after_a_failed_write_the_file_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let log = RecordLog::open(dir.path()).unwrap();
        log.append(claimed("a"), Durable::Host).await.unwrap();
        // Simulate a disk that is full, and later has space again.
        log.file.lock().await.file = File::options().write(true).open("/dev/full").unwrap();
        log.append(claimed("b"), Durable::Host).await.unwrap_err();
        log.append(Entry::Forgotten { claim: claimed("b").claim() }, Durable::Host).await.unwrap();
        log.append(claimed("c"), Durable::Host).await.unwrap();
        let found = RecordLog::open(dir.path()).unwrap().records();
        assert_eq!(found, log.records());
        assert_eq!(found.unfinished().count(), 2);
    }
}
