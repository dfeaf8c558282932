//! Faults of snapshots, images, blobs and disks.

use super::Fault;
use crate::rng::Rng;

/// A fault of one host. Transfers are short, so a fault with a `call` waits for that call of the host's Engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorageFault {
    /// The next few calls fail.
    TransferError {
        call: &'static str,
        times: u64,
    },
    /// The next export gives damaged layers.
    DamagedExport,
    /// The host crashes. Its worker restarts after `ms`.
    CrashInTransfer {
        call: &'static str,
        ms: u64,
    },
    /// Somebody empties the blob store while the host fetches from it.
    RemoveBlobs,
    /// Somebody removes one of the newest snapshots.
    RemoveSnapshot {
        nth: usize,
    },
    RemoveImage,
    /// The disk usage stays above the eviction threshold, so the host proposes every snapshot for eviction.
    DiskPressure,
    /// The disk is full for `ms`, or for ever.
    FullDisk {
        ms: Option<u64>,
    },
}

impl StorageFault {
    pub(super) fn kind(self) -> &'static str {
        match self {
            Self::TransferError { .. } => "export or load failed",
            Self::DamagedExport => "export damaged",
            Self::CrashInTransfer { .. } => "host crashed in a transfer",
            Self::RemoveBlobs => "blobs removed",
            Self::RemoveSnapshot { .. } => "snapshot removed",
            Self::RemoveImage => "image removed",
            Self::DiskPressure => "disk above its high mark",
            Self::FullDisk { .. } => "disk full",
        }
    }

    /// A fault with its start in ms.
    pub(super) fn random(rng: &mut Rng, hosts: u64) -> (u64, Fault) {
        let which = rng.index(hosts);
        let at = rng.below(8_000);
        let ms = rng.between(100, 25_000);
        let call = *rng.one_of(&["read_layers", "load"]);
        let (at, fault) = match rng.below(11) {
            0 => (0, Self::TransferError { call, times: rng.between(1, 12) }),
            1 => (0, Self::DamagedExport),
            2 => (0, Self::CrashInTransfer { call, ms }),
            3 => (0, Self::RemoveBlobs),
            4 | 5 => (at, Self::RemoveSnapshot { nth: rng.index(2) }),
            6 => (at, Self::RemoveImage),
            7 | 8 => (0, Self::DiskPressure),
            // Host 0's disk is never full for ever, so that at least one host eventually has space.
            _ => (at, Self::FullDisk { ms: (which == 0 || rng.permille(500)).then_some(ms) }),
        };
        (at, Fault::Storage { which, fault })
    }
}
