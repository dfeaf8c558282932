//! Who sends a request: the tenant of its bearer token.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, HOST};
use axum::http::uri::Authority;
use axum::middleware::Next;
use axum::response::Response;
use longshore_protocol::RunId;

use super::error::ApiError;
use super::state::ApiState;
use crate::core::view::RunSummary;

/// The tenant of all runs if no tokens are set.
const DEFAULT_TENANT: &str = "default";

/// Who sends a request.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    /// The tenant that the caller's runs are charged to.
    pub(super) tenant: String,
    /// True if no tokens are set: then everybody who reaches the API may use all of it.
    sees_all: bool,
}

impl Caller {
    /// The only tenant whose runs the caller sees; `None` for all.
    pub(super) fn only(&self) -> Option<&str> {
        (!self.sees_all).then_some(self.tenant.as_str())
    }

    pub(super) fn sees(&self, run: &RunSummary) -> bool {
        self.only().is_none_or(|tenant| tenant == run.tenant)
    }
}

impl ApiState {
    /// A run's summary, and whether it is done. A run of another tenant does not exist for the caller. Call this before
    /// anything of a run is read or changed.
    pub(super) async fn run_of(&self, caller: &Caller, run: RunId) -> Result<(RunSummary, bool), ApiError> {
        let found = self.store.summary(run).await?;
        found.filter(|(run, _)| caller.sees(run)).ok_or(ApiError::NotFound("run"))
    }
}

/// Rejects requests without a valid token, and adds the [`Caller`] to the others.
pub(super) async fn authenticate(
    State(state): State<Arc<ApiState>>,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let caller = if state.tokens.is_empty() {
        if !names_this_machine(request.headers()) {
            return Err(ApiError::ForeignHost);
        }
        Caller { tenant: DEFAULT_TENANT.to_owned(), sees_all: true }
    } else {
        let token = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok()).and_then(bearer);
        let tenant = token.and_then(|token| state.tokens.tenant(token)).ok_or(ApiError::Unauthorized)?;
        Caller { tenant: tenant.to_owned(), sees_all: false }
    };
    request.extensions_mut().insert(caller);
    Ok(next.run(request).await)
}

/// The scheme's name may have any case (RFC 9110, 11.1).
fn bearer(value: &str) -> Option<&str> {
    let (scheme, token) = value.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

/// Guards against DNS rebinding. Without tokens, only loopback is open. But a web page in the user's browser reaches it
/// too, if the page's own name resolves to 127.0.0.1; `Host` still has that name then. Addresses cannot be rebound, and
/// calls within the process have no such header.
fn names_this_machine(headers: &HeaderMap) -> bool {
    let Some(host) = headers.get(HOST) else { return true };
    let Some(authority) = host.to_str().ok().and_then(|host| host.parse::<Authority>().ok()) else { return false };
    let name = authority.host().trim_start_matches('[').trim_end_matches(']');
    name.eq_ignore_ascii_case("localhost") || name.parse::<std::net::IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_localhost_and_addresses_name_this_machine() {
        let names = |host: &'static str| names_this_machine(&[(HOST, host.parse().unwrap())].into_iter().collect());
        for ours in ["localhost", "LocalHost:7420", "127.0.0.1:7420", "[::1]:7420", "10.0.0.1"] {
            assert!(names(ours), "{ours}");
        }
        for foreign in ["evil.example", "evil.example:7420", "localhost.evil.example", "127.0.0.1.evil.example", ""] {
            assert!(!names(foreign), "{foreign}");
        }
        assert!(names_this_machine(&HeaderMap::new()));
    }
}
