//! The arguments of `longshore sandbox`, and the sandbox flags of `coordinator` and `up`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use longshore_pipeline::{duration_ms, size_bytes};
use longshore_protocol::PoolName;
use longshore_sandboxes::SandboxConfig;

use super::Remote;

#[derive(Args, Debug)]
pub(crate) struct SandboxArgs {
    #[command(subcommand)]
    pub(crate) command: SandboxCommand,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Subcommand, Debug)]
pub(crate) enum SandboxCommand {
    /// Print the variables that point E2B's SDKs at this coordinator: eval "$(longshore sandbox env)"
    Env,
    /// Start a sandbox, and print its id
    Create(Box<NewSandbox>),
    /// Run a command in a sandbox; the exit code is the command's
    Exec {
        #[command(flatten)]
        at: ExecPlace,

        /// The program and its arguments
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Open a shell in a sandbox
    Shell(ExecPlace),
    /// Copy a file into a sandbox or out of one
    Cp {
        /// Source: a local FILE, or SANDBOX:PATH
        from: String,
        /// Destination: a local FILE, or SANDBOX:PATH; either the source or the destination must be in a sandbox
        to: String,
    },
    /// List the sandboxes, newest first
    Ls,
    /// Start new sandboxes with a copy of a sandbox's files, and print their ids
    Fork {
        /// Id of the sandbox, or a unique suffix of it
        sandbox: String,

        /// How many sandboxes to start
        #[arg(long, default_value_t = 1)]
        count: u32,

        /// Kill the new sandboxes after this time
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration_ms)]
        timeout: u64,
    },
    /// Kill sandboxes
    Rm {
        /// Ids of the sandboxes, or unique suffixes of them
        #[arg(required = true)]
        sandboxes: Vec<String>,
    },
}

#[derive(Args, Debug)]
pub(crate) struct NewSandbox {
    /// A template, an image, or run:ID/STEP for the files of a step
    #[arg(default_value = "base", conflicts_with = "file")]
    pub(crate) template: String,

    /// Kill the sandbox after this time
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration_ms)]
    pub(crate) timeout: u64,

    /// Set an environment variable for the sandbox's commands
    #[arg(long, value_name = "NAME=VALUE", value_parser = variable)]
    pub(crate) env: Vec<(String, String)>,

    /// Network access: none, internet, or the hosts that the sandbox may reach
    #[arg(long, value_name = "HOST,...", value_delimiter = ',', default_value = "internet")]
    pub(crate) network: Vec<String>,

    /// Memory limit of the sandbox, and of each service that has none [default: the template's]
    #[arg(long, value_name = "SIZE", value_parser = size_bytes)]
    pub(crate) memory: Option<u64>,

    /// CPU limit in cores [default: the template's]
    #[arg(long, value_name = "CORES")]
    pub(crate) cpus: Option<f64>,

    /// Size of /dev/shm
    #[arg(long, value_name = "SIZE", value_parser = size_bytes)]
    pub(crate) shm: Option<u64>,

    /// Reserve this many of the host's GPUs
    #[arg(long, value_name = "COUNT")]
    pub(crate) gpus: Option<u32>,

    /// Run in this pool instead of the coordinator's pool for sandboxes
    #[arg(long)]
    pub(crate) pool: Option<PoolName>,

    /// Keep this directory on the host, like a step's `caches`
    #[arg(long, value_name = "PATH[=KEY]")]
    pub(crate) cache: Vec<String>,

    /// Mount this shared data set, read-only; may be repeated [default path: /data/NAME]
    #[arg(long, value_name = "NAME[:PATH]", value_parser = super::datasets::mount)]
    pub(crate) dataset: Vec<longshore_protocol::features::DatasetMount>,

    /// Give the sandbox its own Docker Engine; the worker needs --allow-privileged
    #[arg(long)]
    pub(crate) docker: bool,

    /// Image of that Engine [default: docker:dind]
    #[arg(long, value_name = "IMAGE", requires = "docker")]
    pub(crate) docker_image: Option<String>,

    /// Run the image's ENTRYPOINT and CMD in the background
    #[arg(long, conflicts_with = "compose")]
    pub(crate) entrypoint: bool,

    /// Run an image beside the sandbox, which reaches it by this name
    #[arg(long, value_name = "NAME=IMAGE", value_parser = variable, conflicts_with = "compose")]
    pub(crate) service: Vec<(String, String)>,

    /// Build the sandbox's image from this Dockerfile
    #[arg(long, value_name = "FILE", group = "file")]
    pub(crate) dockerfile: Option<PathBuf>,

    /// Start the services of this compose file
    #[arg(long, value_name = "FILE", group = "file")]
    pub(crate) compose: Option<PathBuf>,

    /// The service in which commands run [default: `default`, `main` or the first]
    #[arg(long, value_name = "SERVICE", requires = "compose")]
    pub(crate) main: Option<String>,

    /// The directory to upload, which is also a Dockerfile's context [default: the file's]
    #[arg(long, value_name = "DIR", requires = "file")]
    pub(crate) project: Option<PathBuf>,

    /// Set a variable of the compose file, or an argument of the Dockerfile
    #[arg(long, value_name = "NAME=VALUE", value_parser = variable, requires = "file")]
    pub(crate) set: Vec<(String, String)>,

    /// Also keep all this as a template, except for --timeout, --env and --network
    #[arg(long, value_name = "NAME")]
    pub(crate) save_as: Option<String>,
}

/// Where a command runs.
#[derive(Args, Debug)]
pub(crate) struct ExecPlace {
    /// Run as this user [default: the template's]
    #[arg(long)]
    pub(crate) user: Option<String>,

    /// Run in this directory [default: the template's]
    #[arg(long, value_name = "DIR")]
    pub(crate) workdir: Option<String>,

    /// Id of the sandbox, or a unique suffix of it; ID-SERVICE for one of its services
    pub(crate) sandbox: String,
}

/// How a coordinator serves sandboxes.
#[derive(Args, Clone, Debug)]
#[expect(clippy::struct_field_names, reason = "they are the flags")]
pub(crate) struct ServedArgs {
    /// Image of the sandbox template `base`; it needs /bin/bash
    #[arg(long, env = "LONGSHORE_SANDBOX_IMAGE", value_name = "IMAGE", default_value = "python:3.11-slim")]
    sandbox_image: String,

    /// Memory limit of a sandbox whose template has none
    #[arg(long, env = "LONGSHORE_SANDBOX_MEMORY", value_name = "SIZE", default_value = "512MiB", value_parser = size_bytes)]
    sandbox_memory: u64,

    /// Overcommit memory: admit this many times the number of sandboxes that would fit by their memory limits
    #[arg(long, env = "LONGSHORE_SANDBOX_OVERCOMMIT", value_name = "TIMES", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    sandbox_overcommit: u32,

    /// The most containers that a worker starts in advance for the sandboxes of one image
    #[arg(long, env = "LONGSHORE_SANDBOX_SPARES", value_name = "COUNT", default_value_t = 8, value_parser = clap::value_parser!(u32).range(..=64))]
    sandbox_spares: u32,

    /// How many commands of each sandbox are recorded for the web UI; 0 records none
    #[arg(long, env = "LONGSHORE_SANDBOX_HISTORY", value_name = "COMMANDS", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(..=10_000))]
    sandbox_history: u32,

    /// Also serve sandboxes at api.DOMAIN and PORT-ID.DOMAIN
    #[arg(long, env = "LONGSHORE_SANDBOX_DOMAIN", value_name = "DOMAIN")]
    sandbox_domain: Option<String>,
}

impl ServedArgs {
    pub(crate) fn config(&self, pool: PoolName) -> SandboxConfig {
        SandboxConfig {
            image: self.sandbox_image.clone(),
            pool,
            memory_bytes: self.sandbox_memory,
            overcommit: self.sandbox_overcommit,
            spares: self.sandbox_spares,
            history: self.sandbox_history,
            domain: self.sandbox_domain.clone().filter(|domain| !domain.is_empty()),
        }
    }
}

fn variable(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())).ok_or("write NAME=VALUE")
}
