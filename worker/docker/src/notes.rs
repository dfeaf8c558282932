//! Notes of writes that might not be on the Engine's disk yet. A note from an earlier boot of the host says what a
//! power cut may have damaged. A note also keeps the names of an image while that image is being repaired.
//!
//! Each note is an empty volume with a label. So it is on the Engine, where every worker and every local run finds it,
//! whichever state directory they have.

use std::collections::HashMap;

use bollard::models::VolumeCreateRequest;
use longshore_engine::EngineError;
use longshore_protocol::WorkerId;
use longshore_protocol::process::wall_ms;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::api::{Api, Boot, QUESTION};

const PREFIX: &str = "longshore-note-";
const LABEL: &str = "longshore.note";

#[derive(Serialize, Deserialize)]
pub(crate) struct Note {
    id: Uuid,
    #[serde(flatten)]
    boot: Boot,
    pub(crate) worker: WorkerId,
    pub(crate) at_ms: u64,
    pub(crate) topic: Topic,
}

#[derive(PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum Topic {
    /// The Engine is pulling an image. `id_before` is what the reference named until then.
    Pull { reference: String, id_before: Option<String> },
    /// The Engine is unpacking the layers of a load.
    Load,
    /// A worker on another machine has containers on the Engine.
    Containers,
    /// Containers may write to a cache.
    Cache { volume: String },
    /// A power cut has interrupted a pull or load that began at `since_ms`, and its layers might still be on the
    /// Engine's disk.
    Orphans { since_ms: u64 },
    /// A damaged image is being removed and pulled again. Any worker may finish that, in any boot.
    Repair(RemovedImage),
}

/// All that is needed to bring an image back.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RemovedImage {
    pub(crate) id: String,
    /// The image's full reference by digest.
    pub(crate) source: String,
    pub(crate) tags: Vec<String>,
}

impl Note {
    pub(crate) async fn open(api: &Api, topic: Topic) -> Result<Self, EngineError> {
        let worker = api.worker().parse().expect("INVARIANT: it is a worker's id");
        let note = Self { id: Uuid::new_v4(), boot: api.boot().await?, worker, at_ms: wall_ms(), topic };
        // A pull or load may have waited in a queue while the Engine lost power. It must not reuse damaged layers.
        if note.is_transfer() && api.recovered_boot().is_some_and(|recovered| !note.is_of(&recovered)) {
            return Err(api.lost("the Engine has restarted"));
        }
        let json = serde_json::to_string(&note).expect("plain structs have no failing serializers");
        let labels = HashMap::from([(LABEL.to_owned(), json)]);
        let volume = VolumeCreateRequest { name: Some(note.name()), labels: Some(labels), ..Default::default() };
        api.limited("create volume", QUESTION, Box::pin(api.client().create_volume(volume))).await?;
        Ok(note)
    }

    /// The open notes of all workers.
    pub(crate) async fn list(api: &Api) -> Result<Vec<Self>, EngineError> {
        let volumes = api.list_volumes(PREFIX).await?;
        Ok(volumes.iter().filter_map(|volume| serde_json::from_str(volume.labels.get(LABEL)?).ok()).collect())
    }

    /// Removes the note, after its writes were synced or deleted. A note that cannot be removed only causes a needless
    /// recovery.
    pub(crate) async fn close(&self, api: &Api) {
        if let Err(error) = api.remove_volume(&self.name()).await {
            tracing::warn!(volume = self.name(), %error, "cannot remove a crash recovery marker");
        }
    }

    /// Closes the note if the Engine itself reported that the pull or load failed, because it has then dropped the
    /// layers. An Engine that did not respond may still have them.
    pub(crate) async fn close_after(&self, api: &Api, failure: &EngineError) {
        if !matches!(failure, EngineError::Unreachable { .. } | EngineError::Slow { .. }) {
            self.close(api).await;
        }
    }

    pub(crate) fn is_of(&self, boot: &Boot) -> bool {
        self.boot.is_same_as(boot)
    }

    pub(crate) fn is_transfer(&self) -> bool {
        matches!(self.topic, Topic::Pull { .. } | Topic::Load)
    }

    pub(crate) fn is_own(&self, api: &Api) -> bool {
        self.worker.as_str() == api.worker()
    }

    pub(crate) fn name(&self) -> String {
        format!("{PREFIX}{}", self.id.simple())
    }
}
