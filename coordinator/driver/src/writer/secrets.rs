//! Sends secrets to the workers that the core names, encrypted with each worker's public key (P29). A secret is a stored
//! value, an ID token, or the permission to push with the worker's login.
//!
//! Every rule is checked for each attempt, so a new rule also applies when an older run is retried.

use std::collections::BTreeMap;

use longshore_core::journal::{Effect, SecretsWanted};
use longshore_documents::accounts::WorkerPass;
use longshore_documents::id_tokens::{Bearer, Claims, KeyRing, SigningKeys};
use longshore_documents::policy::CurrentPolicy;
use longshore_documents::repositories::scope::is_scoped;
use longshore_documents::repositories::{SecretKey, SecretRules, StoredRepositories};
use longshore_documents::secrets::SecretSource;
use longshore_protocol::RunId;
use longshore_protocol::control::Control;
use longshore_protocol::features::{ImagePush, SecretOrigin, SecretUse};
use longshore_protocol::policy::FORK_TENANTS;
use longshore_protocol::secret::{SecretValue, SecretsAnswer};
use longshore_storage::store::StoreError;
use longshore_wire::repositories::labels::{DEPENDABOT, REPOSITORY, TrustedRef};
use longshore_wire::repositories::secret_rule::SecretRule;
use longshore_wire::repositories::{Repository, id_of};

use super::Writer;
use super::changes::Changes;

/// A secret's value, or a message that tells the step's author why it is unavailable.
type Found = Result<SecretValue, String>;

type Labels = BTreeMap<String, String>;

/// What one batch has read, because the instances of a matrix request the same secrets.
#[derive(Default)]
struct Lookups {
    stored: BTreeMap<(RunId, String), Found>,
    /// By id. `None` if the repository was removed.
    repositories: BTreeMap<String, Option<Repository>>,
    keys: Option<KeyRing>,
}

impl Writer {
    pub(super) async fn send_secrets(&mut self, changes: &mut Changes) -> Result<(), StoreError> {
        let mut lookups = Lookups::default();
        for wanted in std::mem::take(&mut changes.secrets) {
            let SecretsWanted { worker, key, .. } = &wanted;
            // P33: with `strict_workers`, send secrets only to a worker that has a pass, which records that it has
            // presented a valid token. A worker gets its pass before it takes a job.
            let lacks_pass =
                self.shared.strict_workers && !WorkerPass::exists(&*self.shared.store, worker, key, self.now).await?;
            let values = if lacks_pass {
                tracing::warn!(%worker, "a worker that has not authenticated gets no secrets");
                Err(format!(
                    "worker {worker} gets no secrets: it has shown no token, and the coordinator has --strict-workers"
                ))
            } else {
                self.values_for(&wanted, &mut lookups).await?
            };
            let sealed = values.and_then(|values| key.seal(&values).ok_or(format!("worker {worker} has no valid key")));
            let answer = sealed.map_or_else(SecretsAnswer::Missing, SecretsAnswer::Sealed);
            let SecretsWanted { worker, incarnation, claim, .. } = wanted;
            let control = Control::Secrets { claim, answer, lacks_pass };
            self.queue_message(Effect::Tell { worker, incarnation, control }, changes);
        }
        Ok(())
    }

    /// All of an attempt's secrets by name, or why the first one is unavailable.
    async fn values_for(
        &self,
        wanted: &SecretsWanted,
        lookups: &mut Lookups,
    ) -> Result<Result<BTreeMap<String, SecretValue>, String>, StoreError> {
        let labels = self.core.run_summary(wanted.claim.run).map_or_default(|run| run.labels);
        let mut repository = None;
        if !wanted.spec.features.secrets.iter().all(SecretUse::is_stored) {
            repository = self.repository_of(wanted, &labels, lookups).await?;
        }
        let mut values = BTreeMap::new();
        for secret @ SecretUse { name, origin, .. } in &wanted.spec.features.secrets {
            if let Some(reason) = why_untrusted(wanted, &labels, repository.as_ref(), secret) {
                return Ok(Err(reason));
            }
            let found = match origin {
                SecretOrigin::Stored => {
                    let id = (wanted.claim.run, name.clone());
                    if !lookups.stored.contains_key(&id) {
                        lookups.stored.insert(id.clone(), self.stored_secret(&wanted.tenant, name, &labels).await?);
                    }
                    lookups.stored[&id].clone()
                }
                SecretOrigin::IdToken { audience, lifetime_ms } => {
                    let claims =
                        |bearer: &Bearer<'_>| Claims::new(&self.shared.url, bearer, name, audience, *lifetime_ms);
                    let token = self.id_token(wanted, &labels, repository.as_ref(), lookups, claims).await?;
                    token.map_err(|reason| format!("it needs the ID token {name}, but {reason}"))
                }
                SecretOrigin::WorkerLogin => self.worker_login(wanted, &labels).await?,
            };
            match found {
                Ok(value) => values.insert(name.clone(), value),
                Err(reason) => return Ok(Err(reason)),
            };
        }
        Ok(Ok(values))
    }

    /// The repository whose event has started a run, if it is still connected for the run's tenant.
    async fn repository_of(
        &self,
        wanted: &SecretsWanted,
        labels: &Labels,
        lookups: &mut Lookups,
    ) -> Result<Option<Repository>, StoreError> {
        let Some(id) = labels.get(REPOSITORY).map(|label| id_of(label)) else { return Ok(None) };
        if !lookups.repositories.contains_key(&id) {
            let stored = self.shared.store.get_for_writer::<StoredRepositories>(&id).await?;
            lookups.repositories.insert(id.clone(), stored.map(|stored| stored.repository));
        }
        Ok(lookups.repositories[&id].clone().filter(|repository| repository.tenant == wanted.tenant))
    }

    async fn stored_secret(&self, tenant: &str, name: &str, labels: &Labels) -> Result<Found, StoreError> {
        let rule = self.shared.store.get_for_writer::<SecretRules>(SecretKey { tenant, name }).await?;
        if let Some(rule) = rule.filter(|rule| !rule.allows(labels)) {
            return Ok(Err(format!("the secret {name} is only for runs on {rule}, and not for pull requests")));
        }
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

    async fn id_token(
        &self,
        wanted: &SecretsWanted,
        labels: &Labels,
        repository: Option<&Repository>,
        lookups: &mut Lookups,
        claims: impl FnOnce(&Bearer<'_>) -> Claims,
    ) -> Result<Found, StoreError> {
        let store = &self.shared.store;
        let key = match &*self.shared.secrets {
            SecretSource::Stored(key) => key,
            SecretSource::None => return Ok(Err("the coordinator was started without --secrets-key".to_owned())),
            SecretSource::Given(_) => return Ok(Err("only a fleet or `longshore up` issues such tokens".to_owned())),
        };
        if lookups.keys.is_none() {
            lookups.keys = Some(KeyRing::open(store.get_for_writer::<SigningKeys>(()).await?.as_ref(), key));
        }
        let SecretsWanted { tenant, step, claim, accepted_at, .. } = wanted;
        let Some(signer) = lookups.keys.as_ref().and_then(|keys| keys.signer(*accepted_at)) else {
            return Ok(Err("the coordinator's --secrets-key has changed since the run began; repeat it".to_owned()));
        };
        Ok(signer.sign(&claims(&Bearer { tenant, repository, labels, step, claim, accepted_at: *accepted_at })))
    }

    async fn worker_login(&self, wanted: &SecretsWanted, labels: &Labels) -> Result<Found, StoreError> {
        let image = match ImagePush::destination(&wanted.spec.command.argv()) {
            Ok((image, _)) => image,
            Err(reason) => return Ok(Err(reason)),
        };
        let run = match TrustedRef::of(labels) {
            Some(TrustedRef::Branch(name)) => format!("branch {name}"),
            Some(TrustedRef::Tag(name)) => format!("tag {name}"),
            None => {
                let reason = "`login: worker` is only for a repository's branches and tags, and not for pull requests \
                              or runs that somebody has submitted";
                return Ok(Err(reason.to_owned()));
            }
        };
        let grants = self.shared.store.get_for_writer::<CurrentPolicy>(()).await?.unwrap_or_default().worker_logins;
        let mut rules = grants.into_iter().filter(|grant| grant.covers(&wanted.tenant, &image)).map(SecretRule::from);
        Ok(if rules.any(|rule| rule.allows(labels)) {
            Ok(SecretValue("granted-by-worker_logins".to_owned()))
        } else {
            Err(format!(
                "no entry of the policy's `worker_logins` lets {run} of tenant {} push to {image}",
                wanted.tenant
            ))
        })
    }
}

/// Returns the reason if a run gets no such secret, whatever the secret's own rules say.
fn why_untrusted(
    wanted: &SecretsWanted,
    labels: &Labels,
    repository: Option<&Repository>,
    secret: &SecretUse,
) -> Option<String> {
    let acts_for_repository = labels.contains_key(REPOSITORY) && !secret.is_stored();
    let hint = "skip the step with `when: not event.fork`";
    let reason = if labels.contains_key(DEPENDABOT) {
        format!("Dependabot's branches get none; {hint}")
    } else if wanted.tenant.starts_with(FORK_TENANTS) {
        format!("pull requests from forks get none; {hint}")
    } else if acts_for_repository && repository.is_none() {
        "its repository was removed, or now belongs to another tenant".to_owned()
    } else if acts_for_repository && !is_scoped(&wanted.spec) {
        // Whoever can poison a run's caches could otherwise act in the name of its repository.
        "its run shares its caches with other runs".to_owned()
    } else {
        return None;
    };
    Some(match secret.origin {
        SecretOrigin::Stored => format!("it needs the secret {}, and {reason}", secret.name),
        SecretOrigin::IdToken { .. } => format!("it needs the ID token {}, and {reason}", secret.name),
        SecretOrigin::WorkerLogin => format!("it needs a worker's login, and {reason}"),
    })
}
