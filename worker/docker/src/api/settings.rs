//! Reads two settings from Docker's own `config.json`: the current context, and the proxies that `docker run` gives to
//! containers. The registry credentials in that file are read for each pull, in `images/credentials.rs`.
//!
//! A proxy's address may contain a password, so it goes only into the environment of commands.

use std::collections::HashMap;
use std::env;
use std::path::{Path, PathBuf};

use longshore_protocol::encoding;
use serde::Deserialize;

/// The proxies under this key apply to every Engine that has no entry of its own.
const ANY_ENGINE: &str = "default";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Settings {
    pub(crate) current_context: Option<String>,
    /// Proxy settings, keyed by the address of an Engine.
    proxies: Option<HashMap<String, Proxies>>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[expect(clippy::struct_field_names, reason = "as the file names them")]
struct Proxies {
    http_proxy: Option<String>,
    https_proxy: Option<String>,
    no_proxy: Option<String>,
    ftp_proxy: Option<String>,
    all_proxy: Option<String>,
}

impl Settings {
    /// Reads the file. A missing or unreadable one counts as empty, as in Docker's own client.
    pub(crate) fn read(config_dir: &Path) -> Self {
        let path = config_dir.join("config.json");
        let text = match encoding::read(&path) {
            Ok(text) => text,
            Err(error) => {
                if error.kind() != std::io::ErrorKind::NotFound {
                    tracing::warn!(path = %path.display(), %error, "Docker's config.json cannot be read: its context and proxies are not used");
                }
                return Self::default();
            }
        };
        serde_json::from_str(&text).unwrap_or_else(|error| {
            // The parser's message could quote the file, so only the line is logged.
            let line = error.line();
            tracing::warn!(path = %path.display(), line, "Docker's config.json cannot be parsed: its context and proxies are not used");
            Self::default()
        })
    }

    /// Returns the proxy environment variables for containers of the Engine at `address`. Each variable is set in both
    /// upper and lower case, because programs differ in which one they read.
    pub(crate) fn proxy_environment(&self, address: &str) -> ProxyEnvironment {
        let proxies = self.proxies.as_ref().and_then(|all| all.get(address).or_else(|| all.get(ANY_ENGINE)));
        let Proxies { http_proxy, https_proxy, no_proxy, ftp_proxy, all_proxy } = proxies.cloned().unwrap_or_default();
        let named = [
            ("HTTP_PROXY", http_proxy),
            ("HTTPS_PROXY", https_proxy),
            ("NO_PROXY", no_proxy),
            ("FTP_PROXY", ftp_proxy),
            ("ALL_PROXY", all_proxy),
        ];
        let stated =
            named.into_iter().filter_map(|(name, value)| Some((name, value.filter(|value| !value.is_empty())?)));
        let both =
            stated.flat_map(|(name, value)| [(name.to_owned(), value.clone()), (name.to_ascii_lowercase(), value)]);
        ProxyEnvironment(both.collect())
    }
}

/// The names and values of the proxy variables. This type has no `Debug`, because values may contain passwords.
#[derive(Default)]
pub(crate) struct ProxyEnvironment(Vec<(String, String)>);

impl ProxyEnvironment {
    /// Returns a copy without the proxies whose address contains a password.
    pub(crate) fn without_passwords(&self) -> Self {
        let is_open = |(_, value): &&(String, String)| {
            let authority = value.split_once("://").map_or(value.as_str(), |(_, rest)| rest);
            !authority.split('/').next().unwrap_or_default().contains('@')
        };
        Self(self.0.iter().filter(is_open).cloned().collect())
    }

    /// Returns the proxy variables together with a step's own variables. If both have the same name, the step's
    /// variable wins.
    pub(crate) fn below(&self, step: &[(String, String)]) -> Vec<(String, String)> {
        let is_stated = |name: &str| step.iter().any(|(stated, _)| stated == name);
        self.0.iter().filter(|(name, _)| !is_stated(name)).chain(step).cloned().collect()
    }
}

/// The directory of Docker's own settings, credentials and contexts.
pub(crate) fn config_dir() -> PathBuf {
    // If HOME is not set, `home_dir` asks the system. If that fails too, fall back to `/`. A relative path would make
    // Longshore read Docker's settings from the pipeline's directory.
    let of_home = || env::home_dir().filter(|home| home.is_absolute()).unwrap_or_else(|| "/".into()).join(".docker");
    env::var_os("DOCKER_CONFIG").filter(|dir| !dir.is_empty()).map_or_else(of_home, PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(settings: &str, address: &str) -> Vec<(String, String)> {
        let settings: Settings = serde_json::from_str(settings).unwrap();
        settings.proxy_environment(address).below(&[])
    }

    fn pairs(of: &[(&str, &str)]) -> Vec<(String, String)> {
        of.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn each_engine_has_its_own_proxies_or_the_default_ones() {
        let settings = r#"{"auths": {}, "proxies": {
            "default": {"httpProxy": "http://me:secret@proxy:3128", "noProxy": "localhost,.example", "ftpProxy": ""},
            "tcp://build:2375": {"allProxy": "socks5://other"}}}"#;
        let default = [
            ("HTTP_PROXY", "http://me:secret@proxy:3128"),
            ("http_proxy", "http://me:secret@proxy:3128"),
            ("NO_PROXY", "localhost,.example"),
            ("no_proxy", "localhost,.example"),
        ];
        assert_eq!(environment(settings, "unix:///var/run/docker.sock"), pairs(&default));
        let own = [("ALL_PROXY", "socks5://other"), ("all_proxy", "socks5://other")];
        assert_eq!(environment(settings, "tcp://build:2375"), pairs(&own));
        for none in ["{}", r#"{"proxies": null}"#, r#"{"proxies": {"tcp://build:2375": {"httpProxy": "x"}}}"#] {
            assert_eq!(environment(none, "unix:///run/docker.sock"), [], "{none}");
        }
    }

    #[test]
    fn proxies_with_a_password_can_be_left_out() {
        let proxies = r#"{"proxies": {"default": {
            "httpProxy": "http://me:secret@proxy", "httpsProxy": "me:secret@proxy:1", "allProxy": "http://proxy/a@b",
            "noProxy": "localhost"}}}"#;
        let settings: Settings = serde_json::from_str(proxies).unwrap();
        let names: Vec<String> = settings
            .proxy_environment("unix:///x")
            .without_passwords()
            .below(&[])
            .into_iter()
            .map(|(name, _)| name)
            .collect();
        assert_eq!(names, ["NO_PROXY", "no_proxy", "ALL_PROXY", "all_proxy"]);
    }

    #[test]
    fn a_steps_own_variables_replace_the_proxies() {
        let settings: Settings =
            serde_json::from_str(r#"{"proxies": {"default": {"httpProxy": "http://p"}}}"#).unwrap();
        let step = pairs(&[("http_proxy", ""), ("A", "1")]);
        let expected = pairs(&[("HTTP_PROXY", "http://p"), ("http_proxy", ""), ("A", "1")]);
        assert_eq!(settings.proxy_environment("unix:///x").below(&step), expected);
    }
}
