//! Finds registry credentials as the `docker` command does: in `DOCKER_AUTH_CONFIG`, else in Docker's own
//! `config.json`.
//!
//! Credentials never appear in logs or errors.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fmt;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use longshore_engine::layers::Login;
use longshore_protocol::encoding;
use longshore_protocol::process::blocking;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// The timeout for a credential helper. Helpers query a keychain or a cloud's token service, sometimes over the
/// network.
const HELPER: Duration = Duration::from_secs(30);

/// This variable has the same content as `config.json`: CI systems hand in credentials this way, without a file.
const VARIABLE: &str = "DOCKER_AUTH_CONFIG";

/// The name of Docker's default registry in `config.json`.
const DEFAULT_REGISTRY_KEY: &str = "https://index.docker.io/v1/";

/// The other names under which people and tools refer to the default registry.
const DEFAULT_REGISTRY_HOSTS: [&str; 4] =
    ["docker.io", "index.docker.io", "registry-1.docker.io", "registry.hub.docker.com"];

/// Credentials in the form of the Engine's `X-Registry-Auth` header.
#[derive(Clone, PartialEq, Eq, Serialize)]
pub(super) struct Credentials {
    #[serde(skip_serializing_if = "String::is_empty")]
    username: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    password: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    identitytoken: String,
    serveraddress: String,
}

impl Credentials {
    pub(super) fn into_login(self) -> Login {
        if self.identitytoken.is_empty() {
            Login::Password(self.username, self.password)
        } else {
            Login::Token(self.identitytoken)
        }
    }

    /// Encodes the credentials as the header's value, in URL-safe base64. The Engine silently ignores credentials that
    /// use another base64 alphabet.
    pub(super) fn header(&self) -> String {
        URL_SAFE.encode(serde_json::to_vec(self).expect("INVARIANT: strings only"))
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("serveraddress", &self.serveraddress).finish_non_exhaustive()
    }
}

/// The parts of Docker's file that are about credentials.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Config {
    auths: HashMap<String, Auth>,
    creds_store: Option<String>,
    cred_helpers: HashMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_field_names, reason = "as the file names them")]
struct Auth {
    /// `user:password` in base64.
    auth: Option<String>,
    username: Option<String>,
    password: Option<String>,
    identitytoken: Option<String>,
}

/// The answer of a credential helper.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HelperAnswer {
    username: String,
    secret: String,
}

/// Finds the credentials for a registry. If they cannot be read, logs the reason and returns `None`. The pull might
/// work without them, and otherwise the registry reports that they are missing.
pub(super) async fn find(config_dir: &Path, registry: &str) -> Option<Credentials> {
    find_in(std::env::var_os(VARIABLE).as_deref().map(OsStr::as_encoded_bytes), config_dir, registry).await
}

async fn find_in(variable: Option<&[u8]>, config_dir: &Path, registry: &str) -> Option<Credentials> {
    if let Some(text) = variable.filter(|text| !text.is_empty())
        && let Some(found) = look_up(text, VARIABLE, registry).await
    {
        return Some(found);
    }
    let path = config_dir.join("config.json");
    let file = path.clone();
    match blocking(move || encoding::read(&file)).await {
        Ok(text) => look_up(text.as_bytes(), &path.display().to_string(), registry).await,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "Docker's config.json cannot be read: pulling without its credentials");
            None
        }
    }
}

async fn look_up(text: &[u8], source: &str, registry: &str) -> Option<Credentials> {
    // The parser's message could quote the text, so only the line is logged.
    let config: Config = match serde_json::from_slice(text) {
        Ok(config) => config,
        Err(error) => {
            let line = error.line();
            tracing::warn!(source, line, "Docker's credentials cannot be parsed: pulling without them");
            return None;
        }
    };
    let key = if DEFAULT_REGISTRY_HOSTS.contains(&registry) { DEFAULT_REGISTRY_KEY } else { registry };
    let helper = entry_for(&config.cred_helpers, key);
    if let Some(helper) = helper.or(config.creds_store.as_ref()) {
        match ask_helper(format!("docker-credential-{helper}").as_ref(), key).await {
            Ok(Some(credentials)) => return Some(credentials),
            Ok(None) => {} // the helper has no credentials for this registry
            Err(reason) => tracing::warn!(helper, registry, reason, "the credential helper did not answer"),
        }
    }
    from_file(&config, key)
}

fn from_file(config: &Config, key: &str) -> Option<Credentials> {
    let auth = entry_for(&config.auths, key)?;
    let decoded = auth.auth.as_ref().and_then(|auth| STANDARD.decode(auth.trim()).ok());
    let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok());
    let pair = decoded.as_deref().and_then(|pair| pair.split_once(':'));
    let username = pair.map(|(user, _)| user.to_owned()).or_else(|| auth.username.clone()).unwrap_or_default();
    // Strip the NUL bytes with which Docker pads the password.
    let password = pair.map(|(_, password)| password.trim_end_matches('\0').to_owned());
    let password = password.or_else(|| auth.password.clone()).unwrap_or_default();
    let identitytoken = auth.identitytoken.clone().unwrap_or_default();
    let is_empty = username.is_empty() && password.is_empty() && identitytoken.is_empty();
    let serveraddress = key.to_owned();
    (!is_empty).then_some(Credentials { username, password, identitytoken, serveraddress })
}

/// Finds a registry's entry by its exact key, or else by its host. Older versions of `docker` wrote a URL where newer
/// ones write the host.
fn entry_for<'a, T>(entries: &'a HashMap<String, T>, key: &str) -> Option<&'a T> {
    let others = entries.iter().filter(|(written, _)| host_of(written).eq_ignore_ascii_case(host_of(key)));
    // A hash map has no stable order, so choose the minimum to be deterministic.
    entries.get(key).or_else(|| others.min_by_key(|(written, _)| *written).map(|(_, entry)| entry))
}

fn host_of(written: &str) -> &str {
    let host = written.strip_prefix("https://").or_else(|| written.strip_prefix("http://")).unwrap_or(written);
    let host = host.split('/').next().unwrap_or(host);
    if DEFAULT_REGISTRY_HOSTS.contains(&host) { DEFAULT_REGISTRY_HOSTS[0] } else { host }
}

/// Runs `docker-credential-<helper> get` with the registry on its standard input.
async fn ask_helper(program: &Path, key: &str) -> Result<Option<Credentials>, String> {
    let mut child = Command::new(program)
        .arg("get")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| error.to_string())?;
    let mut stdin = child.stdin.take().expect("INVARIANT: piped above");
    let answer = async move {
        // Ignore a write error, because a credential helper that does not read its input might have exited already.
        // Only its output counts.
        let _ = stdin.write_all(key.as_bytes()).await;
        drop(stdin);
        child.wait_with_output().await
    };
    let answer = tokio::time::timeout(HELPER, answer).await;
    let output = answer.map_err(|_| format!("no answer in {} s", HELPER.as_secs()))?.map_err(|e| e.to_string())?;
    if !output.status.success() {
        // A helper exits with a failure status when it has no credentials. That case is not an error for us.
        let said = String::from_utf8_lossy(&output.stdout);
        return if said.contains("credentials not found") { Ok(None) } else { Err(output.status.to_string()) };
    }
    let answer: HelperAnswer =
        serde_json::from_slice(&output.stdout).map_err(|_| "its answer cannot be parsed".to_owned())?;
    let serveraddress = key.to_owned();
    let is_token = answer.username == "<token>";
    Ok(Some(if is_token {
        Credentials { username: String::new(), password: String::new(), identitytoken: answer.secret, serveraddress }
    } else {
        Credentials { username: answer.username, password: answer.secret, identitytoken: String::new(), serveraddress }
    }))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn config(text: &str) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("config.json"), text).unwrap();
        dir
    }

    async fn pair(dir: &tempfile::TempDir, registry: &str) -> Option<(String, String)> {
        pair_in(None, dir, registry).await
    }

    async fn pair_in(variable: Option<&str>, dir: &tempfile::TempDir, registry: &str) -> Option<(String, String)> {
        let found = find_in(variable.map(str::as_bytes), dir.path(), registry).await;
        found.map(|found| (found.username, found.password))
    }

    #[tokio::test]
    async fn credentials_are_read_from_the_file() {
        let auth = STANDARD.encode("me:se:cret?~\0\0");
        let dir = config(&format!(
            r#"{{"auths": {{"r.example:5000": {{"auth": "{auth}"}}, "https://old.example/v2/": {{"auth": "{auth}"}},
                "https://index.docker.io/v1/": {{"auth": "{auth}"}}, "empty.example": {{}}}}, "psFormat": "x"}}"#
        ));
        for registry in ["r.example:5000", "old.example", "docker.io"] {
            assert_eq!(pair(&dir, registry).await, Some(("me".into(), "se:cret?~".into())), "{registry}");
        }
        for registry in ["r.example", "empty.example", "else.example"] {
            assert_eq!(pair(&dir, registry).await, None, "{registry}");
        }
    }

    #[tokio::test]
    async fn a_missing_or_broken_file_means_none() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(pair(&dir, "r.example").await, None);
        assert_eq!(pair(&config("{\"auths\": ["), "r.example").await, None);
    }

    #[tokio::test]
    async fn docker_auth_config_comes_before_the_file() {
        let auths = |registry: &str, pair: &str| {
            format!(r#"{{"auths": {{"{registry}": {{"auth": "{}"}}}}}}"#, STANDARD.encode(pair))
        };
        let dir = config(&auths("r.example", "file:1"));
        let variable = auths("r.example", "variable:2");
        let found = |pair: Option<(String, String)>| pair.map(|(user, _)| user);
        assert_eq!(found(pair_in(Some(&variable), &dir, "r.example").await).as_deref(), Some("variable"));
        // The file still counts for other registries, and where the variable is empty or broken.
        for variable in [&auths("other.example", "variable:2"), "", "{"] {
            assert_eq!(found(pair_in(Some(variable), &dir, "r.example").await).as_deref(), Some("file"), "{variable}");
        }
        // CI systems set the variable without any config file.
        let nothing = tempfile::tempdir().unwrap();
        let hub = auths("https://index.docker.io/v1/", "hub:3");
        assert_eq!(found(pair_in(Some(&hub), &nothing, "docker.io").await).as_deref(), Some("hub"));
    }

    /// Runs a script as a credential helper. The script is called by its full path, because all tests of a process
    /// share `PATH`.
    async fn ask_script(script: &str) -> Result<Option<Credentials>, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("docker-credential-test");
        std::fs::write(&path, script).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
        loop {
            match ask_helper(&path, "r.example").await {
                // Retry. Another test forked while the script was open for writing, and its child closes the file in a
                // moment.
                Err(reason) if reason.contains("Text file busy") => tokio::task::yield_now().await,
                answer => return answer,
            }
        }
    }

    #[tokio::test]
    async fn a_helper_is_asked() {
        let found = ask_script(
            "#!/bin/sh\nread -r server || :\n[ \"$1 $server\" = \"get r.example\" ] || exit 3\n\
             echo '{\"ServerURL\":\"x\",\"Username\":\"me\",\"Secret\":\"pass\"}'\n",
        );
        let found = found.await.unwrap().unwrap();
        assert_eq!((found.username.as_str(), found.password.as_str()), ("me", "pass"));

        let token =
            ask_script("#!/bin/sh\necho '{\"Username\":\"<token>\",\"Secret\":\"t0\"}'\n").await.unwrap().unwrap();
        assert_eq!((token.username.as_str(), token.identitytoken.as_str()), ("", "t0"));
    }

    #[tokio::test]
    async fn a_helper_without_credentials_differs_from_a_broken_one() {
        let none = ask_script("#!/bin/sh\necho 'credentials not found in native keychain'\nexit 1\n").await;
        assert_eq!(none, Ok(None));
        assert!(ask_script("#!/bin/sh\nexit 1\n").await.is_err());
        let leaky = ask_script("#!/bin/sh\necho 'hunter2 {'\n").await.unwrap_err();
        assert!(!leaky.contains("hunter2"), "{leaky}");
    }

    #[test]
    fn a_secret_is_not_shown_and_the_header_is_safe_in_urls() {
        let credentials = Credentials {
            username: "me".to_owned(),
            password: "~~~???>>>".to_owned(),
            identitytoken: String::new(),
            serveraddress: "r.example".to_owned(),
        };
        assert!(!format!("{credentials:?}").contains('~'));
        let header = credentials.header();
        assert!(!header.contains(['+', '/']), "{header}");
        let back: serde_json::Value = serde_json::from_slice(&URL_SAFE.decode(header).unwrap()).unwrap();
        assert_eq!(back["password"], "~~~???>>>");
    }

    #[tokio::test]
    async fn the_default_registry_is_found_under_each_of_its_names() {
        for written in DEFAULT_REGISTRY_HOSTS.into_iter().chain([DEFAULT_REGISTRY_KEY, "https://docker.io"]) {
            let dir = config(&format!(r#"{{"auths": {{"{written}": {{"username": "u", "password": "p"}}}}}}"#));
            for registry in DEFAULT_REGISTRY_HOSTS {
                assert_eq!(find_in(None, dir.path(), registry).await.unwrap().password, "p", "{written}");
            }
            assert_eq!(find_in(None, dir.path(), "docker.io.example").await, None);
        }
    }
}
