//! Gives the steps with `split` the durations of their tests in earlier runs of the pipeline.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use futures_util::stream;
use longshore_core::view::StepView;
use longshore_pipeline::{Pipeline, without_part};
use longshore_protocol::Outcome;
use longshore_protocol::features::{OutputFiles, Split, TestCase};
use longshore_storage::blobs::BlobKind;
use longshore_storage::store::runs::RunFilter;
use longshore_wire::repositories::labels::REPOSITORY;

use super::Lists;
use super::run::report_of;
use crate::{Service, ServiceError};

/// How many earlier runs are searched for one in which all parts passed.
const RUNS: u32 = 20;

/// Milliseconds by suite and name.
type Durations = BTreeMap<(String, String), u64>;

impl Service {
    /// Replaces any durations that the pipeline already has, because a client could name another tenant's blob.
    pub(crate) async fn add_durations(&self, tenant: &str, pipeline: &mut Pipeline) -> Result<(), ServiceError> {
        let parts = pipeline.steps.iter().filter(|step| step.spec.features.split.is_some());
        let wanted: BTreeSet<_> = parts.map(|step| without_part(&step.name)).collect();
        if wanted.is_empty() {
            return Ok(());
        }
        let of_repository = RunFilter::labelled(pipeline.labels.get(REPOSITORY).map(|name| (REPOSITORY, &**name)));
        let filter = RunFilter { tenant: Some(tenant.to_owned()), name: Some(pipeline.name.clone()), ..of_repository };
        let mut files = BTreeMap::new();
        for (step, durations) in self.durations(&filter, wanted).await? {
            files.insert(step, self.store_durations(tenant, &durations).await?);
        }
        for step in &mut pipeline.steps {
            if let Some(split) = &mut step.spec.features.split {
                split.durations = files.get(&without_part(&step.name)).cloned();
            }
        }
        Ok(())
    }

    /// A failed run may have reported only some tests, so older runs fill its gaps.
    async fn durations(
        &self,
        filter: &RunFilter,
        mut wanted: BTreeSet<String>,
    ) -> Result<BTreeMap<String, Durations>, ServiceError> {
        let mut all = BTreeMap::<String, Durations>::new();
        let mut lists = Lists::new(&self.blobs);
        for run in self.list_runs(filter, RUNS).await? {
            let Ok(Some(found)) = self.find(run.run).await else { continue };
            let steps: Vec<StepView> = found.view().await.map_or_default(|view| view.steps);
            let mut has_passed = BTreeMap::new();
            for step in &steps {
                let Some(name) = wanted.get(&without_part(&step.step)) else { continue };
                *has_passed.entry(name.clone()).or_insert(true) &= step.outcome == Some(Outcome::Passed);
                let Some(report) = report_of(step) else { continue };
                let own = all.entry(name.clone()).or_default();
                let keep = |TestCase { suite, name, ms, .. }| _ = own.entry((suite, name)).or_insert(ms);
                lists.each(report, u64::MAX, keep).await;
            }
            wanted.retain(|name| has_passed.get(name) != Some(&true));
            if wanted.is_empty() {
                break;
            }
        }
        Ok(all)
    }

    async fn store_durations(&self, tenant: &str, durations: &Durations) -> Result<OutputFiles, ServiceError> {
        let tar = packed(durations).map_err(|error| ServiceError::Internal(error.to_string()))?;
        let bytes = tar.len() as u64;
        let blob = self.blobs.add(BlobKind::Source, stream::iter([Ok::<_, String>(tar.into())])).await?;
        self.give_blob(tenant, &blob).await?;
        self.blobs.hold(&blob).await;
        Ok(OutputFiles { blob, bytes, files: 1 })
    }
}

fn packed(durations: &Durations) -> io::Result<Vec<u8>> {
    let json = serde_json::to_vec(&durations.iter().map(|((suite, name), ms)| (suite, name, ms)).collect::<Vec<_>>())?;
    let mut header = tar::Header::new_gnu();
    header.set_size(json.len() as u64);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    let mut tar = tar::Builder::new(Vec::new());
    tar.append_data(&mut header, Split::DURATIONS_FILE, &json[..])?;
    tar.into_inner()
}
