//! Connects and removes repositories, and sets up sign-in with their Git hosts. Only an admin may do this, because it
//! decides to which addresses the coordinator sends requests.

use std::fmt::Display;
use std::time::Duration;

use longshore_documents::random;
use longshore_documents::repositories::{
    BranchVerdicts, CacheEntries, Credentials, DueTriggers, EventOrders, HookState, HookStates, Notes, Overviews,
    POLL_BESIDE_WEBHOOK_MS, POLL_MS, RemovedRepositories, StoredRepositories, StoredRepository, Tip, Tips,
    WaitingTriggers, WarmGenerations, note_changes, save_trigger,
};
use longshore_protocol::process::wall_ms;
use longshore_protocol::secret::SecretValue;
use longshore_service::ServiceError;
use longshore_service::caller::Caller;
use longshore_service::tokens::check_tenant;
use longshore_storage::store::documents::{Collection as _, DocumentChanges};
use longshore_wire::audit::Action;
use longshore_wire::repositories::note::{Note, Topic};
use longshore_wire::repositories::requests::{
    RemovedRepository, RepositoryRequest, RepositoryView, SignInRequest, SignInSet,
};
use longshore_wire::repositories::{ForgeKind, Overview, Repository, id_of};
use tokio::time::timeout;

use crate::Repositories;
use crate::forges::{Connection, Delivery, Expected, Forge, ForgeDeliveries, SignInApp, SignInApps, detect_kind};
use crate::git::{self, Address, Refs};
use crate::identity::Record;

/// The maximum number of connected repositories. Each needs two background tasks and a Git mirror on disk.
const REPOSITORIES_MAX: usize = 1_000;

/// The allowed polling intervals: from a second to a day.
const POLL_MS_RANGE: std::ops::RangeInclusive<u64> = 1_000..=24 * 60 * 60_000;

/// The total timeout for checking a remote that is being added.
const PROBE_MAX: Duration = Duration::from_mins(5);

impl Repositories {
    /// Connects a repository, and returns whether it is new. An existing one gets the new token and settings.
    pub async fn connect(
        &self,
        caller: &Caller,
        request: RepositoryRequest,
    ) -> Result<(bool, RepositoryView), ServiceError> {
        let key = self.service.secrets_key()?;
        let address = check(&request)?;
        let typed = address.name();
        let namesake = self.service.all_repositories().await?.into_iter().find(|it| it.is_called(&typed));
        let kind = match request.forge.or(namesake.as_ref().map(|it| it.forge).filter(|kind| *kind != ForgeKind::Git)) {
            Some(kind) => kind,
            None => detect_kind(&address, &request.access).await.map_err(cannot("be read"))?,
        };
        let connection = Connection::new(address, kind, request.access.clone(), Expected::Any, &self.forge_budgets)
            .map_err(ServiceError::BadRequest)?;
        let probed = timeout(PROBE_MAX, probe(&connection, request.public)).await;
        let (overview, refs) = probed.map_err(|_| cannot("be read")("it does not answer"))??;
        if request.runners.is_some() {
            self.check_runners(&connection, kind).await?;
        }
        let identity = connection.forge.as_ref().and_then(Forge::identity);
        if let Some(namesake) = namesake.filter(|it| it.identity != identity) {
            self.relocate(&namesake.id).await?;
        }

        let _alone = self.repository_edits.lock().await;
        let record = self.record_for(&typed, &connection.address().name(), identity, request.reuse_name).await?;
        let before = self.service.store.get::<StoredRepositories>(&id_of(record.label())).await?;
        let is_new = before.is_none();
        let was_plain = before.as_ref().is_some_and(|it| it.repository.forge == ForgeKind::Git);
        if is_new && self.service.all_repositories().await?.len() >= REPOSITORIES_MAX {
            return Err(ServiceError::TooLarge(format!("a fleet can have at most {REPOSITORIES_MAX} repositories")));
        }
        let connected = before.as_ref().map(|it| &it.repository);
        let repository = self.describe(caller, &request, &connection, kind, &record, connected)?;
        // Keep the existing webhook secret, or deliveries in flight would be rejected.
        let old = before.as_ref().and_then(|stored| stored.credentials(Some(key)).ok());
        let webhook_secret = old.map_or_else(|| SecretValue(random::hex::<32>()), |old| old.webhook_secret);
        let mut changes = DocumentChanges::new();
        if is_new {
            changes = self.leftovers(&repository).await?;
            changes.extend(RemovedRepositories::delete(&repository.id));
            changes.extend(Overviews::put(&repository.id, &overview, None));
        }
        if let Some(forge) = &connection.forge {
            changes.extend(self.register_hooks(forge, &repository, connected, &webhook_secret).await?);
        }
        // Store the current positions of existing refs, so that they start no runs.
        for (name, object) in refs.iter().filter(|(name, _)| is_new || (was_plain && Tip::pull_of(name).is_some())) {
            Tip::new(name, object).save(&repository.id, &mut changes);
        }
        let stored =
            StoredRepository::new(repository.clone(), &Credentials { access: request.access, webhook_secret }, key);
        changes.extend(StoredRepositories::put(&repository.id, &stored, None));
        self.service.save_audited(caller, Action::AddRepository, repository.name.clone(), changes).await?;
        Ok((is_new, self.view_of(caller, repository).await?))
    }

    /// Removes a repository, even if its Git host is gone. Its runs stay.
    pub async fn disconnect(&self, caller: &Caller, id: &str) -> Result<RemovedRepository, ServiceError> {
        let alone = self.repository_edits.lock().await;
        let stored = self.service.repository(caller, id).await?;
        let repository = &stored.repository;
        let mut warnings = Vec::new();
        let mut changes = self.leftovers(repository).await?;
        changes.extend(StoredRepositories::delete(&repository.id));
        changes.extend(Overviews::delete(&repository.id));
        changes.extend(HookStates::delete(&repository.id));
        changes.extend(RemovedRepositories::put(&repository.id, repository, None));
        self.service.save_audited(caller, Action::RemoveRepository, repository.name.clone(), changes).await?;
        drop(alone);
        if let Some(url) = &repository.webhook {
            let removed = match self.connection(&stored).map(|connection| connection.forge) {
                Ok(Some(forge)) => forge.remove_hook(url).await.map_err(|error| error.to_string()),
                other => other.map(drop),
            };
            warnings.extend(
                removed.err().map(|reason| format!("its webhook could not be removed from the Git host: {reason}")),
            );
        }
        Ok(RemovedRepository { warnings })
    }

    /// Sets the OAuth application with which people sign in, for all repositories on the same Git host as `id`.
    pub async fn set_sign_in(
        &self,
        caller: &Caller,
        id: &str,
        request: SignInRequest,
    ) -> Result<SignInSet, ServiceError> {
        let Repository { url, forge: kind, .. } = self.service.repository(caller, id).await?.repository;
        let SignInRequest { client_id, client_secret } = request;
        if self.service.tokens.is_empty() {
            return Err(ServiceError::NoTokens);
        }
        let on_forge =
            Address::parse(&url).ok().and_then(|address| address.on_forge()).filter(|_| kind != ForgeKind::Git);
        let (forge, _) = on_forge
            .ok_or_else(|| ServiceError::BadRequest("a plain Git remote does not support sign-in".to_owned()))?;
        let app = SignInApp::new(forge.clone(), kind, client_id, &client_secret, self.service.secrets_key()?);
        let changes = SignInApps::put(&app.id, &app, None);
        self.service.save_audited(caller, Action::SetSignIn, forge.clone(), changes).await?;
        Ok(SignInSet { forge, redirect_uri: self.service.link("/signed-in") })
    }

    /// Checks that the policy describes runners, and that the credentials may see jobs and manage runners.
    async fn check_runners(&self, connection: &Connection, kind: ForgeKind) -> Result<(), ServiceError> {
        let refused = cannot("have runners");
        let forge = connection.forge.as_ref().ok_or_else(|| refused("that needs GitHub or Gitea, and a token"))?;
        let policy = self.service.policy().await?.runners;
        let policy = policy.ok_or_else(|| refused("the policy has no `runners`; see docs/guides/actions.md"))?;
        if kind == ForgeKind::Gitea && policy.gitea.is_none() {
            return Err(refused("the policy's `runners` has no `gitea`, the address of Gitea's runner program"));
        }
        forge.runners_named("longshore").await.map_err(cannot("list its runners, which needs an admin's token"))?;
        let listed = if kind == ForgeKind::Github {
            forge.recent_runs().await.map(drop)
        } else {
            forge.open_jobs().await.map(drop)
        };
        listed.map_err(cannot("list its jobs, which needs GitHub or Gitea 1.25"))
    }

    /// Builds the repository's record from the request. `before` is its current record, if it is already connected.
    fn describe(
        &self,
        caller: &Caller,
        request: &RepositoryRequest,
        connection: &Connection,
        forge: ForgeKind,
        record: &Record,
        before: Option<&Repository>,
    ) -> Result<Repository, ServiceError> {
        let config = self.config.as_ref().ok_or(ServiceError::ReadOnly)?;
        let tenant = request.tenant.as_ref().or(before.map(|it| &it.tenant)).unwrap_or(&caller.grant.tenant).clone();
        check_tenant(&tenant)?;
        let id = id_of(record.label());
        let address = connection.address();
        let (name, former_names) = match record {
            Record::Own(own) => (own.name.clone(), own.former_names.clone()),
            Record::New { .. } => (address.name(), Vec::new()),
        };
        let has_webhook = config.public_url.is_some() && forge != ForgeKind::Git && !request.no_webhook;
        let mut repository = Repository {
            webhook: has_webhook.then(|| self.service.link(&format!("/v1/repositories/{id}/deliveries"))),
            poll_ms: request.poll_ms.unwrap_or(if has_webhook { POLL_BESIDE_WEBHOOK_MS } else { POLL_MS }),
            badge: before.map_or_else(|| format!("{id}{}", random::hex::<8>()), |it| it.badge.clone()),
            added_at_ms: before.map_or_else(wall_ms, |it| it.added_at_ms),
            url: address.url(),
            public: request.public,
            runners: request.runners,
            label: Some(record.label().to_owned()).filter(|label| *label != name),
            identity: connection.forge.as_ref().and_then(Forge::identity),
            id,
            name,
            former_names,
            tenant,
            forge,
        };
        repository.move_to(address.name(), address.url());
        Ok(repository)
    }

    /// Registers the repository's webhooks at the Git host. If the repository was already connected, removes the
    /// webhook in its previous record, `before`. Returns the changes to save.
    async fn register_hooks(
        &self,
        forge: &Forge,
        repository: &Repository,
        before: Option<&Repository>,
        secret: &SecretValue,
    ) -> Result<DocumentChanges, ServiceError> {
        if let Some(old) = before.filter(|it| it.webhook != repository.webhook).and_then(|it| it.webhook.as_ref()) {
            forge.remove_hook(old).await.map_err(cannot("have its old webhook removed"))?;
        }
        let mut warning = None;
        if let Some(url) = &repository.webhook {
            let public_url = self.service.link("");
            let app_url = self.service.link(&format!("/v1/forges/{}/deliveries", repository.forge_id()));
            let app_secret = self.service.secrets_key()?.app_webhook_secret(&repository.forge_id());
            if !forge.route_reruns(&public_url, &app_url, &app_secret).await.map_err(cannot("get a webhook"))? {
                warning = Some(format!(
                    "the Re-run button of checks does nothing; activate the webhook in the settings of the App, \
                     with the address {public_url}, and add the repository again"
                ));
            }
            forge.add_hook(url, secret, repository.runners.is_some()).await.map_err(cannot("get a webhook"))?;
        }
        let mut changes = HookStates::put(&repository.id, &HookState::Untested, None);
        changes.extend(note_changes(Topic::Delivery, &repository.id, warning.as_deref()));
        Ok(changes)
    }

    /// Returns the changes that clean up after a removed repository. They delete its warnings for the operator, its
    /// cache entries, and the stored documents that would never expire. Unsent commit statuses are kept, and are sent
    /// if the repository is connected again.
    async fn leftovers(&self, repository: &Repository) -> Result<DocumentChanges, ServiceError> {
        let id = &repository.id;
        let prefix = repository.prefix();
        let mut changes = DocumentChanges::new();
        for Tip { name, .. } in self.service.store.list::<Tips>(&prefix).await? {
            Tip::remove(id, &name, &mut changes);
        }
        changes.extend(EventOrders::delete(id));
        changes.extend(BranchVerdicts::delete(id));
        changes.extend(WarmGenerations::delete(id));
        for entry in self.service.store.list::<CacheEntries>(&prefix).await? {
            changes.extend(CacheEntries::delete(&entry.id));
        }
        let queued = self.service.store.list::<DueTriggers>(&prefix).await?;
        let waiting = self.service.store.list::<WaitingTriggers>(&prefix).await?;
        for trigger in queued.into_iter().chain(waiting) {
            save_trigger(&trigger.dismissed("its repository was removed"), id, &mut changes);
        }
        for Delivery { id, .. } in self.service.store.list::<ForgeDeliveries>(&prefix).await? {
            changes.extend(ForgeDeliveries::delete(&id));
        }
        for Note { topic, .. } in self.service.store.list::<Notes>(&prefix).await? {
            changes.extend(note_changes(topic, id, None));
        }
        Ok(changes)
    }
}

/// Validates the request without contacting the remote, and returns the parsed address.
fn check(request: &RepositoryRequest) -> Result<Address, ServiceError> {
    if let Some(tenant) = &request.tenant {
        check_tenant(tenant)?;
    }
    if request.poll_ms.is_some_and(|ms| !POLL_MS_RANGE.contains(&ms)) {
        return Err(ServiceError::BadRequest("the polling interval must be between one second and one day".into()));
    }
    Address::parse(&request.url).map_err(|why| ServiceError::BadRequest(format!("the address: {why}")))
}

/// Checks that we can clone a repository and set its commit statuses. Returns its overview and its refs, including the
/// refs of pull requests.
async fn probe(connection: &Connection, is_public: bool) -> Result<(Overview, Refs), ServiceError> {
    let Some(forge) = &connection.forge else {
        let remote = connection.remote().await.map_err(cannot("be read"))?;
        let default_branch = git::default_branch(&remote).await.map_err(cannot("be cloned"))?;
        let refs = git::advertised(&remote).await.map_err(cannot("be cloned"))?;
        return Ok((Overview { default_branch, ..Overview::default() }, refs));
    };
    let about = forge.about().await.map_err(cannot("be read"))?;
    if is_public && about.is_private() {
        return Err(cannot("be public here")("it is private on its Git host"));
    }
    forge.check_reporting().await.map_err(cannot("take statuses"))?;
    let remote = connection.remote().await.map_err(cannot("be read"))?;
    let mut refs = git::advertised(&remote).await.map_err(cannot("be cloned"))?;
    let pulls = forge.open_pulls().await.map_err(cannot("show its pull requests"))?;
    refs.extend(pulls.into_iter().map(|pull| (Tip::of_pull(pull.number), pull.head.commit)));
    Ok((Overview { is_private: about.is_private(), default_branch: about.default_branch, ..Overview::default() }, refs))
}

fn cannot<E: Display>(what: &'static str) -> impl Fn(E) -> ServiceError {
    move |error| ServiceError::UnusableRepository(format!("the repository cannot {what}: {error}"))
}
