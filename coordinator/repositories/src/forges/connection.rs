//! How the coordinator reaches a repository. This is the only place that chooses between the kinds of hosts.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use longshore_protocol::secret::SecretValue;
use longshore_wire::repositories::{Access, ForgeKind};
use reqwest::Method;
use serde_json::Value;

use super::budget::Budgets;
use super::client::{Client, ForgeError};
use super::forge::Forge;
use super::gitea::{self, Gitea};
use super::github::{self, GitHub};
use super::host::{Dialect, Host};
use super::identity::Expected;
use crate::git::{Address, Remote};

/// A repository, and how we reach it.
pub struct Connection {
    /// Where the repository was when the connection was made.
    address: Address,
    /// The password for a remote without an API.
    token: Option<SecretValue>,
    /// `None` for a remote without an API.
    pub forge: Option<Forge>,
}

impl Connection {
    /// Sends nothing yet. The error is for the operator.
    pub fn new(
        address: Address,
        kind: ForgeKind,
        access: Access,
        expected: Expected,
        budgets: &Budgets,
    ) -> Result<Self, String> {
        let host: Box<dyn Host> = match (kind, access.clone()) {
            (ForgeKind::Git, Access::None) => return Ok(Self { address, token: None, forge: None }),
            (ForgeKind::Git, Access::Token(token)) => return Ok(Self { address, token: Some(token), forge: None }),
            (_, Access::None) => return Err("a forge needs a token".to_owned()),
            (ForgeKind::Gitea, Access::Token(token)) => Box::new(Gitea { token }),
            (ForgeKind::Github, Access::Token(token)) => Box::new(GitHub::Token(token)),
            (ForgeKind::Github, Access::App { id, key }) => Box::new(GitHub::app(id, &key)?),
            (_, Access::App { .. }) => return Err("only GitHub has Apps".to_owned()),
        };
        let (root, name) = address.on_forge().ok_or("a forge needs the address https://HOST/OWNER/NAME")?;
        let account = match access {
            Access::None => String::new(),
            Access::Token(token) => token.0,
            // An App has one installation for each owner, and each installation its own limits.
            Access::App { id, .. } => format!("{id} {}", name.split('/').next().unwrap_or_default()),
        };
        let client = Client::new(&root, dialect_of(kind), budgets.of(&root, &account))?;
        let forge = Forge::new(client, host, address.clone(), expected);
        Ok(Self { address, token: None, forge: Some(forge) })
    }

    /// Finds out what serves a repository.
    pub(crate) async fn detect(address: &Address, access: &Access) -> Result<ForgeKind, ForgeError> {
        let (token, (root, _)) = match (access, address.on_forge()) {
            (Access::App { .. }, _) => return Ok(ForgeKind::Github),
            (Access::Token(token), Some(on_forge)) => (token, on_forge),
            (Access::None, _) | (_, None) => return Ok(ForgeKind::Git),
        };
        if github::cloud_host(&root).is_some() {
            return Ok(ForgeKind::Github);
        }
        for kind in [ForgeKind::Gitea, ForgeKind::Github] {
            let client = Client::new(&root, dialect_of(kind), Arc::default()).map_err(ForgeError::Unavailable)?;
            match client.call::<Value>(Method::GET, client.dialect.probe_path, token, None).await {
                Ok(_) => return Ok(kind),
                Err(ForgeError::NotFound | ForgeError::Rejected(_) | ForgeError::Unreadable(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(ForgeKind::Git)
    }

    /// The repository for git, with our credentials. All hosts take a token as the password of any user.
    pub async fn remote(&self) -> Result<Remote, ForgeError> {
        let token = match &self.forge {
            Some(forge) => Some(forge.token().await?),
            None => self.token.clone(),
        };
        let basic = |token: SecretValue| format!("Basic {}", BASE64.encode(format!("x-access-token:{}", token.0)));
        Ok(Remote { authorization: token.map(basic).map(SecretValue), ..self.anonymous() })
    }

    /// The repository for git, without credentials.
    pub fn anonymous(&self) -> Remote {
        Remote { address: self.address(), authorization: None }
    }

    /// Where the repository was last seen.
    pub fn address(&self) -> Address {
        self.forge.as_ref().map_or_else(|| self.address.clone(), Forge::address)
    }
}

/// Nobody asks for the dialect of a plain remote, which has no API.
pub(super) fn dialect_of(kind: ForgeKind) -> &'static Dialect {
    match kind {
        ForgeKind::Github => &github::DIALECT,
        ForgeKind::Gitea | ForgeKind::Git => &gitea::DIALECT,
    }
}
