//! The arguments of `longshore repo`, and the flags of those who serve repositories.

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
    /// Connect a repository, so that its pushes start runs; again to change its token or settings
    Add(AddArgs),
    /// List the repositories
    List,
    /// Show a repository: its pipelines, its problems, what waits for an approval, and its last events
    Show {
        /// Its address, or the end of its name
        repository: String,
    },
    /// Start a pipeline that has `manual` under `on`
    Run {
        /// Its address, or the end of its name
        repository: String,
        /// The name of a file in .longshore/
        file: String,
        /// A branch or a tag [default: the default branch]
        #[arg(long = "ref", value_name = "NAME")]
        reference: Option<String>,
        /// Give a parameter of the pipeline a value; may be repeated
        #[arg(long, value_name = "NAME=VALUE", value_parser = super::parameter)]
        set: Vec<(String, String)>,
        /// Follow the run until it is settled, and exit with its code
        #[arg(long)]
        watch: bool,
    },
    /// Let one commit of a first-time author's pull request run
    Approve {
        /// Its address, or the end of its name
        repository: String,
        /// The whole id of the commit
        commit: String,
    },
    /// Let people sign in with the forge of a repository; the client secret comes from standard input
    SignIn {
        /// Its address, or the end of its name
        repository: String,
        /// Client id of an OAuth 2 application at that forge
        #[arg(long, value_name = "ID")]
        client_id: String,
    },
    /// Remove a repository and its webhook; its runs stay
    Remove {
        /// Its address, or the end of its name
        repository: String,
    },
}

#[derive(Args, Debug)]
pub(crate) struct AddArgs {
    /// Its address for git
    pub(crate) url: String,
    /// Access token for the forge [default: asked for in a terminal; without one, any remote of git is polled]
    #[arg(long, env = "LONGSHORE_FORGE_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    pub(crate) forge_token: Option<String>,
    /// Id of a GitHub App, instead of a token
    #[arg(long, value_name = "ID", requires = "app_key")]
    pub(crate) app_id: Option<String>,
    /// File with that App's private key
    #[arg(long, value_name = "FILE", requires = "app_id")]
    pub(crate) app_key: Option<PathBuf>,
    /// What serves it: gitea (also Forgejo), github or git [default: found out]
    #[arg(long, value_name = "KIND", value_parser = forge)]
    pub(crate) forge: Option<ForgeKind>,
    /// Whose its runs are [default: the tenant of your own token]
    #[arg(long)]
    pub(crate) tenant: Option<String>,
    /// Let everybody read its runs and logs, while the forge lets everybody read it
    #[arg(long)]
    pub(crate) public: bool,
    /// How often to compare its refs [default: 15s; with a webhook 5m]
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub(crate) poll: Option<u64>,
    /// Register no webhook, although the coordinator has --public-url
    #[arg(long)]
    pub(crate) no_webhook: bool,
    /// Add it as a new repository, although another one was connected under its name
    #[arg(long)]
    pub(crate) reuse_name: bool,
}

/// How `coordinator` and `up` serve repositories.
#[derive(Args, Debug)]
pub(crate) struct ServedRepositories {
    /// Address at which forges and browsers reach the page, for webhooks and links [default: none; repositories are polled]
    #[arg(long, env = "LONGSHORE_PUBLIC_URL", value_name = "URL", value_parser = public_url)]
    public_url: Option<String>,
    /// Most that a repository's history may have, and the files of one commit
    #[arg(long, env = "LONGSHORE_REPOSITORY_BYTES", value_name = "SIZE", default_value = "4GiB", value_parser = size_bytes)]
    repository_bytes: u64,
}

impl ServedRepositories {
    /// `dir` is that of the coordinator.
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

/// An empty variable counts as none.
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
