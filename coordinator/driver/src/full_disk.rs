//! Lets a coordinator clean up when its disk is full (`docs/internals/decisions/host-faults.md`).
//!
//! The coordinator releases its [`Reserve`] and *pauses*: it reads nothing from the broker and refuses uploads and new
//! runs, so that the released space is left for the cleanup. It resumes when runs were deleted or the disk has more
//! free space.

use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::process::{blocking, watch};
use longshore_storage::reserve::{Reserve, Room};
use parking_lot::Mutex;

use crate::retention::Collector;

/// How often free disk space is checked. A pause ends at most this long after its cause is gone.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The message for clients and for the log when the coordinator is paused.
pub const PAUSED: &str = "the coordinator's disk is full, so runs wait and new ones are refused; free some space, or start \
                      the coordinator with a lower --keep or --keep-bytes";

/// Pauses the coordinator while its disk is full, and manages the reserved space.
pub struct FullDisk {
    reserve: Option<Reserve>,
    paused: watch::Sender<bool>,
    /// A pause ends when the disk has this many free bytes.
    resume_at: Mutex<u64>,
}

impl FullDisk {
    /// Prepares the disk at startup. If the disk is full, this releases reserved space so that the store can be opened.
    /// Otherwise it reserves space for later. If `reserve` is `None`, the coordinator never pauses for a full disk.
    pub async fn before_start(reserve: Option<Reserve>) -> Arc<Self> {
        let disk = Arc::new(Self { reserve, paused: watch::Sender::new(false), resume_at: Mutex::new(0) });
        disk.with_reserve(|disk, reserve| {
            if reserve.lacks_bytes() {
                disk.pause(reserve, Reserve::release_for_start);
            } else if reserve.room().is_some_and(Room::is_low) {
                // Clean up before reading the messages that are waiting in the broker. The pause ends after the
                // cleanup.
                reserve.release_for_start();
                disk.paused.send_replace(true);
            } else {
                fill(reserve);
            }
        })
        .await;
        disk
    }

    /// Pauses the coordinator if the store has failed because the disk is full. Call this while the coordinator is not
    /// leading, because a pause takes effect only when leadership begins.
    pub async fn after_store_failed(self: &Arc<Self>) {
        self.with_reserve(|disk, reserve| {
            if reserve.lacks_bytes() {
                disk.pause(reserve, Reserve::release);
            }
        })
        .await;
    }

    /// Watches whether the coordinator is paused.
    pub fn paused(&self) -> watch::Receiver<bool> {
        self.paused.subscribe()
    }

    /// Cleans up as soon as the disk runs low, ends pauses, and refills the reserve. Runs until it is dropped.
    pub async fn watch(self: Arc<Self>, collector: Arc<Collector>, leading: watch::Receiver<bool>) {
        let mut paused = self.paused();
        let mut has_cleaned = false;
        while let Some(room) = self.with_reserve(|_, reserve| reserve.room()).await {
            let is_new_pause = paused.has_changed().is_ok_and(|changed| changed) && *paused.borrow_and_update();
            let is_low = room.is_some_and(Room::is_low);
            has_cleaned &= is_low && !is_new_pause;
            if is_low && !has_cleaned && *leading.borrow() {
                collector.collect_and_log().await;
                // If this coordinator stopped leading during the cleanup, repeat the cleanup when it leads again.
                has_cleaned = *leading.borrow();
            }
            // Count a deleted run as freed space. Deleting a run may only free pages inside the database file, which
            // does not show as free disk space.
            let has_room = collector.take_has_deleted() || room.is_some_and(|room| room.free >= *self.resume_at.lock());
            let resumes = *paused.borrow() && has_room && (has_cleaned || !is_low);
            if resumes || (!*paused.borrow() && (has_cleaned || !is_low)) {
                self.with_reserve(|_, reserve| fill(reserve)).await;
            }
            if resumes {
                tracing::info!("the coordinator's disk has room again");
                self.paused.send_replace(false);
                self.set_leader_gauge(*leading.borrow());
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Sets the gauge `longshore_leader`. A paused coordinator reports 0: it does no work for its fleet, so the alert
    /// for a missing leader must fire.
    pub fn set_leader_gauge(&self, is_leading: bool) {
        metrics::gauge!("longshore_leader").set(f64::from(u8::from(is_leading && !*self.paused.borrow())));
    }

    /// Releases reserved space and starts a pause. Blocks on the disk.
    fn pause(&self, reserve: &Reserve, release: fn(&Reserve) -> u64) {
        let Some(before) = reserve.room() else { return };
        let released = release(reserve);
        if !*self.paused.borrow() {
            *self.resume_at.lock() = before.free + released + before.part_bytes;
            self.paused.send_replace(true);
            tracing::error!("{PAUSED}");
        }
    }

    /// Runs a blocking operation on the reserved disk space. Returns `None` if no reserve is configured.
    async fn with_reserve<T: Send + 'static>(self: &Arc<Self>, work: fn(&Self, &Reserve) -> T) -> Option<T> {
        let reserve = self.reserve.clone()?;
        let disk = Arc::clone(self);
        Some(blocking(move || work(&disk, &reserve)).await)
    }
}

fn fill(reserve: &Reserve) {
    if let Err(error) = reserve.fill() {
        tracing::debug!(%error, "cannot reserve disk space yet");
    }
}
