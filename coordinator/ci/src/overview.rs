//! Maintains an overview of the pipeline files on the default branch, and fires their schedules. A schedule's next due
//! time is saved in the same transaction as the event that it fires, so each due time fires exactly once. If several
//! due times pass while no coordinator is the leader, they cause a single event.

use longshore_core::journal::Millis;
use longshore_documents::repositories::Overviews;
use longshore_pipeline::{EventName, Schedule};
use longshore_protocol::process::wall_ms;
use longshore_repositories::forges::ForgeError;
use longshore_storage::store::documents::{Collection as _, DocumentChanges};
use longshore_wire::repositories::trigger::Trigger;
use longshore_wire::repositories::{Overview, PipelineInfo, Timer};

use crate::files::File;
use crate::problem::Problem;
use crate::rules::schedule;
use crate::upstream::UpstreamError;
use crate::watcher::Watcher;

impl Watcher<'_> {
    pub(crate) async fn keep_overview(&mut self) -> Result<(), Problem> {
        let mut overview = self.overview.clone();
        let mut changes = DocumentChanges::new();
        let now = wall_ms();
        let branch = format!("refs/heads/{}", overview.default_branch);
        let Some(commit) = self.tips.get(&branch).filter(|tip| !tip.missing).map(|tip| tip.object.clone()) else {
            return self.set_overview(Overview { commit: None, pipelines: Vec::new(), ..overview }, changes).await;
        };
        // Keep the old overview while the mirror lacks the commit. The next fetch brings that commit or a newer one.
        if overview.commit.as_ref() != Some(&commit) && self.upstream.commit(&commit).await?.is_some() {
            let files = File::all(self.upstream, &commit).await?;
            overview.pipelines = files.into_iter().map(|file| self.info(file, now)).collect();
            overview.commit = Some(commit.clone());
        }
        for PipelineInfo { file, timers, .. } in &mut overview.pipelines {
            let mut is_due = false;
            for timer in timers {
                is_due |= schedule::advance(timer, now);
            }
            if is_due {
                let trigger = Trigger::new(EventName::Schedule, branch.clone(), commit.clone());
                self.enqueue(Trigger { file: Some(file.clone()), ..trigger }, &mut changes);
            }
        }
        self.set_overview(overview, changes).await
    }

    /// Asks the Git host for the repository's default branch and visibility, and saves both in the overview.
    pub(crate) async fn ask_about(&mut self) -> Result<(), Problem> {
        let mut overview = self.overview.clone();
        // Ask for the current visibility of a public repository. Anonymous visitors must lose access to its runs as
        // soon as it becomes private.
        let asked = self.upstream.describe(self.repository.public).await;
        match &asked {
            Ok(described) => {
                overview.default_branch.clone_from(&described.default_branch);
                overview.is_private = described.is_private;
            }
            Err(UpstreamError::Forge(ForgeError::NotFound | ForgeError::Denied(_) | ForgeError::Replaced)) => {
                overview.is_private = true;
            }
            Err(_) => {}
        }
        self.set_overview(overview, [].into()).await?;
        Ok(asked.map(drop)?)
    }

    pub(crate) fn next_schedule(&self) -> Option<Millis> {
        self.overview.pipelines.iter().flat_map(|info| &info.timers).filter_map(|timer| timer.due_at_ms).min()
    }

    /// Saves the overview together with `changes`. Saves nothing if the overview is unchanged.
    pub(crate) async fn set_overview(
        &mut self,
        overview: Overview,
        mut changes: DocumentChanges,
    ) -> Result<(), Problem> {
        if overview != self.overview {
            changes.extend(Overviews::put(&self.repository.id, &overview, None));
            self.service.save(changes).await?;
            self.overview = overview;
        }
        Ok(())
    }

    /// Describes a pipeline file for the overview. An unchanged schedule keeps its next due time.
    fn info(&self, File { name, triggers, .. }: File, now: Millis) -> PipelineInfo {
        let before = self.overview.pipelines.iter().find(|info| info.file == name);
        let timer = |schedule: Schedule| {
            let known = before.and_then(|info| info.timers.iter().find(|timer| timer.schedule == schedule));
            known.cloned().unwrap_or_else(|| Timer { due_at_ms: schedule.next_after(now), schedule })
        };
        let info = PipelineInfo { file: name, ..PipelineInfo::default() };
        match triggers {
            Ok(Some(on)) => {
                PipelineInfo { manual: on.manual, timers: on.schedules.into_iter().map(timer).collect(), ..info }
            }
            Ok(None) => PipelineInfo { problem: Some("it has no `on`, so nothing starts it".to_owned()), ..info },
            Err(errors) => PipelineInfo { problem: Some(errors), ..info },
        }
    }
}
