//! The arguments of `longshore repo`, and the repository flags of `coordinator` and `up`.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use longshore_documents::repositories::RepositoryConfig;
use longshore_pipeline::{duration_ms, size_bytes};
use longshore_wire::repositories::ForgeKind;
use reqwest::Url;

use super::Remote;

#[derive(Args, Debug)]
pub(crate) struct RepoArgs {
    #[command(subcommand)]
    pub(crate) command: RepoCommand,
    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Subcommand, Debug)]
pub(crate) enum RepoCommand {
    /// Connect a repository, so that its pushes start runs; run it again to change the repository's token or settings
    Add(AddArgs),
    /// List the repositories
    List,
    /// Show a repository: its pipelines, its problems, pending approvals, and its last events
    Show {
        /// The repository's URL, or the end of its name, such as OWNER/NAME
        repository: String,
    },
    /// Start a pipeline that has `manual` under `on`
    Run {
        /// The repository's URL, or the end of its name, such as OWNER/NAME
        repository: String,
        /// The name of a file in .longshore/
        file: String,
        /// A branch or a tag [default: the default branch]
        #[arg(long = "ref", value_name = "NAME")]
        reference: Option<String>,
        /// Give a parameter of the pipeline a value; may be repeated
        #[arg(long, value_name = "NAME=VALUE", value_parser = super::parameter)]
        set: Vec<(String, String)>,
        /// Follow the run until it finishes, and exit with its code
        #[arg(long)]
        watch: bool,
    },
    /// Approve one commit of a first-time contributor's pull request, so that it runs
    Approve {
        /// The repository's URL, or the end of its name, such as OWNER/NAME
        repository: String,
        /// The full id of the commit
        commit: String,
    },
    /// Let people sign in through a repository's Git host; the client secret comes from standard input
    SignIn {
        /// The repository's URL, or the end of its name, such as OWNER/NAME
        repository: String,
        /// Client id of an OAuth 2 application on the Git host
        #[arg(long, value_name = "ID")]
        client_id: String,
    },
    /// Empty the warm directories and the `actions/cache` entries of a repository's Actions jobs
    ClearCaches {
        /// The repository's URL, or the end of its name, such as OWNER/NAME
        repository: String,
    },
    /// Remove a repository and its webhook; its runs stay
    Remove {
        /// The repository's URL, or the end of its name, such as OWNER/NAME
        repository: String,
    },
}

#[derive(Args, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub(crate) struct AddArgs {
    /// The repository's clone URL
    pub(crate) url: String,
    /// Access token for the Git host [default: prompted for in a terminal; without a token, the repository is polled as
    /// a plain Git remote]
    #[arg(long, env = "LONGSHORE_FORGE_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    pub(crate) forge_token: Option<String>,
    /// Id of a GitHub App, instead of a token
    #[arg(long, value_name = "ID", requires = "app_key")]
    pub(crate) app_id: Option<String>,
    /// File with the GitHub App's private key
    #[arg(long, value_name = "FILE", requires = "app_id")]
    pub(crate) app_key: Option<PathBuf>,
    /// Kind of Git host: gitea (also for Forgejo), github or git [default: detected]
    #[arg(long, value_name = "KIND", value_parser = forge)]
    pub(crate) forge: Option<ForgeKind>,
    /// Tenant that owns the repository's runs [default: the tenant of your own token]
    #[arg(long)]
    pub(crate) tenant: Option<String>,
    /// Let anybody read the repository's runs and logs, as long as it is public on the Git host
    #[arg(long)]
    pub(crate) public: bool,
    /// How often to poll for changed branches and tags [default: 15s; with a webhook 5m]
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub(crate) poll: Option<u64>,
    /// Do not register a webhook, even if the coordinator has --public-url
    #[arg(long)]
    pub(crate) no_webhook: bool,
    /// Add the repository as a new one, even though a different repository was connected under the same name
    #[arg(long)]
    pub(crate) reuse_name: bool,
    /// Add all repositories of the organisation at URL
    #[arg(long)]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) runners: RunnerArgs,
}

#[derive(Args, Debug)]
pub(crate) struct RunnerArgs {
    /// Run the jobs of the repository's Actions workflows whose `runs-on` names a label of the policy
    #[arg(long)]
    pub(crate) runners: bool,
    /// Give jobs the warm directories even if the repository takes pull requests from forks, which can then read them
    #[arg(long, requires = "runners")]
    pub(crate) warm_for_forks: bool,
    /// Give jobs Docker even if the repository takes pull requests from forks, which are then root on your hosts
    #[arg(long, requires = "runners")]
    pub(crate) docker_for_forks: bool,
}

/// How `coordinator` and `up` serve repositories.
#[derive(Args, Debug)]
pub(crate) struct ServedRepositories {
    /// Address at which Git hosts and browsers reach this coordinator, for webhooks and links [default: none;
    /// repositories are polled]
    #[arg(long, env = "LONGSHORE_PUBLIC_URL", value_name = "URL", value_parser = public_url)]
    public_url: Option<String>,
    /// Size limit for a repository's history, and for the files of one commit
    #[arg(long, env = "LONGSHORE_REPOSITORY_BYTES", value_name = "SIZE", default_value = "4GiB", value_parser = size_bytes)]
    repository_bytes: u64,
}

impl ServedRepositories {
    /// Builds the repository configuration from these flags. `dir` is the coordinator's state directory.
    pub(crate) fn config(&self, dir: &Path) -> RepositoryConfig {
        RepositoryConfig {
            dir: std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned()).join("repositories"),
            public_url: self.public_url.clone().filter(|url| !url.is_empty()),
            bytes_max: self.repository_bytes,
        }
    }
}

fn forge(text: &str) -> Result<ForgeKind, &'static str> {
    text.to_lowercase().replace("forgejo", "gitea").parse().map_err(|_| "write gitea, github or git")
}

/// Parses `--public-url`. An empty value is accepted, and counts as unset.
fn public_url(text: &str) -> Result<String, &'static str> {
    let is_plain = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && !url.authority().contains('@')
            && url.query().or(url.fragment()).is_none()
    };
    match Url::parse(text).ok().filter(is_plain) {
        Some(url) => Ok(url.as_str().trim_end_matches('/').to_owned()),
        None if text.is_empty() => Ok(String::new()),
        None => Err("write https://HOST, perhaps with a port and a path"),
    }
}
