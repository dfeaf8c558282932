//! Finds the Engine that Docker's own client would use.
//!
//! The address comes from the first of these sources that is set: the address that Longshore was given, `DOCKER_HOST`,
//! the context that `DOCKER_CONTEXT` names, the current context of `config.json` (rootless Docker and Docker Desktop
//! set one), and Docker's own socket.

use std::env;
use std::path::{Path, PathBuf};

use bollard::{ClientVersion, Docker};
use longshore_engine::EngineError;
use longshore_protocol::encoding;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::errors;
use super::settings::Settings;

/// Where Docker listens by default.
const DEFAULT_ADDRESS: &str = "unix:///var/run/docker.sock";

/// The name of Docker's built-in context. It selects `DOCKER_HOST` if that is set, and otherwise Docker's default
/// socket.
const NO_CONTEXT: &str = "default";

/// The HTTP client's timeout, which applies to all calls. [`Api::limited`](super::Api::limited) sets a shorter timeout
/// for each call.
const CLIENT_LIMIT_SECS: u64 = 7 * 24 * 3600;

/// The environment variables that name an Engine.
#[derive(Clone, Debug, Default)]
pub(crate) struct Environment {
    host: Option<String>,
    context: Option<String>,
    /// `DOCKER_TLS_VERIFY`: whether to use TLS when the address does not come from a Docker context.
    tls: bool,
    /// `DOCKER_CERT_PATH`: the directory of the TLS files. By default they are next to `config.json`.
    cert_path: Option<PathBuf>,
}

impl Environment {
    pub(crate) fn read() -> Self {
        // An empty variable counts as not set, as in Docker's own client.
        let var = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
        Self {
            host: var("DOCKER_HOST"),
            context: var("DOCKER_CONTEXT"),
            tls: var("DOCKER_TLS_VERIFY").is_some(),
            cert_path: var("DOCKER_CERT_PATH").map(PathBuf::from),
        }
    }
}

/// The address of an Engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    /// `unix://…` or `tcp://…`.
    pub(crate) address: String,
    /// The Docker context from which the address comes, if any.
    pub(crate) context: Option<String>,
    /// The TLS files, or `None` for a connection without TLS.
    tls: Option<Tls>,
}

/// Files for TLS, in PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Tls {
    ca: PathBuf,
    cert: PathBuf,
    key: PathBuf,
}

impl Tls {
    /// The TLS files in a directory, under the file names that Docker uses.
    fn in_dir(dir: &Path) -> Self {
        Self { ca: dir.join("ca.pem"), cert: dir.join("cert.pem"), key: dir.join("key.pem") }
    }
}

/// A context's `meta.json`.
#[derive(Deserialize)]
struct Meta {
    #[serde(rename = "Endpoints", default)]
    endpoints: Endpoints,
}

#[derive(Default, Deserialize)]
struct Endpoints {
    docker: Option<Stored>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[derive(Default)]
struct Stored {
    host: String,
    #[serde(rename = "SkipTLSVerify")]
    skip_tls_verify: bool,
}

impl Endpoint {
    /// Finds the Engine. `given` is the address that Longshore was given.
    pub(crate) fn find(
        given: Option<&str>,
        environment: &Environment,
        settings: &Settings,
        config_dir: &Path,
    ) -> Result<Self, EngineError> {
        let named = given.map(str::to_owned).or_else(|| environment.host.clone());
        let by_variable = environment.context.as_deref().map(|name| (name, "DOCKER_CONTEXT names"));
        let by_file = settings.current_context.as_deref().map(|name| (name, "Docker's config.json names"));
        let context = by_variable.or(by_file).filter(|(name, _)| !name.is_empty() && *name != NO_CONTEXT);
        if let (None, Some((name, namer))) = (&named, context) {
            return Self::of_context(name, namer, config_dir);
        }
        let address = named.unwrap_or_else(|| DEFAULT_ADDRESS.to_owned());
        let address = if address.starts_with('/') { format!("unix://{address}") } else { address };
        let tls = environment.tls.then(|| Tls::in_dir(environment.cert_path.as_deref().unwrap_or(config_dir)));
        Ok(Self { address, context: None, tls })
    }

    fn of_context(name: &str, namer: &str, config_dir: &Path) -> Result<Self, EngineError> {
        let unusable = |reason: &str| EngineError::Unusable {
            reason: format!("the Docker context {name:?}, which {namer}, {reason}"),
        };
        let contexts = config_dir.join("contexts");
        let id = Sha256::digest(name).iter().fold(String::new(), |id, byte| id + &format!("{byte:02x}"));
        let meta = match encoding::read(&contexts.join("meta").join(&id).join("meta.json")) {
            Ok(meta) => meta,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Err(unusable("does not exist (`docker context ls` lists them)"));
            }
            Err(error) => return Err(unusable(&format!("cannot be read: {error}"))),
        };
        let meta: Meta = serde_json::from_str(&meta).map_err(|_| unusable("has a meta.json that cannot be parsed"))?;
        let stored = meta.endpoints.docker.filter(|stored| !stored.host.is_empty());
        let stored = stored.ok_or_else(|| unusable("names no Docker Engine"))?;
        if stored.skip_tls_verify {
            return Err(unusable(
                "turns off the verification of its Engine (SkipTLSVerify), which Longshore always does",
            ));
        }
        let dir = contexts.join("tls").join(&id).join("docker");
        let mut tls = Tls::in_dir(&dir);
        let has_tls = [&tls.ca, &tls.cert, &tls.key].into_iter().any(|file| file.exists());
        if !tls.ca.exists() {
            tls.ca = PathBuf::from("/dev/null"); // no authority of its own: the system's are used
        }
        Ok(Self { address: stored.host, context: Some(name.to_owned()), tls: has_tls.then_some(tls) })
    }

    /// The address and its context, for display.
    pub(crate) fn shown(&self) -> String {
        match &self.context {
            Some(context) => format!("{} (Docker context {context})", self.address),
            None => self.address.clone(),
        }
    }

    /// Creates a client for this Docker API version, without sending a request.
    pub(crate) fn client(&self, version: ClientVersion) -> Result<Docker, EngineError> {
        let address = self.address.as_str();
        let client = if address.starts_with("unix://") {
            Docker::connect_with_unix(address, CLIENT_LIMIT_SECS, &version)
        } else if address.starts_with("tcp://") || address.starts_with("http://") {
            match &self.tls {
                None => Docker::connect_with_http(address, CLIENT_LIMIT_SECS, &version),
                Some(Tls { ca, cert, key }) => {
                    Docker::connect_with_ssl(address, key, cert, ca, CLIENT_LIMIT_SECS, &version)
                }
            }
        } else {
            let reason = "only unix:// and tcp:// addresses are supported".to_owned();
            return Err(EngineError::Unreachable { address: self.shown(), reason });
        };
        client.map_err(|error| self.unreachable(&error))
    }

    /// A general HTTP client for the Engine, and the start of its URLs. Returns `None` if the Engine needs TLS.
    pub(super) fn without_tls(&self) -> Option<(reqwest::ClientBuilder, String)> {
        let client = longshore_protocol::http::plain().no_proxy();
        match self.address.split_once("://")? {
            ("unix", socket) => Some((client.unix_socket(socket), "http://engine".to_owned())),
            (_, host) => self.tls.is_none().then(|| (client, format!("http://{}", host.trim_end_matches('/')))),
        }
    }

    /// Converts a connection error. A missing socket is reported as `ENOENT`, which is more informative than the HTTP
    /// client's own error.
    fn unreachable(&self, error: &bollard::errors::Error) -> EngineError {
        match error {
            bollard::errors::Error::SocketNotFoundError(_) => {
                let missing = std::io::Error::from_raw_os_error(rustix::io::Errno::NOENT.raw_os_error());
                errors::unreachable(&self.shown(), &missing)
            }
            error => errors::unreachable(&self.shown(), error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The directories of two contexts, as `docker context create` names them.
    const ROOTLESS: &str = "12b961af5feb3e9d39f93b2cefb9a1a944f18d02cca0cac2f04f5a982240605f";
    const TLS: &str = "b7e651cbb43ba0ca3498759c8c3596c3a11a199004cd9e5a198d50d4585ec8c5";

    const ROOTLESS_HOST: &str = "unix:///run/user/1000/docker.sock";

    /// A directory of Docker's settings with one context: its directory, the endpoint in its `meta.json`, and its files
    /// for TLS.
    fn context(id: &str, endpoint: &str, files: &[&str]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        let contexts = dir.path().join("contexts");
        let meta = contexts.join("meta").join(id);
        let tls = contexts.join("tls").join(id).join("docker");
        std::fs::create_dir_all(&meta).unwrap();
        let text = format!(r#"{{"Name": "x", "Metadata": {{}}, "Endpoints": {{"docker": {endpoint}}}}}"#);
        std::fs::write(meta.join("meta.json"), text).unwrap();
        std::fs::create_dir_all(&tls).unwrap();
        for file in files {
            std::fs::write(tls.join(file), "").unwrap();
        }
        dir
    }

    fn rootless() -> tempfile::TempDir {
        context(ROOTLESS, &format!(r#"{{"Host": "{ROOTLESS_HOST}", "SkipTLSVerify": false}}"#), &[])
    }

    fn settings(current: &str) -> Settings {
        serde_json::from_str(&format!(r#"{{"currentContext": "{current}"}}"#)).unwrap()
    }

    fn named(name: &str) -> Environment {
        Environment { context: Some(name.to_owned()), ..Environment::default() }
    }

    #[test]
    fn the_engine_is_the_one_that_dockers_own_client_uses() {
        let dir = rootless();
        let host = Environment { host: Some("unix:///host.sock".to_owned()), ..named("rootless") };
        let find = |given: Option<&str>, environment: &Environment, current: &str| {
            Endpoint::find(given, environment, &settings(current), dir.path()).unwrap().address
        };
        let nothing = Environment::default();
        assert_eq!(find(Some("/given.sock"), &host, "rootless"), "unix:///given.sock");
        assert_eq!(find(None, &host, "rootless"), "unix:///host.sock");
        assert_eq!(find(None, &named("rootless"), "gone"), ROOTLESS_HOST);
        assert_eq!(find(None, &nothing, "rootless"), ROOTLESS_HOST);
        assert_eq!(find(None, &named("default"), "rootless"), DEFAULT_ADDRESS);
        assert_eq!(find(None, &nothing, ""), DEFAULT_ADDRESS);
    }

    #[test]
    fn an_unusable_context_is_reported_with_what_names_it() {
        let dir = rootless();
        let said = |environment: &Environment, current: &str, dir: &tempfile::TempDir| {
            Endpoint::find(None, environment, &settings(current), dir.path()).unwrap_err().to_string()
        };
        let missing = said(&named("gone"), "rootless", &dir);
        assert!(missing.contains("\"gone\", which DOCKER_CONTEXT names, does not exist"), "{missing}");
        let missing = said(&Environment::default(), "gone", &dir);
        assert!(missing.contains("which Docker's config.json names, does not exist"), "{missing}");
        let unverified = context(TLS, r#"{"Host": "tcp://build:2376", "SkipTLSVerify": true}"#, &["cert.pem"]);
        let unverified = said(&named("tls"), "", &unverified);
        assert!(unverified.contains("SkipTLSVerify"), "{unverified}");
        let elsewhere = said(&named("rootless"), "", &context(ROOTLESS, "null", &[]));
        assert!(elsewhere.contains("names no Docker Engine"), "{elsewhere}");
    }

    #[test]
    fn tls_uses_the_files_of_the_context_or_of_the_environment() {
        let endpoint = r#"{"Host": "tcp://build:2376"}"#;
        let dir = context(TLS, endpoint, &["ca.pem", "cert.pem", "key.pem"]);
        let of_context = dir.path().join("contexts/tls").join(TLS).join("docker");
        let find = |environment: &Environment, dir: &Path| {
            Endpoint::find(None, environment, &Settings::default(), dir).unwrap().tls
        };
        assert_eq!(find(&named("tls"), dir.path()), Some(Tls::in_dir(&of_context)));
        assert_eq!(find(&named("tls"), context(TLS, endpoint, &[]).path()), None);
        // A context does not need its own certificate authority.
        let only_client = context(TLS, endpoint, &["cert.pem", "key.pem"]);
        assert_eq!(find(&named("tls"), only_client.path()).unwrap().ca, Path::new("/dev/null"));

        let by_variable = Environment { host: Some("tcp://b:1".to_owned()), tls: true, ..Environment::default() };
        assert_eq!(find(&by_variable, dir.path()), Some(Tls::in_dir(dir.path())));
        let elsewhere = Environment { cert_path: Some("/certs".into()), ..by_variable };
        assert_eq!(find(&elsewhere, dir.path()), Some(Tls::in_dir(Path::new("/certs"))));
    }
}
