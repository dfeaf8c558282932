//! Browser security: protects against cross-site requests, DNS rebinding and script injection.

use axum::http::HeaderMap;
use axum::http::header::{
    CONTENT_SECURITY_POLICY, HOST, HeaderName, HeaderValue, ORIGIN, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::uri::Authority;
use axum::response::Response;

/// The header that says whether a request is cross-site. Browsers send it to loopback addresses and over TLS, and
/// scripts cannot set it.
pub(crate) const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// The Content Security Policy. It allows only the coordinator's own files, and forbids inline scripts and styles,
/// requests to other origins, and framing.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// The origin of the web page that sent a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sender {
    /// The coordinator's own web UI.
    Own,
    /// A page from another host or port.
    Foreign,
    /// The request is not from a web page, or the browser does not name the origin.
    Unknown,
}

/// Determines a request's origin. `Sec-Fetch-Site` takes precedence, because a proxy may have changed `Host`.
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

/// Whether `Host` is `localhost`, an IP address or absent. This check guards against DNS rebinding. A coordinator
/// without tokens listens only on loopback, but a web page can still reach it by making its own domain resolve to
/// 127.0.0.1. `Host` then contains that domain. IP addresses cannot be rebound, and in-process calls have no `Host`
/// header.
pub(crate) fn names_this_machine(headers: &HeaderMap) -> bool {
    let Some(host) = headers.get(HOST) else { return true };
    let Some(authority) = host.to_str().ok().and_then(|host| host.parse::<Authority>().ok()) else { return false };
    let name = authority.host().trim_start_matches('[').trim_end_matches(']');
    name.eq_ignore_ascii_case("localhost") || name.parse::<std::net::IpAddr>().is_ok()
}

/// Adds security headers to a response. Logs and outputs are user content, which a browser must never execute.
#[expect(clippy::unused_async, reason = "`map_response` takes an async function")]
pub async fn protect(mut response: Response) -> Response {
    let headers = [
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "same-origin"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        // Without this header, nginx holds back log lines and events until its buffer is full.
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
