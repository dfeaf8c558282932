//! The tokens that a coordinator is started with.

use std::fmt;

use longshore_protocol::DEFAULT_TENANT;
use longshore_wire::tokens::{Grant, Scope};

use super::holder::Holder;

/// The default scopes of a tenant's token. They allow what every token could do before scopes were introduced.
const USUAL: [Scope; 4] = [Scope::Read, Scope::Submit, Scope::Cancel, Scope::Worker];

/// Bearer tokens, each of which belongs to a tenant. If there are none, anybody who reaches the API may do anything.
#[derive(Clone, Default)]
pub struct Tokens(Vec<(blake3::Hash, Grant)>);

impl Tokens {
    /// Takes pairs of token and tenant. Each token gets the scopes `read`, `submit`, `cancel` and `worker`.
    pub fn new(tokens: impl IntoIterator<Item = (String, String)>) -> Self {
        tokens.into_iter().fold(Self::default(), |all, (token, tenant)| all.with(&token, Grant::new(tenant, USUAL)))
    }

    /// Adds a token. An empty token, for example from an empty environment variable, is ignored.
    #[must_use]
    pub fn with(mut self, token: &str, grant: Grant) -> Self {
        if !token.trim().is_empty() {
            self.0.push((blake3::hash(token.as_bytes()), grant));
        }
        self
    }

    /// Adds the admin token from `--token`, which has every scope. If the same token was already added for a tenant, it
    /// still belongs to that tenant.
    #[must_use]
    pub fn with_admin(self, token: &str) -> Self {
        let tenant = self.grant(token).map_or(DEFAULT_TENANT, |grant| &grant.tenant).to_owned();
        self.with(token, Grant::new(tenant, [Scope::Admin]))
    }

    /// Removes the `worker` scope from tenants' tokens, because a worker can download the blobs of all tenants.
    #[must_use]
    pub fn without_workers(mut self) -> Self {
        for (_, grant) in self.0.iter_mut().filter(|(_, grant)| grant.allows(Scope::Submit)) {
            grant.scopes.remove(&Scope::Worker);
        }
        self
    }

    /// Whether requests need no token.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// What a token allows.
    pub fn grant(&self, token: &str) -> Option<&Grant> {
        let hash = blake3::hash(token.as_bytes());
        Some(&self.0[self.position(|known| *known == hash)?].1)
    }

    /// The holder of the token whose hash satisfies `fits`.
    pub fn find(&self, fits: impl Fn(&blake3::Hash) -> bool) -> Option<Holder> {
        let at = self.position(fits)?;
        let grant = self.0[at].1.clone();
        let name =
            if grant.allows(Scope::Admin) { "--token".to_owned() } else { format!("token {} of --tokens", at + 1) };
        Some(Holder { grant, name, stored: None })
    }

    /// The index of the last matching token. To prevent timing attacks, this checks every token, and hashes are
    /// compared in constant time.
    fn position(&self, fits: impl Fn(&blake3::Hash) -> bool) -> Option<usize> {
        self.0.iter().enumerate().fold(None, |found, (at, (hash, _))| if fits(hash) { Some(at) } else { found })
    }
}

impl fmt::Debug for Tokens {
    /// Shows the tenants only.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(_, grant)| &grant.tenant)).finish()
    }
}
