//! The arguments of `longshore sandbox`, and what `coordinator` and `up` take for sandboxes.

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

        /// End it after this time
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration_ms)]
        timeout: u64,

        /// A variable for its commands
        #[arg(long, value_name = "NAME=VALUE", value_parser = variable)]
        env: Vec<(String, String)>,

        /// none, internet, or the hosts that it may reach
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
        /// FILE, or SANDBOX:PATH
        from: String,
        /// Likewise; one of the two is in a sandbox
        to: String,
    },
    /// List the sandboxes, newest first
    Ls,
    /// Start sandboxes with a copy of one's files, and print their ids
    Fork {
        /// Its id, or a unique end of it
        sandbox: String,

        /// How many
        #[arg(long, default_value_t = 1)]
        count: u32,

        /// End them after this time
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration_ms)]
        timeout: u64,
    },
    /// End sandboxes
    Rm {
        /// Their ids, or unique ends of them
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

    /// Its id, or a unique end of it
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

    /// Admit so many times as many sandboxes as their memory limits allow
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
