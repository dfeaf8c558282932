//! Requests and replies as plain values.

use std::collections::BTreeMap;

use serde_json::Value;

/// A request that the fake has received.
#[derive(Clone, Debug)]
pub struct Request {
    /// The method, such as `GET`.
    pub method: String,
    /// The path, without the prefix of the host's API.
    pub path: String,
    /// The query as it was sent, without `?`.
    pub query: String,
    /// The headers, by their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub body: Vec<u8>,
}

/// The fake's answer to a request.
#[derive(Clone, Debug)]
pub struct Reply {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl Request {
    /// The body as JSON, or `null` if it is not JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// The value of a header, whose name is given in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str)
    }

    /// The first value of a query parameter, still percent-encoded.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
    }

    /// The part of a list that the request asks for.
    pub fn page(&self, entries: &[Value]) -> Value {
        let number = |name| self.parameter(name)?.parse::<usize>().ok();
        let size = number("limit").or(number("per_page")).unwrap_or(30);
        entries.iter().skip(size * (number("page").unwrap_or(1) - 1)).take(size).cloned().collect()
    }

    /// Whether the request fits a route. See [`FakeForge::route`](crate::FakeForge::route).
    pub(crate) fn fits(&self, route: &str) -> bool {
        let (method, target) = route.split_once(' ').expect("a route is `METHOD /PATH`");
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let has_pair = |pair: &str| pair.is_empty() || self.query.split('&').any(|own| own == pair);
        method == self.method
            && path.split('/').count() == self.path.split('/').count()
            && path.split('/').zip(self.path.split('/')).all(|(wanted, own)| wanted == "*" || wanted == own)
            && query.split('&').all(has_pair)
    }
}

impl Reply {
    /// A reply without a body.
    pub fn status(status: u16) -> Self {
        Self { status, headers: Vec::new(), body: Vec::new() }
    }

    /// A reply with status 200 and these bytes.
    pub fn bytes(body: impl Into<Vec<u8>>) -> Self {
        Self { body: body.into(), ..Self::status(200) }
    }

    /// A reply with status 200 and JSON.
    pub fn json(body: impl Into<Value>) -> Self {
        Self::bytes(body.into().to_string()).with_header("content-type", "application/json")
    }

    /// Changes the status.
    #[must_use]
    pub fn with_status(self, status: u16) -> Self {
        Self { status, ..self }
    }

    /// Adds a header.
    #[must_use]
    pub fn with_header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }
}
