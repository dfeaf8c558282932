//! Parses and normalises the addresses of repositories.

use std::path::PathBuf;

use longshore_pipeline::label_value;
use reqwest::Url;

/// The maximum length of an address. It is limited because the repository's name becomes the value of a label.
const BYTES_MAX: usize = 240;

const FORMS: &str = "write https://HOST/OWNER/NAME, ssh://HOST/PATH, USER@HOST:PATH, git://HOST/PATH or /PATH";

/// An address that git accepts. INVARIANT: it has no password, and no `..`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The prefix that all repositories on the same Git host share. For a local repository, its parent directory.
    root: String,
    /// The part of the address after `root`, as it was written.
    path: String,
    /// The host name with its port. Empty for a local repository.
    host: String,
}

/// How a repository is reached.
pub(super) enum Transport {
    Web,
    /// The SSH protocol. `login` is the destination as `ssh` takes it.
    Ssh {
        login: String,
        path: String,
    },
    /// The `git://` protocol.
    Daemon,
    Local(PathBuf),
}

impl Address {
    /// Parses a URL, `USER@HOST:PATH` or an absolute path. The error is a message for the user.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim().trim_end_matches('/');
        let text = text.strip_prefix("file://").unwrap_or(text);
        let (root, path, host) = if text.starts_with('/') {
            let (above, name) = text.rsplit_once('/').unwrap_or_default();
            (format!("{above}/"), name.to_owned(), String::new())
        } else if text.contains("://") {
            of_url(text)?
        } else {
            let (login, path) = text.split_once(':').filter(|(login, _)| !login.contains('/')).ok_or(FORMS)?;
            let host = login.rsplit('@').next().unwrap_or_default();
            (format!("{login}:"), path.to_owned(), host.to_owned())
        };
        let address = Self { root, path, host };
        let url = address.url();
        let is_plain = label_value(&url) == url && !url.starts_with('-') && !address.path.starts_with([':', '-']);
        if address.path.is_empty() || !is_plain || url.len() > BYTES_MAX || url.split('/').any(|part| part == "..") {
            return Err(format!("{FORMS}, with at most {BYTES_MAX} bytes and without `..`"));
        }
        Ok(address)
    }

    /// The address as it is passed to git.
    pub fn url(&self) -> String {
        format!("{}{}", self.root, self.path)
    }

    /// The repository's name, `HOST/OWNER/NAME`, which is the same however the address is written.
    pub fn name(&self) -> String {
        let path = self.path.trim_end_matches("/.git").trim_end_matches(".git");
        if self.host.is_empty() { format!("{}{path}", self.root) } else { format!("{}/{path}", self.host) }
    }

    /// Splits an HTTP or HTTPS address into the Git host's URL, which may have a path, and `OWNER/NAME`.
    pub(crate) fn on_forge(&self) -> Option<(String, String)> {
        let mut parts = self.path.trim_end_matches(".git").rsplitn(3, '/');
        let name = parts.next()?;
        let owner = parts.next()?;
        let forge = format!("{}{}", self.root, parts.next().unwrap_or_default());
        self.is_web().then(|| (forge.trim_end_matches('/').to_owned(), format!("{owner}/{name}")))
    }

    pub(super) fn transport(&self) -> Transport {
        let login = self.root.trim_end_matches(['/', ':']).to_owned();
        match self.root.split_once("://") {
            Some(("ssh", _)) => Transport::Ssh { login, path: format!("/{}", self.path) },
            Some(("git", _)) => Transport::Daemon,
            Some(_) => Transport::Web,
            None if self.host.is_empty() => Transport::Local(self.url().into()),
            None => Transport::Ssh { login, path: self.path.clone() },
        }
    }

    fn is_web(&self) -> bool {
        self.root.starts_with("http://") || self.root.starts_with("https://")
    }

    /// Resolves an address from `.gitmodules`, or returns `None` if it is on another Git host. The result uses the same
    /// protocol as `self`.
    pub(super) fn submodule(&self, written: &str) -> Option<Self> {
        let path = if written.starts_with("./") || written.starts_with("../") {
            let mut parts: Vec<&str> = self.path.split('/').collect();
            for part in written.split('/').filter(|part| !matches!(*part, "" | ".")) {
                if part == ".." {
                    parts.pop()?;
                } else {
                    parts.push(part);
                }
            }
            parts.join("/")
        } else {
            let other = Self::parse(&without_user(written)).ok()?;
            let machine = |address: &Self| address.host.split(':').next().map(str::to_owned);
            let both_are_web = self.is_web() && other.is_web();
            let is_other_transport = !both_are_web && !self.host.is_empty();
            (other.root == self.root || (is_other_transport && machine(&other) == machine(self)))
                .then_some(other.path)?
        };
        Self::parse(&format!("{}{path}", self.root)).ok().filter(|found| found.root.starts_with(&self.root))
    }
}

/// Removes the user name from an HTTP URL. People often copy URLs with their own user name into `.gitmodules`.
fn without_user(written: &str) -> String {
    let url = Url::parse(written).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.and_then(|mut url| url.set_username("").ok().map(|()| url.into())).unwrap_or_else(|| written.to_owned())
}

fn of_url(text: &str) -> Result<(String, String, String), String> {
    let url = Url::parse(text).map_err(|error| format!("{error}; {FORMS}"))?;
    if url.password().is_some() || (url.scheme() != "ssh" && !url.username().is_empty()) {
        return Err("it has a user or a password; give the token separately".to_owned());
    }
    if !matches!(url.scheme(), "http" | "https" | "ssh" | "git") || url.query().or(url.fragment()).is_some() {
        return Err(FORMS.to_owned());
    }
    let port = url.port().map_or_default(|port| format!(":{port}"));
    let host = format!("{}{port}", url.host_str().ok_or(FORMS)?);
    let path = url.path().trim_start_matches('/');
    Ok((url.as_str().strip_suffix(path).ok_or(FORMS)?.to_owned(), path.to_owned(), host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_way_to_write_an_address_has_the_same_name() {
        for text in
            ["https://Git.test/a/b.git", "https://git.test/a/b/", "git@git.test:a/b.git", "ssh://u@git.test/a/b"]
        {
            assert_eq!(Address::parse(text).unwrap().name(), "git.test/a/b", "{text}");
        }
        let below = Address::parse("http://git.test:3000/forge/a/b.git").unwrap();
        assert_eq!(below.on_forge(), Some(("http://git.test:3000/forge".to_owned(), "a/b".to_owned())));
        for wrong in
            ["", "a/b", "-oProxy=x:y", "ext::sh", "https://u:s3cret@git.test/a", "ftp://x/y", "/a/../b", "/a\nb"]
        {
            assert!(Address::parse(wrong).is_err_and(|error| !error.contains("s3cret")), "{wrong}");
        }
    }

    #[test]
    fn a_submodule_is_on_the_same_forge() {
        let found = |own, written| Address::parse(own).unwrap().submodule(written).map(|it| it.url());
        for written in ["../c.git", "../../a/c.git", "https://git.test/a/c.git", "git@git.test:a/c.git"] {
            assert_eq!(found("https://git.test/a/b.git", written).unwrap(), "https://git.test/a/c.git");
        }
        for written in ["../../../c", "http://git.test/a/c", "https://git.test:1/c", "https://git.test.x/c", "/srv/c"] {
            assert_eq!(found("https://git.test/a/b.git", written), None, "{written}");
        }
        assert_eq!(found("/srv/git/b", "../c").unwrap(), "/srv/git/c");
        assert_eq!([found("/srv/git/b", "../../c"), found("/srv/git/b", "/etc/c")], [None, None]);
    }
}
