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
use super::types::{RemovedRepository, RepositoryRequest, RepositoryView, SignInRequest, SignInSet};
use crate::accounts::Action;
use crate::api::auth::Caller;
use crate::api::tokens::check_tenant;
use crate::api::{ApiError, ApiState};
use crate::driver::request::Request;
use crate::forges::{Connection, Delivery, SignInApp};
use crate::git::{self, Address, Refs};
use crate::random;
use crate::repositories::{
    Credentials, ForgeKind, Note, Overview, Repository, StoredRepository, Tip, Trigger, id_of, range,
};
use crate::store::documents::{Document, DocumentChanges, Kind};

/// Each has two tasks, and a mirror.
const REPOSITORIES_MAX: usize = 1_000;

/// Without a webhook it is how long a push waits. That takes 480 of GitHub's 5,000 requests an hour.
const POLL_MS: u64 = 15_000;
const POLL_BESIDE_WEBHOOK_MS: u64 = 5 * 60_000;
const POLL_MS_RANGE: std::ops::RangeInclusive<u64> = 1_000..=24 * 60 * 60_000;

/// For all questions to a remote that is being added.
const PROBE_MAX: Duration = Duration::from_mins(5);

/// 201. One that is there already gets the new token and settings, and goes on where it was: 200.
pub(crate) async fn add(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    request: Result<Json<RepositoryRequest>, JsonRejection>,
) -> Result<(StatusCode, Json<RepositoryView>), ApiError> {
    let (Json(request), key) = (request?, state.secrets_key()?);
    let address = Address::parse(&request.url).map_err(|why| ApiError::BadRequest(format!("the address: {why}")))?;
    let before: Option<StoredRepository> = state.store.read(Kind::Repository, &id_of(&address.name())).await?;
    let (is_new, was_plain) =
        (before.is_none(), before.as_ref().is_some_and(|it| it.repository.forge == ForgeKind::Git));
    if is_new && state.all_repositories().await?.len() >= REPOSITORIES_MAX {
        return Err(ApiError::TooLarge(format!("a fleet has at most {REPOSITORIES_MAX} repositories")));
    }
    let repository = state.describe(&caller, &request, &address, before.as_ref().map(|it| &it.repository)).await?;
    let connection =
        Connection::new(address, repository.forge, request.access.clone()).map_err(ApiError::BadRequest)?;
    let probed = timeout(PROBE_MAX, probe(&connection, request.public)).await;
    let (overview, refs) = probed.map_err(|_| cannot("be read")("it does not answer"))??;
    // The same as before, or deliveries that are on their way would be refused.
    let old = before.as_ref().and_then(|stored| stored.credentials(Some(key)).ok());
    let webhook_secret = old.map_or_else(|| SecretValue(random::hex::<32>()), |old| old.webhook_secret);
    if let Some(forge) = &connection.forge {
        if let Some(old) =
            before.and_then(|it| it.repository.webhook).filter(|it| Some(it) != repository.webhook.as_ref())
        {
            forge.remove_hook(&old).await.map_err(cannot("lose its old webhook"))?;
        }
        if let Some(url) = &repository.webhook {
            forge.add_hook(url, &webhook_secret).await.map_err(cannot("get a webhook"))?;
        }
    }
    let mut changes = DocumentChanges::new();
    if is_new {
        changes = state.leftovers(&repository).await?;
        overview.save(&repository.id, &mut changes);
    }
    // What it has when we first see it is no event.
    for (name, object) in refs.iter().filter(|(name, _)| is_new || (was_plain && Tip::pull_of(name).is_some())) {
        Tip::save(&repository.id, name, Some(object), &mut changes);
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
    let stored = state.repository(&caller, &id?.0).await?;
    let (repository, mut warnings) = (&stored.repository, Vec::new());
    let mut changes = state.leftovers(repository).await?;
    changes.extend([Kind::Repository, Kind::Overview].map(|kind| ((kind, repository.id.clone()), None)));
    let deed = (Action::RemoveRepository, None, repository.name.clone());
    state.audited(&caller, deed, |reply| Request::Documents { changes, reply }).await?;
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
    async fn describe(
        &self,
        caller: &Caller,
        request: &RepositoryRequest,
        address: &Address,
        before: Option<&Repository>,
    ) -> Result<Repository, ApiError> {
        let config = self.repositories.as_ref().ok_or(ApiError::ReadOnly)?;
        let tenant = request.tenant.as_ref().or(before.map(|it| &it.tenant)).unwrap_or(&caller.grant.tenant).clone();
        check_tenant(&tenant)?;
        if request.poll_ms.is_some_and(|ms| !POLL_MS_RANGE.contains(&ms)) {
            return Err(ApiError::BadRequest(
                "refs are compared at least once a day, and at most once a second".into(),
            ));
        }
        let forge = match request.forge.or(before.map(|it| it.forge).filter(|kind| *kind != ForgeKind::Git)) {
            Some(forge) => forge,
            None => Connection::detect(address, &request.access).await.map_err(cannot("be read"))?,
        };
        let (name, id) = (before.map_or_else(|| address.name(), |it| it.name.clone()), id_of(&address.name()));
        let has_webhook = config.public_url.is_some() && forge != ForgeKind::Git && !request.no_webhook;
        Ok(Repository {
            webhook: has_webhook.then(|| self.link(&format!("/v1/repositories/{id}/deliveries"))),
            poll_ms: request.poll_ms.unwrap_or(if has_webhook { POLL_BESIDE_WEBHOOK_MS } else { POLL_MS }),
            badge: before.map_or_else(|| format!("{id}{}", random::hex::<8>()), |it| it.badge.clone()),
            added_at_ms: before.map_or_else(wall_ms, |it| it.added_at_ms),
            url: address.url(),
            public: request.public,
            id,
            name,
            tenant,
            forge,
        })
    }

    /// What removes the documents of a repository that do not expire, and its notes. Its statuses are sent if it comes back.
    async fn leftovers(&self, repository: &Repository) -> Result<DocumentChanges, ApiError> {
        let (id, prefix, mut changes) = (&repository.id, repository.prefix(), DocumentChanges::new());
        let all = |kind| range(kind, &prefix, u32::MAX);
        for Tip { name, .. } in self.store.read_all(all(Kind::Tip)).await? {
            Tip::save(id, &name, None, &mut changes);
        }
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

/// Checks that a repository can be cloned and takes statuses. Returns its refs, with those of its pull requests.
async fn probe(connection: &Connection, is_public: bool) -> Result<(Overview, Refs), ApiError> {
    let remote = connection.remote().await.map_err(cannot("be read"))?;
    let Some(forge) = &connection.forge else {
        let default_branch = git::default_branch(&remote).await.map_err(cannot("be cloned"))?;
        let refs = git::advertised(&remote).await.map_err(cannot("be cloned"))?;
        return Ok((Overview { default_branch, ..Overview::default() }, refs));
    };
    let about = forge.about().await.map_err(cannot("be read"))?;
    if is_public && about.is_private() {
        return Err(cannot("be public here")("it is private at its forge"));
    }
    forge.check_reporting().await.map_err(cannot("take statuses"))?;
    let mut refs = git::advertised(&remote).await.map_err(cannot("be cloned"))?;
    let pulls = forge.open_pulls().await.map_err(cannot("show its pull requests"))?;
    refs.extend(pulls.into_iter().map(|pull| (Tip::of_pull(pull.number), pull.head.commit)));
    Ok((Overview { is_private: about.is_private(), default_branch: about.default_branch, ..Overview::default() }, refs))
}

fn cannot<E: Display>(what: &'static str) -> impl Fn(E) -> ApiError {
    move |error| ApiError::UnusableRepository(format!("the repository cannot {what}: {error}"))
}
