//! The tokens that a coordinator is started with.

use std::fmt;

use longshore_protocol::DEFAULT_TENANT;
use longshore_wire::tokens::{Grant, Scope};

use super::scope::Holder;

/// What a token of a tenant could do before there were scopes.
const USUAL: [Scope; 4] = [Scope::Read, Scope::Submit, Scope::Cancel, Scope::Worker];

/// Bearer tokens, each of a tenant. Without any, everybody who reaches the API may do everything.
#[derive(Clone, Default)]
pub struct Tokens(Vec<(blake3::Hash, Grant)>);

impl Tokens {
    /// Takes pairs of token and tenant. They may read, submit, cancel, and serve a worker.
    pub fn new(tokens: impl IntoIterator<Item = (String, String)>) -> Self {
        tokens.into_iter().fold(Self::default(), |all, (token, tenant)| all.with(&token, Grant::new(tenant, USUAL)))
    }

    /// Adds a token, unless it is empty, such as that of an empty variable.
    #[must_use]
    pub fn with(mut self, token: &str, grant: Grant) -> Self {
        if !token.trim().is_empty() {
            self.0.push((blake3::hash(token.as_bytes()), grant));
        }
        self
    }

    /// Adds the token of `--token`, which has every scope. If it is there already, it keeps its tenant.
    #[must_use]
    pub fn with_admin(self, token: &str) -> Self {
        let tenant = self.grant(token).map_or(DEFAULT_TENANT, |grant| &grant.tenant).to_owned();
        self.with(token, Grant::new(tenant, [Scope::Admin]))
    }

    /// The tokens of tenants no longer serve a worker, which would get the blobs of all.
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

    /// Who has the token whose hash fits.
    pub fn find(&self, fits: impl Fn(&blake3::Hash) -> bool) -> Option<Holder> {
        let at = self.position(fits)?;
        let grant = self.0[at].1.clone();
        let name =
            if grant.allows(Scope::Admin) { "--token".to_owned() } else { format!("token {} of --tokens", at + 1) };
        Some(Holder { grant, name, stored: None })
    }

    /// The last one. Looks at all, and hashes compare in constant time, so that the time it takes says nothing about a token.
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
