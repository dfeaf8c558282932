//! Tracks the Engine's snapshots. This module lists them once, and then follows the Engine's events and the
//! store's changes.
//!
//! With the containerd image store, a listing takes about 65 ms an image, and fails while images are removed. So there
//! is one listing for each watch, and another only when events may have been missed.

use std::collections::{BTreeSet, HashMap};
use std::pin::pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bollard::errors::Error as ClientError;
use bollard::models::{EventMessage, EventMessageTypeEnum, ImageInspect, ImageSummary};
use bollard::query_parameters::EventsOptionsBuilder;
use futures_util::stream::{BoxStream, StreamExt};
use longshore_engine::{EngineError, SNAPSHOT_CHANGES_MAX, SnapshotChange, SnapshotWatch};
use longshore_protocol::SnapshotId;
use longshore_supervisor::overlay::{Cursor, Inventory};
use tokio::sync::mpsc;

use super::remove::Snapshots;
use crate::api::{Api, errors, ordinary_name};
use crate::images::reference::is_image_id;
use crate::supervised::STORE_VOLUME;

/// The Docker events that change an image's names. A commit that names its image produces a `tag` event, and `remove` is
/// Podman's `delete`. The last one shows that another worker has created the store.
const ACTIONS: [&str; 6] = ["tag", "untag", "delete", "remove", "load", "create"];

/// How often the store is asked what other workers have changed. They report it in their own heartbeats meanwhile.
const STORE_EVERY: Duration = Duration::from_millis(500);

/// The most events that are handled in one batch. It is enough for the removal of a whole chain of snapshots.
const EVENTS_MAX: usize = 64;

/// Events are requested from this long before the listing of images, because the clocks of the worker and the Engine
/// can differ. Handling an event twice is harmless.
const CLOCKS_APART: Duration = Duration::from_secs(2);

/// How long the Engine's events are followed before a new listing is made. The time is limited because a TCP connection
/// can die without any sign.
const WATCH: Duration = Duration::from_hours(1);

type Events = BoxStream<'static, Vec<Result<EventMessage, ClientError>>>;

impl Snapshots {
    /// Lists all snapshots, newest first.
    pub(crate) async fn list(&self) -> Result<Vec<SnapshotId>, EngineError> {
        Ok(self.list_with(self.inventory_unless_full().await?).await?.0)
    }

    /// The store is listed first, because a snapshot that becomes ordinary is an image before it leaves the store.
    async fn list_with(&self, mut stored: Inventory) -> Result<(Vec<SnapshotId>, Names, Cursor), EngineError> {
        let (images, names) = Names::of(newest_first(&self.api).await?);
        stored.snapshots.sort_by_key(|(_, used_at_ms)| std::cmp::Reverse(*used_at_ms));
        let stacks = stored.snapshots.into_iter().map(|(name, _)| SnapshotId(name));
        let here = stacks.filter(|snapshot| !names.0.contains_key(snapshot)).chain(images).collect();
        Ok((here, names, stored.cursor))
    }

    pub(crate) async fn watch(&self) -> Result<SnapshotWatch, EngineError> {
        let mut events = events(&self.api);
        let mut early = BTreeSet::new();
        // Read the events while the listing runs, so that no change during the listing is missed.
        let mut listing = pin!(async { self.list_with(Box::pin(self.inventory()).await?).await });
        let (here, names, cursor) = loop {
            tokio::select! {
                found = &mut listing => break found?,
                some = events.next() => early.extend(changed(&self.api, some)?),
            }
        };
        let (changes, receiver) = mpsc::channel(SNAPSHOT_CHANGES_MAX);
        let watch = Watch { snapshots: self.clone(), names, cursor, changes };
        let life = self.api.life().clone();
        tokio::spawn(async move {
            if let Some(Err(error)) = life.run_until_cancelled(Box::pin(watch.follow(events, early))).await {
                tracing::debug!(%error, "the watch of the snapshots was interrupted");
            }
        });
        Ok(SnapshotWatch { here, changes: receiver })
    }
}

async fn newest_first(api: &Api) -> Result<Vec<ImageSummary>, EngineError> {
    let mut found = api.list_images("longshore/*").await?;
    found.sort_by_key(|image| std::cmp::Reverse(image.created));
    Ok(found)
}

fn events(api: &Api) -> Events {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().saturating_sub(CLOCKS_APART);
    let filters = HashMap::from([("type", vec!["image", "volume"]), ("event", ACTIONS.to_vec())]);
    let options = EventsOptionsBuilder::new().since(&since.as_secs().to_string()).filters(&filters).build();
    api.client().events(Some(options)).ready_chunks(EVENTS_MAX).boxed()
}

/// The ids of the images that some events are about, and the store's name if it was created.
fn changed(api: &Api, events: Option<Vec<Result<EventMessage, ClientError>>>) -> Result<BTreeSet<String>, EngineError> {
    let ids = events.ok_or_else(|| api.lost("its event stream ended"))?.into_iter().filter_map(|event| match event {
        Ok(event) => {
            let is_image = event.typ != Some(EventMessageTypeEnum::VOLUME);
            let id = event.actor.and_then(|actor| actor.id).filter(|id| is_image || id == STORE_VOLUME)?;
            // Podman leaves out the algorithm.
            Some(Ok(if is_image_id(&id) && !id.contains(':') { format!("sha256:{id}") } else { id }))
        }
        Err(error) => Some(Err(api.error("events", error))),
    });
    ids.collect()
}

struct Watch {
    snapshots: Snapshots,
    names: Names,
    cursor: Cursor,
    changes: mpsc::Sender<SnapshotChange>,
}

impl Watch {
    /// Reports changes until a new listing is needed, or nobody listens.
    async fn follow(mut self, mut events: Events, mut ids: BTreeSet<String>) -> Result<(), EngineError> {
        let mut over = pin!(tokio::time::sleep(WATCH));
        let mut ticks = tokio::time::interval(STORE_EVERY);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            for id in std::mem::take(&mut ids) {
                if id == STORE_VOLUME { self.read_store().await? } else { self.read_image(&id).await? }
            }
            tokio::select! {
                () = self.changes.closed() => return Ok(()),
                () = &mut over => return Ok(()),
                some = events.next() => ids = changed(&self.snapshots.api, some)?,
                _ = ticks.tick() => ids.extend(self.snapshots.supervisors.knows_store().then(|| STORE_VOLUME.to_owned())),
            }
        }
    }

    async fn read_image(&mut self, id: &str) -> Result<(), EngineError> {
        // Look up the image's current names, because the `untag` event of older Engines does not say which tag was
        // removed. The current names are correct however old the event is.
        let api = &self.snapshots.api;
        let image = api.inspect_image(id).await?;
        if image.is_none() {
            self.snapshots.remove_stacks_on(id).await?;
        }
        for change in self.names.update(id, image) {
            if let SnapshotChange::Removed(snapshot) = &change {
                // A snapshot that became ordinary has lost one image, and has another.
                if let Some(other) = api.inspect_image(snapshot.as_str()).await?.and_then(|image| image.id) {
                    self.names.0.insert(snapshot.clone(), other);
                    continue;
                }
                if self.snapshots.stack(snapshot.as_str()).await?.is_some() {
                    continue;
                }
            }
            // `follow` notices if nobody listens.
            let _ = self.changes.send(change).await;
        }
        Ok(())
    }

    async fn read_store(&mut self) -> Result<(), EngineError> {
        let since = self.cursor;
        let found = match self.snapshots.supervisors.in_any_store(move |store| store.changes(since)).await? {
            None if since == Cursor::default() => return Ok(()),
            found => found.flatten(),
        };
        let found =
            found.ok_or_else(|| errors::refused("layers", 500, "changes of the store were missed".to_owned()))?;
        self.cursor = found.cursor;
        for (name, exists) in found.snapshots {
            let snapshot = SnapshotId(name);
            if exists {
                let _ = self.changes.send(SnapshotChange::Made(snapshot)).await;
            } else if !self.names.0.contains_key(&snapshot) {
                let _ = self.changes.send(SnapshotChange::Removed(snapshot)).await;
            }
        }
        Ok(())
    }
}

/// The known snapshots, with the ids of their images.
#[derive(Debug, Default)]
struct Names(HashMap<SnapshotId, String>);

impl Names {
    fn of(found: Vec<ImageSummary>) -> (Vec<SnapshotId>, Self) {
        let mut names = Self::default();
        let mut here = Vec::new();
        for image in found {
            for snapshot in snapshots(image.repo_tags) {
                if names.0.insert(snapshot.clone(), image.id.clone()).is_none() {
                    here.push(snapshot);
                }
            }
        }
        (here, names)
    }

    /// Records an image's current names, and returns the resulting snapshot changes. `image` is `None` if the image no
    /// longer exists.
    fn update(&mut self, id: &str, image: Option<ImageInspect>) -> Vec<SnapshotChange> {
        let now: Vec<SnapshotId> = snapshots(image.and_then(|image| image.repo_tags).unwrap_or_default()).collect();
        let gone = self.0.extract_if(|snapshot, known| known == id && !now.contains(snapshot));
        let mut changes: Vec<_> = gone.map(|(snapshot, _)| SnapshotChange::Removed(snapshot)).collect();
        for snapshot in now {
            if self.0.insert(snapshot.clone(), id.to_owned()).as_deref() != Some(id) {
                changes.push(SnapshotChange::Made(snapshot));
            }
        }
        changes
    }
}

pub(super) fn snapshots(tags: Vec<String>) -> impl Iterator<Item = SnapshotId> {
    tags.into_iter().map(|tag| SnapshotId(ordinary_name(&tag).to_owned())).filter(|id| is_snapshot(id.as_str()))
}

/// Whether a name has one of the forms of [`SnapshotId`]: `longshore/cache:<recipe>-<image>`, `longshore/image:<image>`
/// or `longshore/<owner>:<execution>-<attempt>`. Other images named `longshore/…` are somebody else's, and are neither
/// reported nor removed.
fn is_snapshot(tag: &str) -> bool {
    let Some((repository, version)) = tag.strip_prefix("longshore/").and_then(|rest| rest.rsplit_once(':')) else {
        return false;
    };
    let is_hex = |text: &str, len| text.len() == len && text.bytes().all(|b| b.is_ascii_hexdigit());
    let ephemeral = version.split_once('-').is_some_and(|(id, n)| is_hex(id, 32) && n.parse::<u32>().is_ok());
    // The image hash is optional, because older versions of Longshore named cached snapshots without it.
    let (recipe, image) = version.split_once('-').map_or((version, None), |(recipe, image)| (recipe, Some(image)));
    let cached = repository == "cache" && is_hex(recipe, 40) && image.is_none_or(|image| is_hex(image, 32));
    !repository.contains('/') && (ephemeral || cached || repository == "image" && is_hex(version, 32))
}

#[cfg(test)]
mod tests {
    use longshore_protocol::ImageHash;

    use super::*;

    #[test]
    fn only_names_of_our_form_are_snapshots() {
        let released = SnapshotId(format!("longshore/cache:{}", "0a".repeat(20)));
        let cached = released.on_image(ImageHash::of(b"image"));
        let ephemeral = format!("longshore/w-1:{}-12", "0a".repeat(16));
        assert!([released.as_str(), cached.as_str(), &ephemeral].into_iter().all(is_snapshot));
        assert!(is_snapshot(SnapshotId::of_image(ImageHash::of(b"image")).as_str()));
        for other in [
            "longshore/image:1",
            "longshore/base:bookworm",
            "longshore/w-1:latest",
            "alpine:latest",
            "longshore/cache:v1",
        ] {
            assert!(!is_snapshot(other), "{other}");
        }
    }

    #[test]
    fn each_change_of_a_name_is_reported_once() {
        let [first, second] = ["0a", "0b"].map(|byte| SnapshotId(format!("longshore/cache:{}", byte.repeat(20))));
        let called = |names: &[&SnapshotId]| {
            let tags = names.iter().map(|name| name.as_str().to_owned()).chain(["a:1".to_owned()]).collect();
            Some(ImageInspect { repo_tags: Some(tags), ..ImageInspect::default() })
        };
        let made = SnapshotChange::Made;
        let removed = SnapshotChange::Removed;
        let mut names = Names::default();
        assert_eq!(names.update("1", called(&[&first])), [made(first.clone())]);
        assert_eq!(names.update("1", called(&[&first])), []);
        assert_eq!(names.update("1", called(&[&second])), [removed(first.clone()), made(second.clone())]);
        // Another image took the name. The removal of the old one does not remove the name.
        assert_eq!(names.update("2", called(&[&second])), [made(second.clone())]);
        assert_eq!(names.update("1", None), []);
        assert_eq!(names.update("2", None), [removed(second)]);
    }
}
