//! Connects a repository, removes it, and sets up the sign-in with its forge. Only an admin says where requests go.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_protocol::process::wall_ms;
use longshore_protocol::secret::SecretValue;
use tokio::time::timeout;

use super::Id;
use super::identity::Record;
use super::types::{RemovedRepository, RepositoryRequest, RepositoryView, SignInRequest, SignInSet};
use crate::accounts::Action;
use crate::api::auth::Caller;
use crate::api::tokens::check_tenant;
use crate::api::{ApiError, ApiState};
use crate::driver::request::Request;
use crate::forges::{Connection, Delivery, Expected, Forge, SignInApp};
use crate::git::{self, Address, Refs};
use crate::random;
use crate::repositories::{
    Credentials, ForgeKind, HookState, Note, Overview, POLL_BESIDE_WEBHOOK_MS, POLL_MS, Repository, StoredRepository,
    Tip, Topic, Trigger, id_of, range,
};
use crate::store::documents::{Document, DocumentChanges, Kind};

/// Each has two tasks, and a mirror.
const REPOSITORIES_MAX: usize = 1_000;

/// From a second to a day.
const POLL_MS_RANGE: std::ops::RangeInclusive<u64> = 1_000..=24 * 60 * 60_000;

/// For all questions to a remote that is being added.
const PROBE_MAX: Duration = Duration::from_mins(5);

/// 201. One that is there already gets the new token and settings, and goes on where it was: 200.
pub(crate) async fn add(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    request: Result<Json<RepositoryRequest>, JsonRejection>,
) -> Result<(StatusCode, Json<RepositoryView>), ApiError> {
    let Json(request) = request?;
    let key = state.secrets_key()?;
    let address = check(&request)?;
    let typed = address.name();
    let namesake = state.all_repositories().await?.into_iter().find(|it| it.is_called(&typed));
    let kind = match request.forge.or(namesake.as_ref().map(|it| it.forge).filter(|kind| *kind != ForgeKind::Git)) {
        Some(kind) => kind,
        None => Connection::detect(&address, &request.access).await.map_err(cannot("be read"))?,
    };
    let connection = Connection::new(address, kind, request.access.clone(), Expected::Any, &state.forge_budgets)
        .map_err(ApiError::BadRequest)?;
    let probed = timeout(PROBE_MAX, probe(&connection, request.public)).await;
    let (overview, refs) = probed.map_err(|_| cannot("be read")("it does not answer"))??;
    let identity = connection.forge.as_ref().and_then(Forge::identity);
    if let Some(namesake) = namesake.filter(|it| it.identity != identity) {
        state.relocate(&namesake.id).await?;
    }

    let _alone = state.repository_edits.lock().await;
    let record = state.record_for(&typed, &connection.address().name(), identity, request.reuse_name).await?;
    let before: Option<StoredRepository> = state.store.read(Kind::Repository, &id_of(record.label())).await?;
    let is_new = before.is_none();
    let was_plain = before.as_ref().is_some_and(|it| it.repository.forge == ForgeKind::Git);
    if is_new && state.all_repositories().await?.len() >= REPOSITORIES_MAX {
        return Err(ApiError::TooLarge(format!("a fleet has at most {REPOSITORIES_MAX} repositories")));
    }
    let connected = before.as_ref().map(|it| &it.repository);
    let repository = state.describe(&caller, &request, &connection, kind, &record, connected)?;
    // The same as before, or deliveries that are on their way would be refused.
    let old = before.as_ref().and_then(|stored| stored.credentials(Some(key)).ok());
    let webhook_secret = old.map_or_else(|| SecretValue(random::hex::<32>()), |old| old.webhook_secret);
    let mut changes = DocumentChanges::new();
    if is_new {
        changes = state.leftovers(&repository).await?;
        changes.insert((Kind::RemovedRepository, repository.id.clone()), None);
        overview.save(&repository.id, &mut changes);
    }
    if let Some(forge) = &connection.forge {
        changes.extend(state.register_hooks(forge, &repository, connected, &webhook_secret).await?);
    }
    // What it has when we first see it is no event.
    for (name, object) in refs.iter().filter(|(name, _)| is_new || (was_plain && Tip::pull_of(name).is_some())) {
        Tip::new(name, object).save(&repository.id, &mut changes);
    }
    let stored =
        StoredRepository::new(repository.clone(), &Credentials { access: request.access, webhook_secret }, key);
    changes.insert((Kind::Repository, repository.id.clone()), Some(Document::of(&stored, None)));
    let deed = (Action::AddRepository, None, repository.name.clone());
    state.audited(&caller, deed, |reply| Request::Documents { changes, reply }).await?;
    Ok((if is_new { StatusCode::CREATED } else { StatusCode::OK }, Json(state.view_of(&caller, repository).await?)))
}

/// Its runs stay. It is removed also if its forge is gone.
pub(crate) async fn remove(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    id: Id,
) -> Result<Json<RemovedRepository>, ApiError> {
    let alone = state.repository_edits.lock().await;
    let stored = state.repository(&caller, &id?.0).await?;
    let (repository, mut warnings) = (&stored.repository, Vec::new());
    let mut changes = state.leftovers(repository).await?;
    changes
        .extend([Kind::Repository, Kind::Overview, Kind::HookState].map(|kind| ((kind, repository.id.clone()), None)));
    changes.insert((Kind::RemovedRepository, repository.id.clone()), Some(Document::of(repository, None)));
    let deed = (Action::RemoveRepository, None, repository.name.clone());
    state.audited(&caller, deed, |reply| Request::Documents { changes, reply }).await?;
    drop(alone);
    if let Some(url) = &repository.webhook {
        let removed = match state.connection(&stored).map(|connection| connection.forge) {
            Ok(Some(forge)) => forge.remove_hook(url).await.map_err(|error| error.to_string()),
            other => other.map(drop),
        };
        warnings.extend(removed.err().map(|reason| format!("its webhook stays at the forge: {reason}")));
    }
    Ok(Json(RemovedRepository { warnings }))
}

/// It holds for all repositories of that forge.
pub(crate) async fn set_sign_in(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    id: Id,
    request: Result<Json<SignInRequest>, JsonRejection>,
) -> Result<Json<SignInSet>, ApiError> {
    let Repository { url, forge: kind, .. } = state.repository(&caller, &id?.0).await?.repository;
    let Json(SignInRequest { client_id, client_secret }) = request?;
    if state.tokens.is_empty() {
        return Err(ApiError::NoTokens);
    }
    let on_forge = Address::parse(&url).ok().and_then(|address| address.on_forge()).filter(|_| kind != ForgeKind::Git);
    let (forge, _) = on_forge.ok_or_else(|| ApiError::BadRequest("a plain remote of git has no sign-in".to_owned()))?;
    let app = SignInApp::new(forge.clone(), kind, (client_id, client_secret), state.secrets_key()?);
    let changes = [((Kind::SignInApp, app.id.clone()), Some(Document::of(&app, None)))].into();
    state
        .audited(&caller, (Action::SetSignIn, None, forge.clone()), |reply| Request::Documents { changes, reply })
        .await?;
    Ok(Json(SignInSet { forge, redirect_uri: state.link("/signed-in") }))
}

impl ApiState {
    /// `before` is the repository as it is connected now.
    fn describe(
        &self,
        caller: &Caller,
        request: &RepositoryRequest,
        connection: &Connection,
        forge: ForgeKind,
        record: &Record,
        before: Option<&Repository>,
    ) -> Result<Repository, ApiError> {
        let config = self.repositories.as_ref().ok_or(ApiError::ReadOnly)?;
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
            webhook: has_webhook.then(|| self.link(&format!("/v1/repositories/{id}/deliveries"))),
            poll_ms: request.poll_ms.unwrap_or(if has_webhook { POLL_BESIDE_WEBHOOK_MS } else { POLL_MS }),
            badge: before.map_or_else(|| format!("{id}{}", random::hex::<8>()), |it| it.badge.clone()),
            added_at_ms: before.map_or_else(wall_ms, |it| it.added_at_ms),
            url: address.url(),
            public: request.public,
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

    /// Gives the forge the webhooks that `repository` needs, in place of that of `before`. Returns what to save.
    async fn register_hooks(
        &self,
        forge: &Forge,
        repository: &Repository,
        before: Option<&Repository>,
        secret: &SecretValue,
    ) -> Result<DocumentChanges, ApiError> {
        if let Some(old) = before.filter(|it| it.webhook != repository.webhook).and_then(|it| it.webhook.as_ref()) {
            forge.remove_hook(old).await.map_err(cannot("lose its old webhook"))?;
        }
        let mut warning = None;
        if let Some(url) = &repository.webhook {
            let public_url = self.link("");
            let app_url = self.link(&format!("/v1/forges/{}/deliveries", repository.forge_id()));
            let app_secret = self.secrets_key()?.app_webhook_secret(&repository.forge_id());
            if !forge.route_reruns(&public_url, &app_url, &app_secret).await.map_err(cannot("get a webhook"))? {
                warning = Some(format!(
                    "the Re-run button of checks does nothing; activate the webhook in the settings of the App, \
                     with the address {public_url}, and add the repository again"
                ));
            }
            forge.add_hook(url, secret).await.map_err(cannot("get a webhook"))?;
        }
        let mut changes = HookState::Untested.document(&repository.id);
        changes.extend(Topic::Delivery.note(&repository.id, warning.as_deref()));
        Ok(changes)
    }

    /// What removes the documents of a repository that do not expire, and its notes. Its statuses are sent if it comes back.
    async fn leftovers(&self, repository: &Repository) -> Result<DocumentChanges, ApiError> {
        let (id, prefix, mut changes) = (&repository.id, repository.prefix(), DocumentChanges::new());
        let all = |kind| range(kind, &prefix, u32::MAX);
        for Tip { name, .. } in self.store.read_all(all(Kind::Tip)).await? {
            Tip::remove(id, &name, &mut changes);
        }
        changes.insert((Kind::EventOrder, id.clone()), None);
        for kind in [Kind::DueTrigger, Kind::WaitingTrigger] {
            for trigger in self.store.read_all::<Trigger>(all(kind)).await? {
                trigger.dismissed("its repository was removed").save(id, &mut changes);
            }
        }
        for Delivery { id, .. } in self.store.read_all(all(Kind::ForgeDelivery)).await? {
            changes.insert((Kind::ForgeDelivery, id), None);
        }
        for Note { topic, .. } in self.store.read_all(all(Kind::Note)).await? {
            changes.extend(topic.note(id, None));
        }
        Ok(changes)
    }
}

/// Checks what needs no request to the remote, and returns the address.
fn check(request: &RepositoryRequest) -> Result<Address, ApiError> {
    if let Some(tenant) = &request.tenant {
        check_tenant(tenant)?;
    }
    if request.poll_ms.is_some_and(|ms| !POLL_MS_RANGE.contains(&ms)) {
        return Err(ApiError::BadRequest("refs are compared at least once a day, and at most once a second".into()));
    }
    Address::parse(&request.url).map_err(|why| ApiError::BadRequest(format!("the address: {why}")))
}

/// Checks that a repository can be cloned and takes statuses. Returns its refs, with those of its pull requests.
async fn probe(connection: &Connection, is_public: bool) -> Result<(Overview, Refs), ApiError> {
    let Some(forge) = &connection.forge else {
        let remote = connection.remote().await.map_err(cannot("be read"))?;
        let default_branch = git::default_branch(&remote).await.map_err(cannot("be cloned"))?;
        let refs = git::advertised(&remote).await.map_err(cannot("be cloned"))?;
        return Ok((Overview { default_branch, ..Overview::default() }, refs));
    };
    let about = forge.about().await.map_err(cannot("be read"))?;
    if is_public && about.is_private() {
        return Err(cannot("be public here")("it is private at its forge"));
    }
    forge.check_reporting().await.map_err(cannot("take statuses"))?;
    let remote = connection.remote().await.map_err(cannot("be read"))?;
    let mut refs = git::advertised(&remote).await.map_err(cannot("be cloned"))?;
    let pulls = forge.open_pulls().await.map_err(cannot("show its pull requests"))?;
    refs.extend(pulls.into_iter().map(|pull| (Tip::of_pull(pull.number), pull.head.commit)));
    Ok((Overview { is_private: about.is_private(), default_branch: about.default_branch, ..Overview::default() }, refs))
}

fn cannot<E: Display>(what: &'static str) -> impl Fn(E) -> ApiError {
    move |error| ApiError::UnusableRepository(format!("the repository cannot {what}: {error}"))
}
