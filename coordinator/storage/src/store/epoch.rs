//! The timing of leader election: how long a coordinator's claim to lead (its epoch) lasts without a renewal (P21).

use std::time::Duration;

/// How long a leader keeps the epoch without a transaction, by the store's clock. This is long enough for an fsync on a
/// slow disk, and short enough that a fleet hardly notices a takeover.
pub const LAPSE_MS: u64 = 3_000;

/// How often an idle leader renews the epoch: three times within [`LAPSE_MS`].
pub const RENEW: Duration = Duration::from_secs(1);
