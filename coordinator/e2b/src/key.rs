//! Authenticates requests to E2B's API. An API key is a Longshore token. Older SDKs accept only `e2b_` followed by hex
//! digits, so a token may be encoded that way.

use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use longshore_http::auth::identify;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_wire::tokens::Scope;

use crate::error::Refusal;

/// Identifies the caller by its API key or token, and requires the scope `sandbox`.
pub(crate) async fn caller(service: &Service, request: &mut Parts) -> Result<Caller, Refusal> {
    let key = request.headers.get("x-api-key").and_then(|key| key.to_str().ok());
    if let Some(bearer) = key.and_then(|key| format!("Bearer {}", token_of(key)).parse().ok()) {
        request.headers.insert(AUTHORIZATION, bearer);
    }
    let caller = identify(service, request).await?;
    Ok(caller.require(Scope::Sandbox).map(|()| caller)?)
}

fn token_of(key: &str) -> String {
    let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
    let bytes = key.strip_prefix("e2b_").and_then(|hex| hex.as_bytes().chunks(2).map(byte).collect());
    bytes.and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_else(|| key.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_a_token_in_hex_or_as_it_is() {
        for (key, token) in
            [("e2b_6c73745f31", "lst_1"), ("lst_1", "lst_1"), ("e2b_zz", "e2b_zz"), ("e2b_ff", "e2b_ff")]
        {
            assert_eq!(token_of(key), token);
        }
    }
}
