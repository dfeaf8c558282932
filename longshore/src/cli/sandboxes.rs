//! The arguments of `longshore sandbox`, and the sandbox flags of `coordinator` and `up`.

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
    Create {
        /// A template, an image, or run:ID/STEP for the files of a step
        #[arg(default_value = "base")]
        template: String,

        /// Kill the sandbox after this time
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration_ms)]
        timeout: u64,

        /// Set an environment variable for the sandbox's commands
        #[arg(long, value_name = "NAME=VALUE", value_parser = variable)]
        env: Vec<(String, String)>,

        /// Network access: none, internet, or the hosts that the sandbox may reach
        #[arg(long, value_name = "HOST,...", value_delimiter = ',', default_value = "internet")]
        network: Vec<String>,
    },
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

/// Where a command runs.
#[derive(Args, Debug)]
pub(crate) struct ExecPlace {
    /// Run as this user [default: the template's]
    #[arg(long)]
    pub(crate) user: Option<String>,

    /// Run in this directory [default: the template's]
    #[arg(long, value_name = "DIR")]
    pub(crate) workdir: Option<String>,

    /// Id of the sandbox, or a unique suffix of it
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

    /// How many sandboxes are started in advance for each template in use
    #[arg(long, env = "LONGSHORE_SANDBOX_SPARES", value_name = "COUNT", default_value_t = 2, value_parser = clap::value_parser!(u32).range(..=64))]
    sandbox_spares: u32,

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
            domain: self.sandbox_domain.clone().filter(|domain| !domain.is_empty()),
        }
    }
}

fn variable(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())).ok_or("write NAME=VALUE")
}
