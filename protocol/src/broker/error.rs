//! The errors of requests to the message broker.

use crate::topology::Address;

/// Why a request to the broker failed.
#[derive(Debug, thiserror::Error)]
pub enum BrokerError {
    /// A retry is pointless: a wrong address, wrong credentials, missing permissions, or a queue with other settings.
    #[error("the broker refuses: {reason}")]
    Refused {
        /// The broker's own error message, with a hint.
        reason: String,
    },
    /// The connection was lost before the response came. A retry may succeed.
    #[error("the connection to the broker was lost: {reason}")]
    Lost {
        /// The client library's error message.
        reason: String,
    },
    /// [`Broker::close`](super::Broker::close) was called.
    #[error("the connection to the broker was closed")]
    Closed,
}

impl BrokerError {
    /// The reason without the error's prefix, for callers that add their own prefix.
    pub fn reason(&self) -> &str {
        match self {
            Self::Refused { reason } | Self::Lost { reason } => reason,
            Self::Closed => "it was closed",
        }
    }
}

/// Why a batch does not count as published (P2).
#[derive(Debug, thiserror::Error)]
pub enum PublishError {
    /// No queue is bound to this address.
    #[error("no queue is bound to {address:?}: the broker returned message {index} of the batch")]
    Returned {
        /// The index of the first returned message in the batch.
        index: usize,
        /// The message's destination.
        address: Address,
    },
    /// The broker refused a message, for instance because the queue is full.
    #[error("the broker rejected message {index} of the batch")]
    Rejected {
        /// The index of the first rejected message in the batch.
        index: usize,
    },
    /// The batch was not confirmed.
    #[error(transparent)]
    Broker(#[from] BrokerError),
}

/// The error for a queue that exists with other settings. `difference` is how it differs, `hint` what can be done.
pub(super) fn declared_otherwise(queue: &str, difference: &str, hint: &str) -> BrokerError {
    BrokerError::Refused {
        reason: format!(
            "queue {queue} exists with other settings ({difference}){hint}, or give this fleet another prefix"
        ),
    }
}
