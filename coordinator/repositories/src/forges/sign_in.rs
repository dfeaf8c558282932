//! Signs people in with their account at a Git host, by OAuth 2. A person's token is used once to read their
//! permissions, and is then discarded.

use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use longshore_documents::accounts::{Person, Right};
use longshore_documents::secrets::SecretsKey;
use longshore_protocol::http::percent_encoded;
use longshore_protocol::secret::{Sealed, SecretValue};
use longshore_storage::store::documents::{Kind, StringKeyed};
use longshore_wire::repositories::{ForgeKind, Repository, id_of};
use reqwest::Method;
use reqwest::header::ACCEPT;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::client::Client;
use super::error::ForgeError;
use super::hosts::dialect_of;
use super::location::{Expected, Location};
use crate::git::Address;

/// The limit of concurrent requests for a person's permissions in repositories.
const AT_ONCE: usize = 8;

/// The coordinator's OAuth application at one Git host.
#[derive(Serialize, Deserialize)]
pub struct SignInApp {
    /// The Git host's id, which is derived from `root`.
    pub id: String,
    /// The Git host's address.
    pub root: String,
    kind: ForgeKind,
    client_id: String,
    secret: Sealed,
}

/// The OAuth application of each Git host, by [`SignInApp::id`].
pub struct SignInApps;

impl StringKeyed for SignInApps {
    const KIND: Kind = Kind::SignInApp;
    type Value = SignInApp;
}

/// The response to a token request. GitHub responds with 200 even to an invalid code, and sets `error`.
#[derive(Deserialize)]
struct Granted {
    access_token: Option<SecretValue>,
    error: Option<String>,
}

#[derive(Deserialize)]
struct User {
    login: String,
}

impl SignInApp {
    pub(crate) fn new(
        root: String,
        kind: ForgeKind,
        client_id: String,
        secret: &SecretValue,
        key: &SecretsKey,
    ) -> Self {
        let id = id_of(&root);
        Self { secret: key.seal_own(&id, secret), id, root, kind, client_id }
    }

    /// The URL at which a browser gets an authorization code. The Git host then redirects to `callback` with `state`.
    pub fn authorize_url(&self, callback: &str, state: &str) -> String {
        let [id, callback, state] = [&self.client_id, callback, state].map(percent_encoded);
        let scopes = dialect_of(self.kind).sign_in_scopes;
        let scope = scopes.map_or_default(|scopes| format!("&scope={}", percent_encoded(scopes)));
        let query = format!("client_id={id}&redirect_uri={callback}&response_type=code&state={state}{scope}");
        format!("{}/login/oauth/authorize?{query}", self.root)
    }

    /// Exchanges an authorization code for the person's login and permissions. Only the `repositories` on this Git host
    /// are checked.
    pub async fn person(
        &self,
        code: &str,
        callback: &str,
        repositories: Vec<Repository>,
        key: &SecretsKey,
    ) -> Result<Person, ForgeError> {
        let client =
            &Client::new(&self.root, dialect_of(self.kind), Arc::default()).map_err(ForgeError::Unavailable)?;
        let token = &self.token(client, code, callback, key).await?;
        let User { login } = client.call(Method::GET, "/user", token, None).await?;
        let here = repositories.into_iter().filter_map(|repository| {
            let location =
                Location { address: Address::parse(&repository.url).ok()?, expected: Expected::of(&repository) };
            (location.address.on_forge()?.0 == self.root).then_some((repository.id, location))
        });
        let ask = async |(id, location): (String, Location)| (id, location.find(client, token).await);
        let answers: Vec<_> = stream::iter(here.collect::<Vec<_>>()).map(ask).buffer_unordered(AT_ONCE).collect().await;
        let mut person = Person { login, forge: self.id.clone(), rights: [].into() };
        for (id, answer) in answers {
            match answer {
                Ok(about) if about.permissions.push => drop(person.rights.insert(id, Right::Write)),
                Ok(about) if about.permissions.pull => drop(person.rights.insert(id, Right::Read)),
                Ok(_) | Err(ForgeError::NotFound | ForgeError::Denied(_) | ForgeError::Replaced) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(person)
    }

    async fn token(
        &self,
        client: &Client,
        code: &str,
        callback: &str,
        key: &SecretsKey,
    ) -> Result<SecretValue, ForgeError> {
        let other_key = || ForgeError::Denied("the client secret was stored under another --secrets-key".to_owned());
        let secret: SecretValue = key.open_own(&self.id, &self.secret).ok_or_else(other_key)?;
        let body = json!({
            "client_id": self.client_id,
            "client_secret": secret.0,
            "code": code,
            "redirect_uri": callback,
            "grant_type": "authorization_code",
        });
        let request = client.http.post(format!("{}/login/oauth/access_token", self.root));
        let Granted { access_token, error } =
            client.send(request.header(ACCEPT, "application/json").json(&body)).await?;
        access_token.ok_or_else(|| ForgeError::Rejected(error.unwrap_or_default()))
    }
}
