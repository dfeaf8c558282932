//! The address of a repository: `host[:port]/repository`.

use std::net::IpAddr;

use reqwest::Url;

/// Checks a value for [`Config::registry`](crate::Config::registry). The error says what is wrong, and never quotes the
/// value: it may hold a password.
pub fn check_registry(text: &str) -> Result<(), String> {
    Address::parse(text).map(drop)
}

/// A repository in a registry.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{host}/{repository}")]
pub(crate) struct Address {
    /// `host[:port]`, as Docker's credentials name it.
    pub(crate) host: String,
    pub(crate) repository: String,
    /// The scheme, host and port of the registry's API.
    pub(super) origin: Url,
}

impl Address {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let wrong =
            |what: &str| format!("{what}; write `host[:port]/repository`, as in `registry.example/ci/snapshots`");
        let (scheme, rest) = text.split_once("://").map_or((None, text), |(scheme, rest)| (Some(scheme), rest));
        if rest.contains('@') {
            return Err(wrong("credentials come from `docker login`, and a digest has no use here"));
        }
        if !matches!(scheme, None | Some("http" | "https")) {
            return Err(wrong("only http:// and https:// may come first"));
        }
        let (host, repository) = rest.split_once('/').ok_or_else(|| wrong("the repository is missing"))?;
        if repository.len() > 255 || !repository.split('/').all(is_component) {
            return Err(wrong(
                "a repository has lower-case letters and digits, joined by '.', '_', '-' or '/', and no tag",
            ));
        }
        // Require the first component to look like a host name. Docker treats any other first component as a user name
        // on its default registry.
        let is_host = host == "localhost" || host.contains(['.', ':']);
        if !is_host || !host.bytes().all(|b| b.is_ascii_alphanumeric() || b".-:[]".contains(&b)) {
            return Err(wrong("the host must be `localhost`, or a name with a dot or a port"));
        }
        let api = if host == "docker.io" { "registry-1.docker.io" } else { host };
        let url = |scheme| Url::parse(&format!("{scheme}://{api}")).map_err(|error| wrong(&error.to_string()));
        let default = if is_loopback(&url("http")?) { "http" } else { "https" };
        Ok(Self { host: host.to_owned(), repository: repository.to_owned(), origin: url(scheme.unwrap_or(default))? })
    }

    /// Copies the URL scheme (HTTP or HTTPS) from `known` if both addresses have the same host, because image
    /// references do not include a scheme.
    pub(crate) fn reached_like(self, known: Option<&Self>) -> Self {
        match known.filter(|known| known.host == self.host) {
            Some(known) => Self { origin: known.origin.clone(), ..self },
            None => self,
        }
    }

    pub(super) fn url(&self, path: &str) -> Url {
        let mut url = self.origin.clone();
        url.set_path(&format!("/v2/{}/{path}", self.repository));
        url
    }
}

pub(super) fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

fn is_component(part: &str) -> bool {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let joins = |between: &str| matches!(between, "." | "_" | "__") || between.bytes().all(|b| b == b'-');
    part.starts_with(plain) && part.ends_with(plain) && part.split(plain).all(joins)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn https_is_the_default_except_on_loopback() {
        for (text, url) in [
            ("r.test/a/b", "https://r.test/v2/a/b/x"),
            ("http://r.test:81/a", "http://r.test:81/v2/a/x"),
            ("localhost/a", "http://localhost/v2/a/x"),
            ("[::1]:5000/a--b", "http://[::1]:5000/v2/a--b/x"),
            ("https://127.0.0.1:5000/a", "https://127.0.0.1:5000/v2/a/x"),
        ] {
            assert_eq!(Address::parse(text).unwrap().url("x").as_str(), url);
        }
    }

    #[test]
    fn a_wrong_address_is_explained_and_not_quoted() {
        let wrong = "r.test r.test/ r.test/A r.test/a:1 r.test/a..b team/a r.test:x/a ftp://r.test/a u:secret@r.test/a";
        for text in wrong.split(' ') {
            assert!(!check_registry(text).unwrap_err().contains("secret"), "{text}");
        }
    }
}
