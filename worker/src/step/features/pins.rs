//! Finds or pulls the exact image versions that a run has pinned for a step's services and for the base images of its
//! builds (P24).

use std::collections::BTreeSet;

use futures_util::future::join_all;
use longshore_engine::{Engine, EngineError};
use longshore_protocol::InfraStage;
use longshore_protocol::outcome::InfraCause;

use super::builds;
use crate::state::context::Context;
use crate::state::images::RunImages;
use crate::step::task::{End, Task, unless_stopped};

/// Finds or pulls every pinned image, even after one turns out to be missing. Missing images are left out of the task's
/// `other_images`, so a single attempt tells the coordinator about every image that must be transferred.
pub(super) async fn find_all<E: Engine>(context: &Context<E>, task: &mut Task) -> Result<(), End> {
    let images = RunImages::of_job(context, &task.job);
    let features = &task.job.spec.features;
    let mut bases = BTreeSet::new();
    for build in features.builds() {
        match builds::find_on_pins(&images, &task.job.tenant, build).await.map_err(End::unprepared)? {
            Some(present) => task.other_images.extend(present.bases),
            None => bases.extend(&build.bases),
        }
    }
    let services = features.services.iter().filter(|service| service.build.is_none()).map(|service| &service.image);
    let mut names: BTreeSet<_> = services.chain(bases.iter().copied()).cloned().collect();
    names.retain(|name| images.rules.pinned.contains_key(name));
    if names.is_empty() {
        return Ok(());
    }
    let get = async |name: &String| {
        if bases.contains(name) {
            images.get_base(name).await.map(|base| base.hash)
        } else {
            images.get(name).await.map(|found| found.image.hash)
        }
    };
    let pulls: Vec<_> = names.iter().map(get).collect();
    let found = unless_stopped(&mut task.attempt.stop.clone(), InfraStage::Prepare, join_all(pulls)).await?;
    let mut lacking = None;
    for (name, found) in names.into_iter().zip(found) {
        match found {
            Ok(hash) => task.other_images.extend([(name, hash)]),
            Err(error @ EngineError::NoImage { .. }) => {
                task.other_images.remove(&name);
                lacking.get_or_insert(error);
            }
            Err(error) => return Err(End::unprepared(error)),
        }
    }
    lacking.map_or(Ok(()), |error| Err(End::infra(InfraStage::Prepare, InfraCause::ImageDiffers.with(error))))
}
