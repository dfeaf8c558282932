//! GitHub, Gitea and Forgejo. Gitea's API follows GitHub's, so one [`Forge`] speaks to both, and says where they differ.
//!
//! * [`pulls`], [`statuses`] and [`hooks`] are what we ask of a repository; [`checks`] replace statuses for an [`app`];
//! * a [`delivery`] is what a forge tells us;
//! * [`sign_in`] lets people show who they are there;
//! * [`client`] sends requests, and says what their failures mean.

mod app;
mod checks;
mod client;
mod delivery;
mod hooks;
mod pulls;
mod sign_in;
mod statuses;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use longshore_protocol::secret::SecretValue;
use reqwest::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::app::App;
use self::client::Client;
pub(crate) use self::client::ForgeError;
pub(crate) use self::delivery::{DELIVERY_BYTES_MAX, Delivery, EVENT_HEADER, Hint, SIGNATURE_HEADER, is_signed};
pub(crate) use self::pulls::PullRequest;
pub(crate) use self::sign_in::SignInApp;
use crate::git::{Address, Remote};
use crate::repositories::{Access, ForgeKind};

/// A repository, and how we reach it.
pub(crate) struct Connection {
    address: Address,
    /// For a remote without an API.
    token: Option<SecretValue>,
    /// `None` for such a remote.
    pub(crate) forge: Option<Forge>,
}

/// The API of one repository.
pub(crate) struct Forge {
    client: Client,
    /// `/repos/OWNER/NAME`.
    path: String,
    login: Login,
}

enum Login {
    Token(SecretValue),
    App(Box<App>),
}

/// What a forge says about a repository.
#[derive(Deserialize)]
pub(crate) struct About {
    pub(crate) default_branch: String,
    private: bool,
    #[serde(default)]
    owner: Owner,
    /// Those of who asks.
    #[serde(default)]
    pub(crate) permissions: Permissions,
}

#[derive(Default, Deserialize)]
struct Owner {
    /// Gitea's: a repository that is not private is hidden with its owner.
    visibility: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Permissions {
    pub(crate) pull: bool,
    pub(crate) push: bool,
}

impl About {
    pub(crate) fn is_private(&self) -> bool {
        self.private || self.owner.visibility.as_ref().is_some_and(|it| it != "public")
    }
}

impl Connection {
    /// Sends nothing yet. The error is for the operator.
    pub(crate) fn new(address: Address, kind: ForgeKind, access: Access) -> Result<Self, String> {
        let login = match (kind, access) {
            (ForgeKind::Git, Access::None) => return Ok(Self { address, token: None, forge: None }),
            (ForgeKind::Git, Access::Token(token)) => return Ok(Self { address, token: Some(token), forge: None }),
            (_, Access::None) => return Err("a forge needs a token".to_owned()),
            (_, Access::Token(token)) => Login::Token(token),
            (ForgeKind::Github, Access::App { id, key }) => Login::App(Box::new(App::new(id, &key)?)),
            (_, Access::App { .. }) => return Err("only GitHub has Apps".to_owned()),
        };
        let (root, name) = address.on_forge().ok_or("a forge needs the address https://HOST/OWNER/NAME")?;
        let forge = Forge { client: Client::new(&root, kind)?, path: format!("/repos/{name}"), login };
        Ok(Self { address, token: None, forge: Some(forge) })
    }

    /// Finds out what serves a repository.
    pub(crate) async fn detect(address: &Address, access: &Access) -> Result<ForgeKind, ForgeError> {
        let (token, (root, _)) = match (access, address.on_forge()) {
            (Access::App { .. }, _) => return Ok(ForgeKind::Github),
            (Access::Token(token), Some(on_forge)) => (token, on_forge),
            (Access::None, _) | (_, None) => return Ok(ForgeKind::Git),
        };
        if root == client::GITHUB {
            return Ok(ForgeKind::Github);
        }
        for (kind, path) in [(ForgeKind::Gitea, "/version"), (ForgeKind::Github, "/meta")] {
            let client = Client::new(&root, kind).map_err(ForgeError::Unavailable)?;
            match client.call::<Value>(Method::GET, path, token, None).await {
                Ok(_) => return Ok(kind),
                Err(ForgeError::NotFound | ForgeError::Rejected(_) | ForgeError::Unreadable(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(ForgeKind::Git)
    }

    /// For git. Both forges take a token as the password of any user.
    pub(crate) async fn remote(&self) -> Result<Remote, ForgeError> {
        let token = match &self.forge {
            Some(forge) => Some(forge.token().await?),
            None => self.token.clone(),
        };
        let basic = |token: SecretValue| format!("Basic {}", BASE64.encode(format!("x-access-token:{}", token.0)));
        Ok(Remote { authorization: token.map(basic).map(SecretValue), ..self.anonymous() })
    }

    /// What anybody can read.
    pub(crate) fn anonymous(&self) -> Remote {
        Remote { address: self.address.clone(), authorization: None }
    }
}

impl Forge {
    pub(crate) async fn about(&self) -> Result<About, ForgeError> {
        self.get("").await
    }

    async fn token(&self) -> Result<SecretValue, ForgeError> {
        match &self.login {
            Login::Token(token) => Ok(token.clone()),
            Login::App(app) => app.token(&self.client, &self.path).await,
        }
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ForgeError> {
        self.call(Method::GET, path, None).await
    }

    /// `path` is below the repository's.
    async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<T, ForgeError> {
        let answer = self.client.call(method, &format!("{}{path}", self.path), &self.token().await?, body).await;
        if let (Err(ForgeError::Denied(_)), Login::App(app)) = (&answer, &self.login) {
            app.forget_token();
        }
        answer
    }

    fn is_gitea(&self) -> bool {
        self.client.kind == ForgeKind::Gitea
    }

    /// All pages of a list. `path` ends with `?` or `&`.
    async fn list<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>, ForgeError> {
        /// Of 100 each; on Gitea, whose operator decides, usually of 50.
        const PAGES_MAX: u32 = 100;
        let (size, mut all) = (if self.is_gitea() { "limit" } else { "per_page" }, Vec::new());
        let mut longest = if self.is_gitea() { 1 } else { 100 };
        for page in 1..=PAGES_MAX {
            let entries: Vec<T> = self.get(&format!("{path}{size}=100&page={page}")).await?;
            let count = entries.len();
            all.extend(entries);
            if count < longest {
                break;
            }
            longest = count;
        }
        Ok(all)
    }
}

/// At most so many characters, and a sign if there were more.
fn cut(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max - 1) {
        Some((end, _)) if text.chars().count() > chars_max => format!("{}…", &text[..end]),
        _ => text.to_owned(),
    }
}
