//! Wrappers for spawning tasks, reading the wall clock, generating random numbers and running blocking work. Worker and
//! coordinator use them only through this module, so that the simulator can stop a process at any await, set its clock
//! and choose its random numbers (`docs/internals/decisions/simulator.md`).
//!
//! Durations are measured with [`tokio::time::Instant`], which follows a paused clock.

#[cfg(feature = "simulated")]
pub mod simulated;
#[cfg(feature = "simulated")]
pub mod watch;
#[cfg(not(feature = "simulated"))]
pub use tokio::sync::watch;

use std::any::Any;
use std::time::{SystemTime, UNIX_EPOCH};

use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

/// Starts a task of this process.
pub fn spawn<F>(task: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    #[cfg(feature = "simulated")]
    return simulated::spawn(task);
    // Box the future to reduce code size. Tokio's task code is then compiled once per output type instead of once per
    // future type.
    #[cfg(not(feature = "simulated"))]
    tokio::spawn(futures_util::FutureExt::boxed(task))
}

/// Tasks that are awaited together: a [`TaskTracker`] of this process.
#[derive(Clone, Debug, Default)]
pub struct Tasks(TaskTracker);

impl Tasks {
    /// A tracker without tasks.
    pub fn new() -> Self {
        Self::default()
    }

    /// Starts a task. Dropping its handle does not stop it.
    pub fn spawn<F>(&self, task: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        spawn(self.0.track_future(task))
    }

    /// Declares that no more tasks will start, so that [`wait`](Self::wait) can return.
    pub fn close(&self) {
        self.0.close();
    }

    /// Waits until the tracker is closed and all tasks have ended.
    pub async fn wait(&self) {
        self.0.wait().await;
    }
}

/// Milliseconds since the Unix epoch; 0 if the host's clock is before it. Use this only for timestamps that people
/// read, and for pauses between attempts. The clock may jump, so no lease is measured with it (P8).
pub fn wall_ms() -> u64 {
    #[cfg(feature = "simulated")]
    if let Some(ms) = simulated::wall_ms() {
        return ms;
    }
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// The milliseconds since the boot of this process's host, if the simulator sets them. `None` outside the simulator.
#[inline]
pub fn simulated_boot_ms() -> Option<u64> {
    #[cfg(feature = "simulated")]
    return simulated::boot_ms();
    #[cfg(not(feature = "simulated"))]
    None
}

/// 64 random bits. They come from the hash of a UUID, because a UUID has some fixed bits between its 122 random ones.
pub fn random() -> u64 {
    #[cfg(feature = "simulated")]
    if let Some(drawn) = simulated::random() {
        return drawn;
    }
    let hash = blake3::hash(Uuid::new_v4().as_bytes());
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&hash.as_bytes()[..8]);
    u64::from_le_bytes(bytes)
}

/// A new id that sorts after earlier ones.
pub fn ordered_id() -> Uuid {
    #[cfg(feature = "simulated")]
    if let Some((ms, drawn)) = simulated::wall_ms().zip(simulated::random()) {
        return Uuid::from_u64_pair(ms << 16 | 0x7000, drawn);
    }
    Uuid::now_v7()
}

/// Tells the simulator that this process is acting on a control message from the leader of `epoch` (P22). Does nothing
/// outside the simulator.
#[inline]
pub fn obeys(epoch: crate::Epoch) {
    #[cfg(feature = "simulated")]
    simulated::obeys(epoch);
    #[cfg(not(feature = "simulated"))]
    let _ = epoch;
}

/// Runs blocking or slow work on the thread pool for blocking tasks. A panic in `work` propagates to the caller.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    #[cfg(feature = "simulated")]
    if let Some(process) = simulated::current() {
        return process.blocking(work).await;
    }
    let result = blocking_erased(Box::new(move || Box::new(work()))).await;
    *result.downcast().expect("INVARIANT: the result is what `work` returned")
}

/// The non-generic part of [`blocking`]. Without it, Tokio's task code would be compiled again for every caller.
async fn blocking_erased(work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>) -> Box<dyn Any + Send> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, and will drop this task too.
            Err(_) => std::future::pending().await,
        },
    }
}
