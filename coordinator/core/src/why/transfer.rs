//! Describes transfers of snapshots between hosts (P23) for `longshore why`.

use longshore_protocol::WorkerId;
use longshore_protocol::transfer::{Transfer, TransferEnd, TransferFault};

use super::words::{self, time};

/// Describes a transfer. `what` is `the files of build`, or `an image`.
pub(super) fn sentence(worker: &WorkerId, what: &str, transfer: &Transfer) -> String {
    let worker = words::worker(worker);
    let figures = format!("{:.1} MB in {}", transfer.bytes as f64 / 1e6, time(transfer.took_ms));
    let text = match &transfer.end {
        TransferEnd::Pushed { .. } => format!("{worker} pushed {what} for other hosts: {figures}"),
        TransferEnd::Fetched => format!("{worker} fetched {what}: {figures}"),
        TransferEnd::Failed { fault: TransferFault::NotHere | TransferFault::CannotPush, reason } => {
            return format!("{worker} could not push {what}: {reason}");
        }
        TransferEnd::Failed {
            fault: TransferFault::BaseMissing | TransferFault::BlobLost | TransferFault::CannotFetch,
            reason,
        } => return format!("{worker} could not fetch {what}: {reason}"),
    };
    if transfer.retried.is_empty() {
        text
    } else {
        format!("{text}; it tried again after: {}", transfer.retried.join("; "))
    }
}
