//! Combines a repository's address and credentials with the client for its Git host.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use longshore_protocol::secret::SecretValue;
use longshore_wire::repositories::{Access, ForgeKind};

use super::budget::Budgets;
use super::client::Client;
use super::error::ForgeError;
use super::forge::Forge;
use super::hosts::{dialect_of, host_for};
use super::location::Expected;
use crate::git::{Address, Remote};

/// Access to one repository, both through git and through its host's API.
pub struct Connection {
    /// The repository's address at the time when the connection was created.
    address: Address,
    /// The password for a remote without an API.
    token: Option<SecretValue>,
    /// The Git host's API. `None` for a plain Git remote.
    pub forge: Option<Forge>,
}

impl Connection {
    /// Creates the connection without sending a request. The error is a message for the operator.
    pub(crate) fn new(
        address: Address,
        kind: ForgeKind,
        access: Access,
        expected: Expected,
        budgets: &Budgets,
    ) -> Result<Self, String> {
        let Some(host) = host_for(kind, access.clone())? else {
            let token = if let Access::Token(token) = access { Some(token) } else { None };
            return Ok(Self { address, token, forge: None });
        };
        let (root, name) = address.on_forge().ok_or("a Git host needs the address https://HOST/OWNER/NAME")?;
        let account = match access {
            Access::None => String::new(),
            Access::Token(token) => token.0,
            // Keep one budget per App and owner. An App has one installation for each owner, and each installation has
            // its own rate limits.
            Access::App { id, .. } => format!("{id} {}", name.split('/').next().unwrap_or_default()),
        };
        let client = Client::new(&root, dialect_of(kind), budgets.of(&root, &account))?;
        let forge = Forge::new(client, host, address.clone(), expected);
        Ok(Self { address, token: None, forge: Some(forge) })
    }

    /// The remote for git commands, with our credentials. The token is sent as the password, which all supported Git
    /// hosts accept with any user name.
    pub async fn remote(&self) -> Result<Remote, ForgeError> {
        let token = match &self.forge {
            Some(forge) => Some(forge.token().await?),
            None => self.token.clone(),
        };
        let basic = |token: SecretValue| format!("Basic {}", BASE64.encode(format!("x-access-token:{}", token.0)));
        Ok(Remote { authorization: token.map(basic).map(SecretValue), ..self.anonymous() })
    }

    /// The remote for git commands, without credentials.
    pub fn anonymous(&self) -> Remote {
        Remote { address: self.address(), authorization: None }
    }

    /// The repository's last known address, which changes if the repository is renamed.
    pub fn address(&self) -> Address {
        self.forge.as_ref().map_or_else(|| self.address.clone(), Forge::address)
    }
}
