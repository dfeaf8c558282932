//! Sends secrets to the workers that the core names, encrypted with each worker's public key (P29).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use longshore_core::journal::{Effect, SecretsWanted};
use longshore_documents::accounts::WorkerPass;
use longshore_documents::repositories::{SecretKey, SecretRules};
use longshore_documents::secrets::SecretSource;
use longshore_protocol::RunId;
use longshore_protocol::control::Control;
use longshore_protocol::policy::FORK_TENANTS;
use longshore_protocol::secret::{SecretValue, SecretsAnswer};
use longshore_storage::store::StoreError;
use longshore_wire::repositories::labels::DEPENDABOT;

use super::Writer;
use super::changes::Changes;

/// A secret's value, or a message that tells the step's author why it is unavailable.
type Found = Result<SecretValue, String>;

impl Writer {
    pub(super) async fn send_secrets(&mut self, changes: &mut Changes) -> Result<(), StoreError> {
        // Cache the lookups, because the instances of a matrix request the same secrets.
        let mut found: BTreeMap<(String, String), Found> = BTreeMap::new();
        let mut refusals: BTreeMap<(RunId, String), Option<String>> = BTreeMap::new();
        for SecretsWanted { worker, incarnation, key, claim, tenant, names } in std::mem::take(&mut changes.secrets) {
            let mut values = Vec::new();
            // P33: with `strict_workers`, send secrets only to a worker that has a pass, which records that it has
            // presented a valid token. A worker gets its pass before it takes a job.
            if self.shared.strict_workers && !WorkerPass::exists(&*self.shared.store, &worker, &key, self.now).await? {
                tracing::warn!(%worker, "a worker that has not authenticated gets no secrets");
                let reason = format!(
                    "worker {worker} gets no secrets: it has shown no token, and the coordinator has --strict-workers"
                );
                let control = Control::Secrets { claim, answer: SecretsAnswer::Missing(reason), lacks_pass: true };
                self.queue_message(Effect::Tell { worker, incarnation, control }, changes);
                continue;
            }
            for name in names {
                let refusal = match refusals.entry((claim.run, name.clone())) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(unknown) => unknown.insert(self.why_not(claim.run, &tenant, &name).await?),
                };
                if let Some(reason) = refusal.clone() {
                    values.push(Err(reason));
                    continue;
                }
                let id = (tenant.clone(), name);
                if !found.contains_key(&id) {
                    found.insert(id.clone(), self.find_secret(&id.0, &id.1).await?);
                }
                values.push(found[&id].clone().map(|value| (id.1, value)));
            }
            let values: Result<BTreeMap<String, SecretValue>, String> = values.into_iter().collect();
            let sealed = values.and_then(|values| key.seal(&values).ok_or(format!("worker {worker} has no valid key")));
            let answer = sealed.map_or_else(SecretsAnswer::Missing, SecretsAnswer::Sealed);
            self.queue_message(
                Effect::Tell { worker, incarnation, control: Control::Secrets { claim, answer, lacks_pass: false } },
                changes,
            );
        }
        Ok(())
    }

    /// Returns the reason if the run is not allowed to use this secret. The check is made for each attempt, so a new
    /// rule also applies when an older run is retried.
    async fn why_not(&self, run: RunId, tenant: &str, name: &str) -> Result<Option<String>, StoreError> {
        let hint = "skip the step with `when: not event.fork`";
        if self.core.run_summary(run).is_some_and(|run| run.labels.contains_key(DEPENDABOT)) {
            return Ok(Some(format!("it needs the secret {name}, and Dependabot's branches get none; {hint}")));
        }
        if tenant.starts_with(FORK_TENANTS) {
            return Ok(Some(format!("it needs the secret {name}, and pull requests from forks get none; {hint}")));
        }
        let rule = self.shared.store.get_for_writer::<SecretRules>(SecretKey { tenant, name }).await?;
        let Some(rule) = rule else { return Ok(None) };
        let is_allowed = self.core.run_summary(run).is_some_and(|run| rule.allows(&run.labels));
        Ok((!is_allowed).then(|| format!("the secret {name} is only for runs on {rule}, and not for pull requests")))
    }

    async fn find_secret(&self, tenant: &str, name: &str) -> Result<Found, StoreError> {
        Ok(match &*self.shared.secrets {
            SecretSource::None => {
                Err(format!("it needs the secret {name}, but the coordinator was started without --secrets-key"))
            }
            SecretSource::Given(given) => given.get(name).cloned().ok_or_else(|| {
                format!("the secret {name} is not set; put it into the environment or the file of --secrets-file")
            }),
            SecretSource::Stored(key) => match self.shared.store.secret(tenant, name).await? {
                Some(sealed) => key.open(tenant, name, &sealed).ok_or_else(|| {
                    format!("the secret {name} was stored under another --secrets-key than the coordinator has; set it again")
                }),
                None => Err(format!("the secret {name} is not set; set it with `longshore secret set {name}`")),
            },
        })
    }
}
