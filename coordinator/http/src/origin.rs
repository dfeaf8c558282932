//! What protects a coordinator from other pages in its user's browser.

use axum::http::HeaderMap;
use axum::http::header::{
    CONTENT_SECURITY_POLICY, HOST, HeaderName, HeaderValue, ORIGIN, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::uri::Authority;
use axum::response::Response;

/// Browsers send it to loopback and over TLS, and scripts cannot set it.
pub(crate) const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Only the coordinator's own files: no inline script or style, no request to elsewhere, no frame around it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Which page sent a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sender {
    /// One of ours.
    Own,
    /// One of another host or port.
    Foreign,
    /// None, or the browser does not say.
    Unknown,
}

/// `Sec-Fetch-Site` comes first: a proxy may have changed `Host`.
pub fn sender(headers: &HeaderMap) -> Sender {
    let text = |name: &HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let is_own = match (text(&FETCH_SITE), text(&ORIGIN)) {
        (Some(site), _) => matches!(site, "same-origin" | "none"),
        (None, Some(origin)) => {
            origin.split_once("://").zip(text(&HOST)).is_some_and(|((_, host), own)| host.eq_ignore_ascii_case(own))
        }
        (None, None) => return Sender::Unknown,
    };
    if is_own { Sender::Own } else { Sender::Foreign }
}

/// Guards against DNS rebinding. Without tokens, only loopback is open. But a web page in the user's browser reaches it
/// too, if the page's own name resolves to 127.0.0.1; `Host` still has that name then. Addresses cannot be rebound, and
/// calls within the process have no such header.
pub(crate) fn names_this_machine(headers: &HeaderMap) -> bool {
    let Some(host) = headers.get(HOST) else { return true };
    let Some(authority) = host.to_str().ok().and_then(|host| host.parse::<Authority>().ok()) else { return false };
    let name = authority.host().trim_start_matches('[').trim_end_matches(']');
    name.eq_ignore_ascii_case("localhost") || name.parse::<std::net::IpAddr>().is_ok()
}

/// Adds the headers that every answer has. Logs and outputs are what users wrote: no browser may run them.
pub async fn protect(mut response: Response) -> Response {
    let headers = [
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "same-origin"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        // Or nginx keeps lines and events back until its buffer is full.
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    for (name, value) in headers {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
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
