//! Loads and saves the [claims](super::rules::claims) to a commit's status.

use std::collections::BTreeMap;

use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;

use super::problem::Problem;
use super::reporter::Reporter;
use super::rules::claims::Claims;
use crate::repositories::labels::{self, COMMIT, REPOSITORY};
use crate::repositories::{Status, Tip, range};
use crate::store::documents::{Document, DocumentChanges, Kind};
use crate::store::runs::RunFilter;

/// How long a commit's claims are kept after its last status.
const KEEP_MS: Millis = 90 * 24 * 60 * 60 * 1000;

/// Runs of one commit that are read if it has no claims.
const RUNS_MAX: u32 = 100;

impl Reporter<'_> {
    /// What the commit is to show after this status. Save `changes` once the forge has that.
    pub(super) async fn combine(&self, status: &Status, changes: &mut DocumentChanges) -> Result<Status, Problem> {
        // An earlier release has queued it.
        if status.origin.reference.is_empty() {
            return Ok(status.clone());
        }
        let context = blake3::hash(status.context.as_bytes()).to_hex();
        let id = self.prefix_of_claims(&status.commit) + &context[..32];
        let mut claims = match self.api.store.read(Kind::StatusClaims, &id).await? {
            Some(claims) => claims,
            None => self.claims_of_earlier_release(&status.commit).await?.remove(&status.context).unwrap_or_default(),
        };
        let others = claims.references().filter(|reference| *reference != status.origin.reference);
        for reference in others.map(str::to_owned).collect::<Vec<_>>() {
            let tip: Option<Tip> = self.api.store.read(Kind::Tip, &Tip::id(&self.repository.id, &reference)).await?;
            if tip.is_none_or(|tip| tip.missing) {
                claims.abandon(&reference);
            }
        }
        let shown = claims.add(status.clone());
        changes.insert((Kind::StatusClaims, id), Some(Document::of(&claims, Some(wall_ms() + KEEP_MS))));
        Ok(shown)
    }

    /// For the status of a file: the statuses that its steps [inherit](Claims::inherit).
    pub(super) async fn inherited_by_steps(&self, status: &Status) -> Result<Vec<Status>, Problem> {
        if status.step.is_some() {
            return Ok(Vec::new());
        }
        let prefix = self.prefix_of_claims(&status.commit);
        let stored: Vec<Claims> = self.api.store.read_all(range(Kind::StatusClaims, &prefix, u32::MAX)).await?;
        let mut all = self.claims_of_earlier_release(&status.commit).await?;
        all.extend(stored.into_iter().filter_map(|claims| Some((claims.context()?.to_owned(), claims))));
        Ok(all.values().filter_map(|claims| claims.inherit(status)).collect())
    }

    fn prefix_of_claims(&self, commit: &str) -> String {
        format!("{}{commit}/", self.repository.prefix())
    }

    /// Runs from before format 12 have stored no claims. Returns theirs, by the names of the statuses.
    async fn claims_of_earlier_release(&self, commit: &str) -> Result<BTreeMap<String, Claims>, Problem> {
        let filter = RunFilter::labelled([(COMMIT, commit), (REPOSITORY, self.repository.label())]);
        let runs = self.api.store.list_runs(&filter, RUNS_MAX).await?;
        let mut all = BTreeMap::<String, Claims>::new();
        for run in runs.iter().rev().filter(|run| labels::order_of(run) == 0) {
            let mut statuses = vec![Status::of_run(run, run.outcome, &[])];
            if run.labels.contains_key(labels::STEP_STATUSES)
                && let Some(state) = self.api.store.run(run.run).await?
            {
                let steps = state.view.steps.iter().take(Status::STEPS_MAX);
                statuses.extend(steps.map(|step| Status::of_step(run, step, step.outcome.as_ref(), false)));
            }
            for status in statuses.into_iter().flatten() {
                all.entry(status.context.clone()).or_default().add(status);
            }
        }
        Ok(all)
    }
}
