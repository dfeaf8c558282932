//! The Engine's images, containers and workers.

use std::collections::{BTreeMap, BTreeSet};

use longshore_engine::layers::Login;
use longshore_engine::{
    Committed, ContainerName, EngineError, ExecMode, HostCache, ImageId, SNAPSHOT_CHANGES_MAX, SnapshotChange,
    SnapshotWatch, SnapshotWay, WorkerSetup,
};
use longshore_protocol::process::{wall_ms, watch};
use longshore_protocol::{SnapshotId, WorkerId};
use tokio::sync::mpsc;

use crate::container::{Container, Phase};
use crate::faults::Faults;
use crate::files::{Files, Node};
use crate::image::Image;
use crate::played::Supervisors;

#[derive(Debug, Default)]
pub(crate) struct EngineState {
    pub(crate) id: String,
    /// Counts all created objects. It provides their ids, and the order of snapshots.
    pub(crate) made: u64,
    pub(crate) pulls: u64,
    pub(crate) images: BTreeMap<String, Image>,
    /// Image ids by reference, each with its number.
    pub(crate) tags: BTreeMap<String, (String, u64)>,
    pub(crate) containers: BTreeMap<ContainerName, Container>,
    /// The files of each cache, as the last command has left them.
    pub(crate) caches: BTreeMap<HostCache, Vec<(String, Node)>>,
    /// The workers that have recorded on this Engine that they use it.
    pub(crate) marks: BTreeSet<WorkerId>,
    /// The last call of [`Host::begin`](longshore_engine::Host::begin) of each worker.
    pub(crate) duties: BTreeMap<WorkerId, OnDuty>,
    /// How commands run. `None` until a worker has begun.
    pub(crate) way: watch::Sender<Option<ExecMode>>,
    pub(crate) no_supervisors: Option<String>,
    /// The flags that a test has raised.
    pub(crate) flags: watch::Sender<BTreeSet<String>>,
    pub(crate) faults: Faults,
    /// Set if a test plays the supervisors of the sandboxes.
    pub(crate) played: Option<Supervisors>,
    /// The subscribers to snapshot changes.
    pub(crate) watches: Vec<mpsc::Sender<SnapshotChange>>,
    /// When each snapshot was last used: the number from `made`, and the time of day.
    pub(crate) used: BTreeMap<String, (u64, u64)>,
    pub(crate) disk: Disk,
    /// The login, which applies to every registry.
    pub(crate) login: Option<Login>,
}

/// The simulated disk. All sizes are in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Disk {
    pub(crate) total: u64,
    pub(crate) used: u64,
    pub(crate) per_snapshot: u64,
}

impl Default for Disk {
    fn default() -> Self {
        Self { total: 1 << 40, used: 0, per_snapshot: 0 }
    }
}

fn is_snapshot(reference: &str) -> bool {
    reference.starts_with("longshore/") && HostCache::parse(reference).is_none()
}

#[derive(Debug)]
pub(crate) struct OnDuty {
    pub(crate) duty: WorkerSetup,
    pub(crate) incarnation: u64,
}

impl EngineState {
    pub(crate) fn container(&mut self, name: &ContainerName) -> Result<&mut Container, EngineError> {
        self.containers.get_mut(name).ok_or_else(|| gone(name))
    }

    pub(crate) fn supervised(
        &mut self,
        name: &ContainerName,
        operation: &'static str,
    ) -> Result<&mut Container, EngineError> {
        let container = self.container(name)?;
        match container.phase {
            _ if container.direct => Err(conflict(operation, format!("{name} has no supervisor"))),
            Phase::Dead => Err(gone(name)),
            _ => Ok(container),
        }
    }

    pub(crate) fn incarnation(&self, worker: &WorkerId) -> u64 {
        self.duties.get(worker).map_or(0, |on_duty| on_duty.incarnation)
    }

    pub(crate) fn image(&self, reference: &str) -> Option<&Image> {
        let id = self.tags.get(reference).map_or(reference, |(id, _)| id);
        self.images.get(id)
    }

    /// The image of this id, which must be here.
    pub(crate) fn described(&self, id: &str) -> longshore_engine::Image {
        longshore_engine::Image { id: ImageId(id.to_owned()), hash: self.images[id].hash() }
    }

    pub(crate) fn next_id(&mut self) -> String {
        self.made += 1;
        format!("sha256:{}", blake3::hash(format!("{}/{}", self.id, self.made).as_bytes()).to_hex())
    }

    /// Adds an image. It replaces the one that had this reference.
    pub(crate) fn add_image(&mut self, reference: String, image: Image) -> String {
        let id = self.next_id();
        self.images.insert(id.clone(), image);
        if let Some((replaced, _)) = self.tags.insert(reference.clone(), (id.clone(), self.made)) {
            self.images.remove(&replaced);
        }
        if is_snapshot(&reference) {
            self.touch(&reference);
            self.notify(&SnapshotChange::Made(SnapshotId(reference)));
        }
        id
    }

    pub(crate) fn commit(&mut self, name: &ContainerName, snapshot: &SnapshotId) -> Result<Committed, EngineError> {
        let container = self.container(name)?;
        let files = container.handed_on();
        let reserved = files.reserved_names();
        if !reserved.is_empty() {
            return Err(EngineError::ReservedNames { files: reserved.join(", ") });
        }
        let bytes = files.bytes_beyond(&container.base.files);
        let image = container.base.child(files);
        self.add_image(snapshot.as_str().to_owned(), image);
        Ok(Committed { bytes: Some(bytes), note: None, way: SnapshotWay::Ordinary })
    }

    pub(crate) fn touch(&mut self, snapshot: &str) {
        if self.tags.contains_key(snapshot) {
            self.made += 1;
            self.used.insert(snapshot.to_owned(), (self.made, wall_ms()));
        }
    }

    /// The id of the image that a reference names, with or without its tag.
    pub(crate) fn id_of(&self, reference: &str) -> Option<&String> {
        let tagged = self.tags.get(reference).or_else(|| self.tags.get(&format!("{reference}:latest")));
        tagged.map(|(id, _)| id).or_else(|| self.images.get_key_value(reference).map(|(id, _)| id))
    }

    /// All snapshots, newest first.
    pub(crate) fn snapshots(&self) -> Vec<SnapshotId> {
        let snapshots = self.tags.iter().filter(|(tag, _)| is_snapshot(tag));
        let mut snapshots: Vec<_> = snapshots.map(|(tag, (_, made))| (*made, SnapshotId(tag.clone()))).collect();
        snapshots.sort_by_key(|(made, _)| std::cmp::Reverse(*made));
        snapshots.into_iter().map(|(_, snapshot)| snapshot).collect()
    }

    pub(crate) fn watch(&mut self) -> SnapshotWatch {
        let (changes, receiver) = mpsc::channel(SNAPSHOT_CHANGES_MAX);
        self.watches.push(changes);
        SnapshotWatch { here: self.snapshots(), changes: receiver }
    }

    /// Sends a change to all subscribers. A subscriber that falls behind is dropped, and must start a new watch.
    pub(crate) fn notify(&mut self, change: &SnapshotChange) {
        if let SnapshotChange::Removed(snapshot) = change {
            self.used.remove(snapshot.as_str());
        }
        self.watches.retain(|watch| watch.try_send(change.clone()).is_ok());
    }

    pub(crate) fn root_files() -> Files {
        let mut files = Files::default();
        for dir in ["bin", "dev", "etc", "root", "tmp"] {
            files.make_dirs(dir);
        }
        files
    }
}

pub(crate) fn gone(name: &ContainerName) -> EngineError {
    EngineError::Gone { name: name.to_string() }
}

pub(crate) fn conflict(operation: &'static str, reason: String) -> EngineError {
    EngineError::Refused { operation, status: 409, reason }
}
