//! Injects faults of snapshots, images, blobs and disks.

use longshore_engine::prelude::*;
use longshore_protocol::SnapshotId;

use super::faults::engine_error;
use super::{Fleet, Member};
use crate::plan::StorageFault;
use crate::world::lock;

impl Fleet {
    /// Returns whether the fault struck.
    pub(super) async fn inject_storage(&self, which: usize, fault: StorageFault) -> bool {
        let engine = &self.0.workers[which].engine;
        let fill = |percent: u64| engine.set_disk(100, percent, 0);
        let reached = async |call| {
            engine.hold(call).reached().await;
            !*lock(&self.0.healed)
        };
        match fault {
            StorageFault::TransferError { call, times } if reached(call).await => {
                let kind = self.0.world.rng().index(2);
                (0..times).for_each(|_| engine.fail_next(call, engine_error(kind)));
            }
            StorageFault::DamagedExport if reached("read_layers").await => engine.damage_next_read(),
            StorageFault::CrashInTransfer { call, ms } if reached(call).await => {
                engine.crash();
                self.kill_for(Member::Worker(which), ms);
            }
            StorageFault::RemoveBlobs if reached("layers_present").await => self.remove_blobs(),
            StorageFault::RemoveSnapshot { nth } => {
                let snapshots = engine.snapshots().await.unwrap_or_default();
                let Some(snapshot) = snapshots.get(nth).or(snapshots.first()) else { return false };
                return engine.remove_snapshot(snapshot).await.is_ok();
            }
            StorageFault::RemoveImage => {
                return engine.remove_snapshot(&SnapshotId(self.0.image.reference().to_owned())).await.is_ok();
            }
            StorageFault::DiskPressure => fill(95),
            StorageFault::FullDisk { ms: None } => fill(100),
            StorageFault::FullDisk { ms: Some(ms) } => {
                return self.switch(ms, |full| fill(if full { 100 } else { 0 })).await;
            }
            _ => return false,
        }
        true
    }

    /// Deletes all blobs, but keeps the logs. Blobs are in directories that are named after the first two digits of
    /// their hash.
    fn remove_blobs(&self) {
        let dirs = std::fs::read_dir(self.0.dir.join("blobs")).into_iter().flatten().flatten();
        for dir in dirs.filter(|dir| dir.file_name().len() == 2) {
            std::fs::remove_dir_all(dir.path()).expect("the schedule's own directory");
        }
    }
}
