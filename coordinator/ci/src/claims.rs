//! Loads and saves the results that different branches and pull requests have reported for the same commit status. The
//! code calls these results [claims](crate::rules::claims).

use std::collections::BTreeMap;

use longshore_core::journal::Millis;
use longshore_documents::repositories::{Status, TipKey, Tips};
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::{Collection, DocumentChanges, Kind};
use longshore_storage::store::runs::RunFilter;
use longshore_wire::repositories::labels::{self, COMMIT, REPOSITORY};

use crate::problem::Problem;
use crate::reporter::Reporter;
use crate::rules::claims::Claims;

/// How long the results of the individual refs at a commit are stored after the commit's status was last reported.
const KEEP_MS: Millis = 90 * 24 * 60 * 60 * 1000;

/// The maximum number of a commit's runs that are read to find out what each branch or pull request has reported. This
/// is needed for runs from before storage format 12, which did not store that information separately.
const RUNS_MAX: u32 = 100;

impl Reporter<'_> {
    /// Combines `status` with the statuses that other refs have reported for the same commit, and returns the status to
    /// show. The caller must save `changes` once the Git host has accepted the returned status.
    pub(crate) async fn combine(&self, status: &Status, changes: &mut DocumentChanges) -> Result<Status, Problem> {
        // A status that was queued before storage format 12 does not name its ref. It cannot be combined with the
        // statuses of other refs, so send it unchanged.
        if status.origin.reference.is_empty() {
            return Ok(status.clone());
        }
        let key = ClaimsKey { repository: &self.repository.id, commit: &status.commit, context: &status.context };
        let mut claims = match self.service.store.get::<StatusClaims>(key).await? {
            Some(claims) => claims,
            None => self.claims_of_earlier_release(&status.commit).await?.remove(&status.context).unwrap_or_default(),
        };
        let others = claims.references().filter(|reference| *reference != status.origin.reference);
        for reference in others.map(str::to_owned).collect::<Vec<_>>() {
            let tip =
                self.service.store.get::<Tips>(TipKey { repository: &self.repository.id, name: &reference }).await?;
            if tip.is_none_or(|tip| tip.missing) {
                claims.abandon(&reference);
            }
        }
        let shown = claims.add(status.clone());
        changes.extend(StatusClaims::put(key, &claims, Some(wall_ms() + KEEP_MS)));
        Ok(shown)
    }

    /// If `status` is for a whole pipeline file, returns replacements for the outdated commit statuses of that file's
    /// steps. See [`Claims::inherit`].
    pub(crate) async fn inherited_by_steps(&self, status: &Status) -> Result<Vec<Status>, Problem> {
        if status.step.is_some() {
            return Ok(Vec::new());
        }
        let prefix = StatusClaims::prefix(&self.repository.id, &status.commit);
        let stored = self.service.store.list::<StatusClaims>(&prefix).await?;
        let mut all = self.claims_of_earlier_release(&status.commit).await?;
        all.extend(stored.into_iter().filter_map(|claims| Some((claims.context()?.to_owned(), claims))));
        Ok(all.values().filter_map(|claims| claims.inherit(status)).collect())
    }

    /// Reads a commit's runs from before storage format 12 to work out which statuses each ref has reported. Those runs
    /// did not store this information separately. The map's keys are status names.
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

/// Identifies one status of one commit.
#[derive(Clone, Copy)]
struct ClaimsKey<'a> {
    repository: &'a str,
    commit: &'a str,
    context: &'a str,
}

/// The stored claims (the results of the individual refs) for each status of each commit.
struct StatusClaims;

impl Collection for StatusClaims {
    const KIND: Kind = Kind::StatusClaims;
    type Value = Claims;
    type Key<'a> = ClaimsKey<'a>;

    fn id(key: ClaimsKey<'_>) -> String {
        Self::prefix(key.repository, key.commit) + &blake3::hash(key.context.as_bytes()).to_hex()[..32]
    }
}

impl StatusClaims {
    fn prefix(repository: &str, commit: &str) -> String {
        format!("{repository}/{commit}/")
    }
}
