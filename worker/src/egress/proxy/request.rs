//! A step's request: where it is to go, and what a host or an upstream proxy gets of it.

use std::io;

use tokio::io::AsyncBufRead;

use super::message::{Body, Head, value_of};
use super::{Target, Traffic, Via};

/// The headers that a client sends only because it talks to a proxy.
const FOR_THIS_PROXY: [&str; 2] = ["proxy-authorization", "proxy-connection"];

/// The other headers that an upstream proxy does not get: they describe one connection, or name the host.
const NOT_FOR_UPSTREAM: [&str; 5] = ["connection", "host", "keep-alive", "te", "upgrade"];

/// The most headers in a request to an upstream proxy.
const HEADERS_MAX: usize = 128;

pub(super) struct Request {
    pub(super) target: Target,
    method: Vec<u8>,
    /// The address without its scheme and host.
    path: Vec<u8>,
    version: Vec<u8>,
    head: Head,
}

impl Request {
    /// Reads up to the body. Returns `None` if the step has no more requests.
    pub(super) async fn read(
        from: &mut (impl AsyncBufRead + Unpin),
        only: Option<&Target>,
    ) -> io::Result<Option<Self>> {
        let Some(head) = Head::read(from).await? else { return Ok(None) };
        let hint = "the HTTP proxy takes only `CONNECT HOST:PORT`, and requests for `http://` and `https://` \
                    addresses; for other protocols, unset `all_proxy` and `ALL_PROXY`";
        Self::parse(head, only).map(Some).ok_or_else(|| io::Error::new(io::ErrorKind::Unsupported, hint))
    }

    fn parse(head: Head, only: Option<&Target>) -> Option<Self> {
        let line = head.lines().next()?.trim_ascii_end();
        let (method, rest) = line.split_at(memchr::memchr(b' ', line)?);
        let (address, version) = rest.split_at(memchr::memrchr(b' ', rest)?);
        let address = address.trim_ascii();
        let (target, path) = match only {
            Some(only) => (only.clone(), split_url(address).map_or_else(|| address.to_vec(), |(_, path)| path)),
            None if method == b"CONNECT" => (Target::parse(address, Traffic::Opaque)?, Vec::new()),
            None => split_url(address)?,
        };
        Some(Self { target, method: method.to_vec(), path, version: version[1..].to_vec(), head })
    }

    pub(super) fn body(&self) -> Body {
        self.head.body().unwrap_or(Body::Bytes(0))
    }

    pub(super) fn is_head(&self) -> bool {
        self.method == b"HEAD"
    }

    pub(super) fn is_last(&self) -> bool {
        self.head.is_last(&self.version)
    }

    pub(super) fn is_upgrade(&self) -> bool {
        self.head.values("upgrade").next().is_some()
    }

    /// Whether the request would mean the same after an upstream proxy has passed it on.
    pub(super) fn is_ordinary(&self) -> bool {
        let is_target = |host| Target::parse(host, self.target.traffic).as_ref() == Some(&self.target);
        !self.is_upgrade() && self.head.values("host").all(is_target) && self.is_unambiguous()
    }

    /// Whether every parser finds the same address, the same headers and the same end in this request.
    fn is_unambiguous(&self) -> bool {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let is_valid = httparse::Request::new(&mut headers).parse(&self.for_host()).is_ok_and(|it| it.is_complete());
        let lengths: Vec<_> = self.head.values("content-length").collect();
        let codings: Vec<_> = self.head.values("transfer-encoding").collect();
        let has_clear_end = match (&lengths[..], &codings[..]) {
            ([], []) => true,
            ([length], []) => length.iter().all(u8::is_ascii_digit) && self.body() != Body::Endless,
            ([], [coding]) => coding.eq_ignore_ascii_case(b"chunked") && self.version == b"HTTP/1.1",
            _ => false,
        };
        is_valid && has_clear_end && self.path.starts_with(b"/") && !self.method.eq_ignore_ascii_case(b"CONNECT")
    }

    /// The head that the client would have sent without a proxy.
    pub(super) fn for_host(&self) -> Vec<u8> {
        let mut head = self.start_line("");
        head.extend(self.header_lines().flatten());
        head
    }

    /// An upstream proxy reaches any host. So this head names only the target, and ends the connection.
    pub(super) fn for_proxy(&self, via: &Via) -> io::Result<Vec<u8>> {
        if !self.is_unambiguous() {
            return Err(not_for_a_proxy());
        }
        let authority = self.target.to_string();
        let host = authority.strip_suffix(":80").unwrap_or(&authority);
        let mut head = self.start_line(&format!("http://{host}"));
        head.extend(via.headers(host));
        for line in self.header_lines().map(<[u8]>::trim_ascii_end) {
            if !line.is_empty() && !has_name(line, &NOT_FOR_UPSTREAM) {
                head.extend([line, b"\r\n"].concat());
            }
        }
        head.extend(b"Connection: close\r\n\r\n");
        Ok(head)
    }

    fn start_line(&self, origin: &str) -> Vec<u8> {
        [&self.method[..], b" ", origin.as_bytes(), &self.path, b" ", &self.version, b"\r\n"].concat()
    }

    /// Includes the empty line.
    fn header_lines(&self) -> impl Iterator<Item = &[u8]> {
        self.head.lines().skip(1).filter(|line| !has_name(line, &FOR_THIS_PROXY))
    }
}

pub(super) fn not_for_a_proxy() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "a malformed HTTP request was not sent to the operator's proxy")
}

fn has_name(line: &[u8], names: &[&str]) -> bool {
    names.iter().any(|name| value_of(line, name).is_some())
}

/// Returns the target and the path of an absolute address.
fn split_url(url: &[u8]) -> Option<(Target, Vec<u8>)> {
    let (scheme, rest) = url.split_at(memchr::memmem::find(url, b"://")?);
    let traffic = match &scheme.to_ascii_lowercase()[..] {
        b"http" | b"ws" => Traffic::Http,
        b"https" => Traffic::Https,
        _ => return None,
    };
    let rest = &rest[3..];
    let (authority, path) = rest.split_at(memchr::memchr3(b'/', b'?', b'#', rest).unwrap_or(rest.len()));
    let target = Target::parse(authority.rsplit(|byte| *byte == b'@').next()?, traffic)?;
    Some((target, [b"/", path.strip_prefix(b"/").unwrap_or(path)].concat()))
}
