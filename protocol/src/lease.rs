//! How much of a worker's lease an exclusive step may use (P18). The coordinator uses these limits when it responds to
//! the worker. The worker uses them to start and to stop the command.
//!
//! A lease counts from when the worker sent the message that the coordinator answered, which is before the coordinator
//! renewed the lease. The coordinator measures the lease in ticks, so it may end up to two seconds early: the first
//! tick may have been on its way already, and the last one comes at the start of its second. The rest of the margins
//! defined below is for stopping the command on a host under load.

use std::time::Duration;

/// A `go` message, the permission to start an exclusive step, expires this long before the lease ends, and no command
/// is started after that. This is also the earliest time at which TERM is sent.
pub const VOID_BEFORE_END: Duration = Duration::from_secs(10);

/// KILL is sent this long before the lease ends. Two seconds are for the inaccuracy of the ticks, and three are for the
/// kernel to end a large process tree and for timers that fire late.
pub const DEAD_BEFORE_END: Duration = Duration::from_secs(5);

/// The longest time between TERM and KILL, whatever the step's own grace period is.
pub const GRACE_MAX: Duration = VOID_BEFORE_END.saturating_sub(DEAD_BEFORE_END);

/// The shortest lease that allows exclusive steps. A worker sends six heartbeats per lease, and two of them must fit
/// into the time before a `go` expires.
pub const LEASE_MIN: Duration = Duration::from_secs(15);

const _: () = assert!(LEASE_MIN.as_secs() >= VOID_BEFORE_END.as_secs() + LEASE_MIN.as_secs() / 3);
