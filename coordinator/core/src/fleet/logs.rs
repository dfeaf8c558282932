//! Tracks how much of each unfinished log is stored, and when to ask the worker for the missing output (P14).

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::output::{Offsets, STORED_EVERY_BYTES};

use crate::state::AttemptKey;

/// The unfinished logs of all attempts that a worker has accepted.
#[derive(Debug, Default)]
pub(crate) struct Logs {
    logs: BTreeMap<AttemptKey, Log>,
    /// When (in ticks) to check the progress of each log whose attempt has finished but whose output has not all
    /// arrived.
    due: BTreeSet<(u64, AttemptKey)>,
}

/// Why a worker is told how much of a log is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoredNotice {
    /// More is stored than before. This notice is sent every [`STORED_EVERY_BYTES`].
    Grown,
    /// The worker resent output that is already stored, so it may have missed an earlier notice. This notice is sent at
    /// most once per tick, because resent messages arrive in bursts.
    Repeat,
    /// The worker has restarted, and does not know yet how much is stored.
    Joined,
}

#[derive(Debug, Default)]
struct Log {
    /// How much output is stored contiguously from offset 0.
    stored: Offsets,
    /// The stored length that was last reported to the worker, as the sum of stdout and stderr bytes.
    told_bytes: u64,
    told_at: Option<u64>,
    /// The tick at which the log last grew.
    grew: u64,
    /// The offsets and the tick at which the missing output was last requested.
    asked: Option<(Offsets, u64)>,
    due: Option<u64>,
}

impl Logs {
    pub(crate) fn open(&mut self, key: AttemptKey, tick: u64) {
        self.logs.insert(key, Log { grew: tick, ..Log::default() });
    }

    pub(crate) fn close(&mut self, key: AttemptKey) {
        if let Some(Log { due: Some(due), .. }) = self.logs.remove(&key) {
            self.due.remove(&(due, key));
        }
    }

    /// Records how much of a log is stored. A late message never reduces the amount. Returns whether the log grew.
    pub(crate) fn stored(&mut self, key: AttemptKey, offsets: Offsets, tick: u64) -> bool {
        let Some(log) = self.logs.get_mut(&key) else { return false };
        let stored =
            Offsets { stdout: log.stored.stdout.max(offsets.stdout), stderr: log.stored.stderr.max(offsets.stderr) };
        let grown = stored != log.stored;
        if grown {
            log.stored = stored;
            log.grew = tick;
        }
        grown
    }

    /// P15: whether to tell the log's worker how much is stored. If this returns `true`, the caller must send the
    /// notice.
    pub(crate) fn should_tell(&mut self, key: AttemptKey, notice: StoredNotice, tick: u64) -> bool {
        let Some(log) = self.logs.get_mut(&key) else { return false };
        let stored = log.stored.total();
        let tell = match notice {
            StoredNotice::Grown => stored >= log.told_bytes + STORED_EVERY_BYTES,
            StoredNotice::Repeat => stored > 0 && log.told_at != Some(tick),
            StoredNotice::Joined => stored > 0,
        };
        if tell {
            log.told_bytes = stored;
            log.told_at = Some(tick);
        }
        tell
    }

    /// The end of the stored output.
    pub(crate) fn offsets(&self, key: AttemptKey) -> Offsets {
        self.logs.get(&key).map_or_default(|log| log.stored)
    }

    /// Schedules a check at `tick` for a log whose final length is known but not yet stored.
    pub(crate) fn expect_rest(&mut self, key: AttemptKey, tick: u64) {
        let Some(log) = self.logs.get_mut(&key) else { return };
        if let Some(before) = log.due.replace(tick) {
            self.due.remove(&(before, key));
        }
        self.due.insert((tick, key));
    }

    /// The logs to check now. The caller must close each or [expect](Self::expect_rest) it again.
    pub(crate) fn take_due(&mut self, tick: u64) -> Vec<AttemptKey> {
        let mut keys = Vec::new();
        while let Some(&(due, key)) = self.due.first()
            && due <= tick
        {
            self.due.pop_first();
            if let Some(log) = self.logs.get_mut(&key) {
                log.due = None;
                keys.push(key);
            }
        }
        keys
    }

    /// The tick at which the log last grew.
    pub(crate) fn grew(&self, key: AttemptKey) -> u64 {
        self.logs.get(&key).map_or(0, |log| log.grew)
    }

    /// Whether to request the output that follows the stored part. A gap is requested once, however many messages
    /// arrive after the gap. The request is repeated after `patience` ticks in which the log has not grown.
    pub(crate) fn may_ask(&mut self, key: AttemptKey, tick: u64, patience: u64) -> bool {
        let Some(log) = self.logs.get_mut(&key) else { return false };
        if log.asked.is_some_and(|(stored, then)| stored == log.stored && tick < then + patience) {
            return false;
        }
        log.asked = Some((log.stored, tick));
        true
    }
}
