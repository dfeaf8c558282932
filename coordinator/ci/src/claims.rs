//! Loads and saves the [claims](crate::rules::claims) to a commit's status.

use std::collections::BTreeMap;

use longshore_core::journal::Millis;
use longshore_documents::repositories::{Status, Tip, range};
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::{Document, DocumentChanges, Kind};
use longshore_storage::store::runs::RunFilter;
use longshore_wire::repositories::labels::{self, COMMIT, REPOSITORY};

use crate::problem::Problem;
use crate::reporter::Reporter;
use crate::rules::claims::Claims;

/// How long a commit's claims are kept after its last status.
const KEEP_MS: Millis = 90 * 24 * 60 * 60 * 1000;

/// Runs of one commit that are read if it has no claims.
const RUNS_MAX: u32 = 100;

impl Reporter<'_> {
    /// What the commit is to show after this status. Save `changes` once the forge has that.
    pub(crate) async fn combine(&self, status: &Status, changes: &mut DocumentChanges) -> Result<Status, Problem> {
        // An earlier release has queued it.
        if status.origin.reference.is_empty() {
            return Ok(status.clone());
        }
        let context = blake3::hash(status.context.as_bytes()).to_hex();
        let id = self.prefix_of_claims(&status.commit) + &context[..32];
        let mut claims = match self.service.store.read(Kind::StatusClaims, &id).await? {
            Some(claims) => claims,
            None => self.claims_of_earlier_release(&status.commit).await?.remove(&status.context).unwrap_or_default(),
        };
        let others = claims.references().filter(|reference| *reference != status.origin.reference);
        for reference in others.map(str::to_owned).collect::<Vec<_>>() {
            let tip: Option<Tip> =
                self.service.store.read(Kind::Tip, &Tip::id(&self.repository.id, &reference)).await?;
            if tip.is_none_or(|tip| tip.missing) {
                claims.abandon(&reference);
            }
        }
        let shown = claims.add(status.clone());
        changes.insert((Kind::StatusClaims, id), Some(Document::of(&claims, Some(wall_ms() + KEEP_MS))));
        Ok(shown)
    }

    /// For the status of a file: the statuses that its steps [inherit](Claims::inherit).
    pub(crate) async fn inherited_by_steps(&self, status: &Status) -> Result<Vec<Status>, Problem> {
        if status.step.is_some() {
            return Ok(Vec::new());
        }
        let prefix = self.prefix_of_claims(&status.commit);
        let stored: Vec<Claims> = self.service.store.read_all(range(Kind::StatusClaims, &prefix, u32::MAX)).await?;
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
        let runs = self.service.store.list_runs(&filter, RUNS_MAX).await?;
        let mut all = BTreeMap::<String, Claims>::new();
        for run in runs.iter().rev().filter(|run| labels::order_of(run) == 0) {
            let mut statuses = vec![Status::of_run(run, run.outcome, &[])];
            if run.labels.contains_key(labels::STEP_STATUSES)
                && let Some(state) = self.service.store.run(run.run).await?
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
