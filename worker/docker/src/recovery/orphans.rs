//! Removes orphaned layers, which belong to no image, from an Engine that does not use the containerd store. No API
//! call lists or removes such layers. But the Engine's layer records can be read through a container's mount, and the
//! Engine deletes a layer together with the last image that uses it.

use std::collections::{HashMap, HashSet};
use std::io::{self, Read};
use std::path::Path;

use bollard::models::SystemInfo;
use bollard::query_parameters::{DownloadFromContainerOptionsBuilder, ListImagesOptionsBuilder};
use futures_util::StreamExt as _;
use longshore_engine::EngineError;
use longshore_engine::layers::Digest;
use serde_json::json;

use crate::api::{Api, QUESTION};
use crate::containers;
use crate::images::{EMPTY_IMAGE, discard, ensure_empty_image, read_tar, verify, with_unstarted};
use crate::layers::load_present;
use crate::parts::Parts;

/// The tolerance for comparing a layer's time with the start of an interrupted pull or load. The clock may have been
/// set back in between.
const CLOCK_SLACK_MS: u64 = 60 * 60 * 1000;

/// What the Engine has in `layerdb/sha256/<chain id>/`.
#[derive(Default)]
struct Record {
    diff_id: Option<Digest>,
    parent: Option<Digest>,
    written_ms: u64,
}

/// Layer records, keyed by the hex digits of the chain id.
type Records = HashMap<String, Record>;

/// Removes the orphaned layers that were registered since `since_ms`. The Engine counts references, so layers in use
/// stay.
pub(super) async fn remove(parts: &Parts, info: &SystemInfo, since_ms: u64, scratch: &Path) -> Result<(), EngineError> {
    let api = &parts.api;
    let records = fetch_records(api, info).await?;
    let recent = records.iter().filter(|(_, record)| record.written_ms + CLOCK_SLACK_MS >= since_ms);
    let mut tops: HashSet<&str> = recent.map(|(id, _)| id.as_str()).collect();
    for parent in records.values().filter_map(|record| record.parent.as_ref()) {
        tops.remove(parent.hex());
    }
    let listing = api.client().list_images(Some(ListImagesOptionsBuilder::new().build()));
    for listed in api.limited("list images", QUESTION, listing).await? {
        let is_suspect = match parts.images.find(&listed.id).await {
            // An image that the Engine refuses to inspect is suspect, because damage can cause that refusal.
            Err(EngineError::Refused { .. }) => true,
            found => found?.and_then(|it| Digest::chain(&it.layers).pop()).is_some_and(|top| tops.remove(top.hex())),
        };
        // Verify suspect images that have no tag, because the power cut may have happened after the last layer was
        // registered, but before the image was tagged.
        if is_suspect && listed.repo_tags.iter().all(|name| name == "<none>:<none>") {
            // A failed verification does not prove damage, so an image that somebody pulled by its digest stays.
            let is_dangling = listed.repo_digests.iter().all(|name| name == "<none>@<none>");
            match verify(api, &listed.id, scratch).await {
                Err(EngineError::Refused { .. }) if is_dangling => discard(api, &listed.id).await?,
                verified => verified?,
            }
        }
    }
    for top in tops {
        let Some(layers) = diff_ids(&records, top) else { continue };
        tracing::info!(layer = top, "releasing a layer that no image uses");
        let config = json!({"os": "linux", "config": {}, "rootfs": {"type": "layers", "diff_ids": layers}});
        load_present(api, parts.snapshots.draft().name(), config.to_string().into(), layers.len()).await?;
    }
    parts.snapshots.remove_drafts(|worker| worker.as_str() == api.worker()).await
}

/// The layers up to `top`, lowest first. `None` if a record is incomplete: then the Engine ignores the layer too.
fn diff_ids(records: &Records, top: &str) -> Option<Vec<Digest>> {
    let downwards = std::iter::successors(records.get(top), |record| records.get(record.parent.as_ref()?.hex()));
    let mut layers: Vec<_> =
        downwards.take(records.len()).map(|record| record.diff_id.clone()).collect::<Option<_>>()?;
    layers.reverse();
    (Digest::chain(&layers).last()?.hex() == top).then_some(layers)
}

async fn fetch_records(api: &Api, info: &SystemInfo) -> Result<Records, EngineError> {
    let [root, driver] = [&info.docker_root_dir, &info.driver].map(|text| text.as_deref().unwrap_or_default());
    let mount = containers::read_only_bind(format!("{root}/image/{driver}/layerdb/sha256"), "/records");
    ensure_empty_image(api).await?;
    let download = |api: Api, container: String| {
        let options = DownloadFromContainerOptionsBuilder::new().path("/records").build();
        read_tar(api.client().download_from_container(&container, Some(options)).boxed(), read_records)
    };
    with_unstarted(api, EMPTY_IMAGE, vec![mount], download).await
}

fn read_records(tar: &mut dyn Read) -> io::Result<Records> {
    let mut records = Records::new();
    for entry in tar::Archive::new(tar).entries()? {
        let entry = entry?;
        let path = entry.path()?.to_string_lossy().into_owned();
        let [_, id, file @ ("diff" | "parent")] = path.split('/').collect::<Vec<_>>()[..] else { continue };
        let record = records.entry(id.to_owned()).or_default();
        record.written_ms = entry.header().mtime()? * 1000;
        let field = if file == "diff" { &mut record.diff_id } else { &mut record.parent };
        *field = Digest::try_from(io::read_to_string(entry)?).ok();
    }
    Ok(records)
}
