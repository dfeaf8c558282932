//! Loads and saves the [claims](super::rules::claims) to a commit's status.

use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;

use super::problem::Problem;
use super::reporter::Reporter;
use super::rules::claims::Claims;
use crate::repositories::labels::{self, COMMIT, REPOSITORY};
use crate::repositories::{Status, Tip};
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
        let id = format!("{}{}/{}", self.repository.prefix(), status.commit, &context[..32]);
        let mut claims = match self.api.store.read(Kind::StatusClaims, &id).await? {
            Some(claims) => claims,
            None => self.claims_of_earlier_release(status).await?,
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

    /// Runs from before format 12 have left no claims.
    async fn claims_of_earlier_release(&self, status: &Status) -> Result<Claims, Problem> {
        let filter = RunFilter::labelled([(COMMIT, &*status.commit), (REPOSITORY, self.repository.label())]);
        let runs = self.api.store.list_runs(&filter, RUNS_MAX).await?;
        let mut claims = Claims::default();
        for run in runs.iter().rev().filter(|run| labels::order_of(run) == 0) {
            let claim = match &status.step {
                None => Status::of_run(run, run.outcome, &[]),
                Some(step) => {
                    let view = self.api.store.step(run.run, step).await?;
                    view.and_then(|view| Status::of_step(run, &view, view.outcome.as_ref(), false))
                }
            };
            if let Some(claim) = claim.filter(|claim| claim.context == status.context) {
                claims.add(claim);
            }
        }
        Ok(claims)
    }
}
