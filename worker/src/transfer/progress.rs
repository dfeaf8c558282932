//! The errors of a snapshot transfer between hosts, and the rules for retrying them.

use std::io;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use longshore_engine::{EngineError, ErrorClass};
use longshore_protocol::transfer::TransferFault;

use crate::metrics::TRANSFER_RETRIES;
use crate::remote::RemoteError;

/// The retries without progress wait 0.2, 0.4, 0.8 and 1.6 s. After that the coordinator decides, because it can use
/// other hosts.
const WAITS: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(Duration::from_millis(200)).with_max_times(4);

/// The longest `Retry-After` that is honoured. Registries limit requests per minute, or per few minutes. A longer wait
/// fails the transfer, so that the steps that depend on it end and show the reason.
const WAIT_MAX: Duration = Duration::from_mins(10);

/// The maximum number of retried errors that a transfer reports to the coordinator. This is enough for troubleshooting,
/// and keeps the event small.
const LISTED_MAX: usize = 16;

#[derive(Debug, thiserror::Error)]
pub(crate) enum TransferError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error("the worker's disk: {0}")]
    Disk(io::Error),
    /// The content of a layer or blob does not match its hash.
    #[error("{0}")]
    Damaged(String),
    /// A failure that the worker does not retry, and that the coordinator must handle.
    #[error("{1}")]
    Fault(TransferFault, String),
}

/// What one transfer has done so far.
#[derive(Debug)]
pub(super) struct Progress {
    /// The bytes transferred, measured before compression.
    pub(super) bytes: u64,
    pub(super) retried: Vec<String>,
    /// The waits that are left until a layer is next transferred.
    waits: ExponentialBackoff,
}

impl Default for Progress {
    fn default() -> Self {
        Self { bytes: 0, retried: Vec::new(), waits: WAITS.build() }
    }
}

impl Progress {
    pub(super) fn moved(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.waits = WAITS.build();
    }

    /// Waits until the next try, or returns the error if it is not to be retried.
    pub(super) async fn retry(&mut self, error: TransferError) -> Result<(), TransferError> {
        let asked = match &error {
            TransferError::Remote(RemoteError::Transient { wait, .. }) => *wait,
            TransferError::Engine(error) if error.class() == ErrorClass::Retry => Duration::ZERO,
            _ => return Err(error),
        };
        let Some(wait) = self.waits.next().filter(|_| asked <= WAIT_MAX) else { return Err(error) };
        self.note(&error);
        tokio::time::sleep(asked.max(wait)).await;
        Ok(())
    }

    /// Records a non-fatal error, so that it is included in the transfer's report.
    pub(super) fn note(&mut self, error: &TransferError) {
        tracing::info!(%error, "a part of a transfer failed and is retried");
        metrics::counter!(TRANSFER_RETRIES).increment(1);
        if self.retried.len() < LISTED_MAX {
            self.retried.push(error.to_string());
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    fn asks_for(wait: Duration) -> TransferError {
        RemoteError::Transient { reason: "429 Too Many Requests".to_owned(), wait }.into()
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_gets_the_minutes_that_it_asks_for_but_no_hour() {
        let mut progress = Progress::default();
        let began = Instant::now();
        assert!(progress.retry(asks_for(Duration::from_mins(5))).await.is_ok());
        assert!(progress.retry(asks_for(Duration::from_hours(1))).await.is_err());
        assert_eq!(began.elapsed().as_secs(), 5 * 60);
    }

    #[tokio::test(start_paused = true)]
    async fn each_layer_gets_four_retries_within_three_seconds() {
        let mut progress = Progress::default();
        for _layer in 0..2 {
            let began = Instant::now();
            for _ in 0..4 {
                assert!(progress.retry(asks_for(Duration::ZERO)).await.is_ok());
            }
            assert!(progress.retry(asks_for(Duration::ZERO)).await.is_err());
            assert_eq!(began.elapsed().as_secs(), 3);
            progress.moved(1);
        }
    }
}
