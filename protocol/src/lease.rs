//! The safety margins that make an exclusive step stop before its worker's lease expires (P18). Both the coordinator
//! and the worker use them.
//!
//! The worker counts its lease from when it sent the message that the coordinator acknowledged, which is always before
//! the coordinator renewed the lease. The coordinator counts the lease in one-second ticks, and so may end it up to two
//! seconds early: the first tick may already have been in flight, and the last tick arrives at the start of its second.
//! The margins cover those two seconds, plus the time to stop a command on a loaded host.

use std::time::Duration;

/// A `go` message, the permission to start an exclusive step, expires this long before the lease ends, and no command
/// is started after that. This is also the earliest time at which TERM is sent.
pub const VOID_BEFORE_END: Duration = Duration::from_secs(10);

/// An exclusive step gets KILL this long before its worker's lease ends. Two seconds allow for the coordinator's coarse
/// measurement of the lease, and three allow for the kernel to end a large process tree and for timers that fire late.
pub const DEAD_BEFORE_END: Duration = Duration::from_secs(5);

/// The longest time between TERM and KILL, whatever the step's own grace period is.
pub const GRACE_MAX: Duration = VOID_BEFORE_END.saturating_sub(DEAD_BEFORE_END);

/// The shortest lease that allows exclusive steps. A worker sends six heartbeats per lease, and two heartbeat intervals
/// must fit into the part of the lease in which a step is still allowed to start.
pub const LEASE_MIN: Duration = Duration::from_secs(15);

const _: () = assert!(LEASE_MIN.as_secs() >= VOID_BEFORE_END.as_secs() + LEASE_MIN.as_secs() / 3);
