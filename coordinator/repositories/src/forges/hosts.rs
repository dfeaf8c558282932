//! The list of supported Git hosts. This is the only file that chooses between their implementations.
//!
//! # Adding a Git host
//!
//! 1. Add a variant to [`ForgeKind`] in `coordinator/wire/src/repositories/mod.rs`. The compiler then asks for the
//!    path of the host's pull request pages in `coordinator/web/src/repositories.rs`.
//! 2. Create a folder next to `gitea/` and `github/`; `gitea/mod.rs` is the shorter example. It needs two things:
//!    * a static [`Dialect`], with the API's address, headers, paging and rate limit;
//!    * a type that holds the credentials and implements [`Host`]. It supplies the token, says whether the author of
//!      a pull request is trusted, reports commit statuses and creates the webhook.
//! 3. Add the host to the three functions below: [`host_for`], [`dialect_of`] and [`detect_kind`].
//! 4. Test against the host in `tests/forge/`, where `gitea.py` and `github.py` provide the existing servers.
//!
//! The shared code assumes the routes and JSON that GitHub and Gitea have in common. If the new host differs in one
//! of these areas, move that part into [`Host`] or [`Dialect`]:
//!
//! | file | assumption |
//! |---|---|
//! | `location.rs` | a repository is at `/repos/OWNER/NAME` and `/repositories/ID` |
//! | `pulls.rs`, `pull_request.rs` | pull requests are at `/pulls`, in GitHub's format |
//! | `hooks.rs`, `statuses.rs` | webhooks are listed and deleted at `/hooks`, and commits are at `/git/commits` |
//! | `delivery.rs` | deliveries have GitHub's headers, event names and HMAC signature |
//! | `sign_in.rs` | OAuth 2 is at `/login/oauth` |
//!
//! Mirrors, checkouts and the crate `ci` work the same way for every host.

use std::sync::Arc;

use longshore_wire::repositories::{Access, ForgeKind};
use reqwest::Method;
use serde_json::Value;

use super::client::Client;
use super::dialect::Dialect;
use super::error::ForgeError;
use super::forge::Host;
use super::gitea::{self, Gitea};
use super::github::{self, GitHub};
use crate::git::Address;

/// Creates the implementation for a kind of host, or returns `None` for a plain Git remote. The error tells the
/// operator why the credentials do not fit.
pub(super) fn host_for(kind: ForgeKind, access: Access) -> Result<Option<Box<dyn Host>>, String> {
    match (kind, access) {
        (ForgeKind::Git, Access::None | Access::Token(_)) => Ok(None),
        (ForgeKind::Gitea, Access::Token(token)) => Ok(Some(Box::new(Gitea { token }))),
        (ForgeKind::Github, Access::Token(token)) => Ok(Some(Box::new(GitHub::Token(token)))),
        (ForgeKind::Github, Access::App { id, key }) => Ok(Some(Box::new(GitHub::app(id, &key)?))),
        (_, Access::None) => Err("a Git host needs a token".to_owned()),
        (_, Access::App { .. }) => Err("only GitHub has Apps".to_owned()),
    }
}

/// The dialect of a host's API. A plain Git remote has no API, so the value for it is never used.
pub(super) fn dialect_of(kind: ForgeKind) -> &'static Dialect {
    match kind {
        ForgeKind::Github => &github::DIALECT,
        ForgeKind::Gitea | ForgeKind::Git => &gitea::DIALECT,
    }
}

/// Detects which kind of host serves a repository, by probing the host's API if necessary.
pub(crate) async fn detect_kind(address: &Address, access: &Access) -> Result<ForgeKind, ForgeError> {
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
