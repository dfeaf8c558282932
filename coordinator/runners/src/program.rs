//! Adds a Git host's runner program to a label's image, and keeps it current.

use std::fmt::Display;
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use longshore_protocol::http;
use longshore_protocol::process::wall_ms;
use longshore_protocol::secret::SecretValue;
use longshore_repositories::forges::Forge;
use longshore_sandboxes::SandboxError;
use reqwest::header::{ETAG, LAST_MODIFIED};
use reqwest::{Method, Response};
use tokio_util::bytes::Bytes;
use tokio_util::io::ReaderStream;
use tokio_util::sync::CancellationToken;

use crate::error::{Result, RunnerError};
use crate::fleet::{Fleet, as_root, script};
use crate::layers::{Layer, key_of};
use crate::profile::Profile;

/// After this time a layer is rebuilt, with the warm layers above it. That picks up an image whose tag has moved, and
/// empties caches that only ever grow.
const LIFETIME_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// How often a server is asked whether it has another version.
const CHECK_EVERY_MS: u64 = 60 * 60 * 1000;

/// A server that sends nothing for this long is given up.
const SILENCE_MAX: Duration = Duration::from_secs(30);

const INSTALL: &str = include_str!("scripts/install.sh");

/// The scripts that are installed beside the program: each file's name, followed by its text.
const SCRIPTS: &[&str] = &[
    "job-started.sh",
    include_str!("scripts/job-started.sh"),
    "job-ended",
    include_str!("scripts/job-ended.sh"),
    "share-workspace",
    include_str!("scripts/share-workspace.sh"),
    "agent.cjs",
    include_str!("scripts/agent.cjs"),
    "relay.cjs",
    include_str!("scripts/relay.cjs"),
    "engine.cjs",
    include_str!("scripts/engine.cjs"),
    "command.cjs",
    include_str!("scripts/command.cjs"),
];

/// Creates the directories in which the user `$1` runs jobs. A job's own container may have any user.
const DIRECTORIES: &str = r#"install -d -o "$1" /opt/longshore /opt/hostedtoolcache /var/run/act
install -d -o "$1" -m 777 /workspace"#;

/// Where the program comes from.
#[derive(Default)]
struct Source {
    /// A URL or an absolute path.
    address: String,
    token: Option<SecretValue>,
    sha256: String,
    /// Changes when the program does.
    version: String,
}

/// All repositories of a tenant on one Git host share the layer.
pub(crate) fn key(profile: &Profile) -> String {
    let Profile { repository, label, program, .. } = profile;
    let [pool, program] = [&label.pool, program].map(|it| it.as_deref().unwrap_or_default());
    key_of(
        &[&[repository.tenant.as_str(), &repository.forge_id(), &label.image, pool, program, INSTALL], SCRIPTS]
            .concat(),
    )
}

/// The label's image with the current program. If that cannot be had, an older program will do.
pub(crate) async fn layer(
    fleet: &Fleet,
    forge: &Forge,
    profile: &Profile,
    unwanted: &CancellationToken,
) -> Result<Layer> {
    let key = key(profile);
    let _alone = unwanted.run_until_cancelled(fleet.lock(&key)).await.ok_or(SandboxError::Abandoned)?;
    let known = fleet.layer(&key).await?;
    let is_file = profile.program.as_ref().is_some_and(|it| it.starts_with('/'));
    if let Some(layer) = known.clone().filter(|it| !is_file && wall_ms() < it.checked_at_ms + CHECK_EVERY_MS) {
        return Ok(layer);
    }
    let current = async {
        let source = Source::find(forge, profile).await?;
        match known.clone().filter(|it| it.version == source.version) {
            Some(layer) => Ok(layer),
            None => install(fleet, profile, source, unwanted).await,
        }
    };
    let layer = match (current.await, known) {
        (Err(error), Some(older)) if !unwanted.is_cancelled() => {
            tracing::warn!(%error, label = profile.name, "cannot install the current runner program");
            older
        }
        (current, _) => current?,
    };
    fleet.save_layer(&Layer { checked_at_ms: wall_ms(), ..layer.clone() }).await.map(|()| layer)
}

async fn install(fleet: &Fleet, profile: &Profile, source: Source, unwanted: &CancellationToken) -> Result<Layer> {
    let helper = fleet.create(profile.helper(None), unwanted).await?;
    let work = async {
        let owner = fleet.run(&helper, script("id -u", &[])).await?;
        fleet.run(&helper, as_root(script(DIRECTORIES, &[&owner]))).await?;
        fleet.upload(&helper, source.open().await?).await?;
        let kind = profile.repository.forge.to_string();
        fleet.run(&helper, script(INSTALL, &[&[kind.as_str(), &source.sha256], SCRIPTS].concat())).await?;
        Ok(fleet.sandboxes.files_of(&helper).await?)
    };
    let files = fleet.using(&helper, Box::pin(work)).await?;
    let now = wall_ms();
    Ok(Layer {
        key: key(profile),
        files,
        version: source.version,
        checked_at_ms: now,
        depth: 0,
        last_change: String::new(),
        expires_at_ms: now + LIFETIME_MS,
    })
}

impl Source {
    async fn find(forge: &Forge, profile: &Profile) -> Result<Self> {
        let Some(address) = profile.program.clone() else { return Self::offered(forge, profile).await };
        let mut source = Self { address, ..Self::default() };
        if source.address.starts_with('/') {
            let file = tokio::fs::metadata(&source.address).await.map_err(unreadable)?;
            source.version = format!("{} {:?}", file.len(), file.modified().ok());
        } else {
            // Signed addresses refuse `HEAD`. The body is not read.
            let response = source.request().await?;
            source.version = format!("{:?}", [ETAG, LAST_MODIFIED].map(|name| response.headers().get(name)));
        }
        Ok(source)
    }

    async fn offered(forge: &Forge, profile: &Profile) -> Result<Self> {
        let is_arm = profile.label.also.iter().any(|label| label.eq_ignore_ascii_case("arm64"));
        let architecture = if is_arm { "arm64" } else { "x64" };
        let offered = if profile.is_github() { forge.runner_download(architecture).await? } else { None };
        let unset = || RunnerError::Unusable(format!("the policy's `runners` needs `{}`", profile.repository.forge));
        let offered = offered.ok_or_else(unset)?;
        let sha256 = offered.sha256_checksum.unwrap_or_default();
        let version = format!("{} {sha256}", offered.download_url);
        Ok(Self { address: offered.download_url, token: offered.temp_download_token, sha256, version })
    }

    async fn open(&self) -> Result<BoxStream<'static, std::result::Result<Bytes, SandboxError>>> {
        if self.address.starts_with('/') {
            let file = tokio::fs::File::open(&self.address).await.map_err(unreadable)?;
            return Ok(ReaderStream::with_capacity(file, 1 << 18).map_err(unreadable).boxed());
        }
        Ok(self.request().await?.bytes_stream().map_err(unreadable).boxed())
    }

    async fn request(&self) -> Result<Response> {
        let client = http::for_address(&self.address).map_err(unreadable)?.connect_timeout(SILENCE_MAX);
        let request = client.read_timeout(SILENCE_MAX).build().map_err(unreadable)?.request(Method::GET, &self.address);
        let request = self.token.iter().fold(request, |request, token| request.bearer_auth(&token.0));
        let response = request.send().await.and_then(Response::error_for_status);
        Ok(response.map_err(|error| unreadable(http::first_cause(&error.without_url())))?)
    }
}

fn unreadable(error: impl Display) -> SandboxError {
    SandboxError::Invalid(format!("the coordinator cannot read the runner program: {error}"))
}
