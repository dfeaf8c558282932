//! Proves to the coordinator who this worker is, and learns what its pool allows (P33).

use std::sync::Arc;

use longshore_protocol::job::StepSpec;
use longshore_protocol::pass::{PassAnswer, PassRequest};
use longshore_protocol::policy::{Breach, DatasetGrants, PoolRules, StartImage, dataset_breaches};
use longshore_protocol::secret::{PrivateKey, SecretValue};
use longshore_protocol::{PoolName, WorkerId};
use parking_lot::Mutex;
use reqwest::StatusCode;

use super::{RemoteError, collect, http};
use crate::config::Relay;

/// The worker's pass (its proof of identity) and its pool's rules, as last received from the coordinator. Clones
/// share them.
#[derive(Clone)]
pub(crate) struct Pass {
    client: reqwest::Client,
    coordinator: Relay,
    answer: Arc<Mutex<Option<Answer>>>,
}

#[derive(Default)]
struct Answer {
    pass: Option<SecretValue>,
    rules: Option<PoolRules>,
    /// `None` if the coordinator has not told this worker the policy.
    datasets: Option<DatasetGrants>,
}

impl Pass {
    pub(super) fn new(client: reqwest::Client, coordinator: Relay) -> Self {
        Self { client, coordinator, answer: Arc::default() }
    }

    /// Renews the worker's pass, which proves its identity to the coordinator. If no coordinator responds, nothing
    /// changes.
    pub(crate) async fn renew(&self, worker: &WorkerId, pool: &PoolName, key: &PrivateKey) {
        match self.ask(worker, pool, key).await {
            Ok(answer) => *self.answer.lock() = Some(answer),
            Err(error) => tracing::debug!(%error, "cannot renew this worker's temporary credential (pass)"),
        }
    }

    async fn ask(&self, worker: &WorkerId, pool: &PoolName, key: &PrivateKey) -> Result<Answer, RemoteError> {
        let Relay { url, token } = &self.coordinator;
        let mut request = self.client.post(format!("{}/v1/workers/{worker}/pass", url.trim_end_matches('/')));
        if let Some(SecretValue(token)) = token {
            request = request.bearer_auth(token);
        }
        let answer = http::send(request.json(&PassRequest { key: key.public(), pool: pool.clone() }), None).await?;
        // Continue without a pass (a proof of identity). Either the coordinator is older than 0.3.0, or the worker has
        // no token because its steps need no blobs.
        if answer.status() == StatusCode::NOT_FOUND || (token.is_none() && answer.status() == StatusCode::UNAUTHORIZED)
        {
            return Ok(Answer::default());
        }
        let answer = serde_json::from_slice(&collect(http::download(answer)?).await?);
        let PassAnswer { pass, rules, datasets } = answer.map_err(|error| RemoteError::Refused(error.to_string()))?;
        Ok(Answer { pass: pass.and_then(|sealed| key.open(&sealed)), rules, datasets: Some(datasets) })
    }

    pub(crate) fn was_answered(&self) -> bool {
        self.answer.lock().is_some()
    }

    pub(crate) fn text(&self) -> Option<SecretValue> {
        self.answer.lock().as_ref()?.pass.clone()
    }

    /// What a step asks for that the policy forbids. Nothing is forbidden while the policy is not known, because the
    /// coordinator has already checked each run against it.
    pub(crate) fn breaches(&self, tenant: &str, step: &StepSpec, image: StartImage<'_>) -> Vec<Breach> {
        let answer = self.answer.lock();
        let Some(Answer { rules, datasets, .. }) = answer.as_ref() else { return Vec::new() };
        let in_pool = rules.iter().flat_map(|rules| rules.breaches(tenant, step, image));
        in_pool.chain(datasets.iter().flat_map(|grants| dataset_breaches(grants, tenant, step))).collect()
    }
}
