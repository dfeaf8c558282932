//! The command line. `docs/reference/cli.md` is its reference.

// Clap prints these doc comments verbatim as help, where backticks and angle brackets would be noise.
#![allow(clippy::doc_markdown)]

mod backup;
#[cfg(has_worker)]
mod capacity;
mod cleanup;
mod containers;
mod control;
mod daemons;
mod datasets;
#[cfg(has_worker)]
mod guards;
mod help;
mod help_groups;
#[cfg(has_worker)]
mod images;
mod ls;
mod project;
mod repositories;
mod rows;
mod sandboxes;
mod secrets;
mod service;
mod webhooks;
#[cfg(has_worker)]
mod worker;

use std::path::PathBuf;
use std::sync::LazyLock;

use clap::builder::TypedValueParser as _;
use clap::{Arg, ArgGroup, Args, Parser, Subcommand, ValueEnum};
use longshore_protocol::RunId;

pub(crate) use self::backup::{BackupArgs, RestoreArgs};
#[cfg(has_worker)]
pub(crate) use self::capacity::CapacityArgs;
pub(crate) use self::cleanup::{GcArgs, KeepArgs, PinArgs, SnapshotsArgs};
pub(crate) use self::containers::{DockerApiArgs, ImagesArgs, ImagesCommand};
pub(crate) use self::control::{ApproveArgs, CancelArgs, Only, RepeatArgs, RetryArgs};
use self::daemons::SLOTS_MAX;
pub(crate) use self::daemons::{CoordinatorArgs, FleetArgs, HealthArgs, LogFormat, PlaceArgs};
pub(crate) use self::help::command;
pub(crate) use self::ls::LsArgs;
pub(crate) use self::project::{CompletionArgs, InitArgs, Language};
pub(crate) use self::repositories::{AddArgs, RepoArgs, RepoCommand};
pub(crate) use self::rows::{BatchArgs, ContainerArgs, RecordFormat, ResultsArgs, RowArgs, SelectArgs};
pub(crate) use self::sandboxes::{ExecPlace, NewSandbox, SandboxArgs, SandboxCommand};
pub(crate) use self::secrets::{SecretArgs, SecretCommand};
pub(crate) use self::service::{AuditArgs, DebugArgs, DrainArgs, PolicyArgs, PolicyCommand, TokenArgs, TokenCommand};
pub(crate) use self::webhooks::{WebhookArgs, WebhookCommand};
#[cfg(has_worker)]
pub(crate) use self::worker::{UpArgs, WorkerArgs};
#[cfg(not(has_worker))]
use crate::no_worker::{CapacityArgs, IgnoredArgs as UpArgs, IgnoredArgs as WorkerArgs};

/// The text for `--version`. It is stored in a static, because clap needs a `'static` string.
static VERSION: LazyLock<String> = LazyLock::new(longshore_protocol::version::full);

/// Runs steps in containers, on this machine or on a fleet of Docker hosts.
#[derive(Parser, Debug)]
#[command(name = "longshore", version = VERSION.as_str(), propagate_version = true)]
#[command(max_term_width = 100, arg_required_else_help = true)]
#[command(
    after_help = "Exit codes: 0 passed, 1 a step failed, 2 bad input, 3 infrastructure or no Docker, 130 cancelled."
)]
pub(crate) struct Cli {
    /// Text for people, or one JSON object per line
    #[arg(long, global = true, value_enum, default_value_t = Output::Text, value_name = "FORMAT")]
    pub(crate) output: Output,

    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    Text,
    Json,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Write a cached pipeline for the project in this directory
    Init(InitArgs),
    /// Run a pipeline on this machine; needs only a Docker Engine
    Run(RunArgs),
    /// Run a command for each row of a data file, on this machine or on a fleet
    Batch(Box<BatchArgs>),
    /// Start a coordinator, a worker and the web UI on this machine
    Up(UpArgs),
    /// Print the steps of a pipeline file without running them
    Plan(PlanArgs),
    /// Print the JSON Schema of pipeline files
    Schema,
    /// Save a fleet's address and token, so that other commands use that fleet
    Login(LoginArgs),
    /// Forget the saved fleet and its token
    Logout,
    /// Submit a pipeline to a fleet, or to `longshore up`
    Submit(SubmitArgs),
    /// Follow a run on a fleet until it finishes
    Watch(OneRunArgs),
    /// Print the output of a run's steps
    Logs(LogsArgs),
    /// Show a run and its steps
    Show(OneRunArgs),
    /// Summarise, print or compare the results of a run's rows
    Results(ResultsArgs),
    /// Download the outputs of a step
    Get(GetArgs),
    /// List runs, newest first
    Ls(LsArgs),
    /// Explain why a step is waiting, was retried, missed its cache, or ended as it did
    Why(WhyArgs),
    /// Open a shell in a container with the files of a finished or failed step
    Debug(DebugArgs),
    /// Connect repositories, so that their pushes, pull requests and schedules start runs
    Repo(RepoArgs),
    /// Create and use sandboxes, or point E2B's SDKs at them
    Sandbox(SandboxArgs),
    /// Serve Docker's API on a local socket, and run its containers on the fleet
    Docker(DockerApiArgs),
    /// Pull images onto the fleet
    Images(ImagesArgs),
    /// Retry the steps and rows of a run that did not pass, or resume an interrupted run
    Retry(RetryArgs),
    /// Submit a fleet's finished run again, as a new run
    Repeat(RepeatArgs),
    /// Approve a step that is waiting for approval on a fleet
    Approve(ApproveArgs),
    /// Cancel a run on a fleet, or some of its steps
    Cancel(CancelArgs),
    /// Replay the journal and compare the result with what ls and show print
    Replay(ReplayArgs),
    /// Set, list or remove a fleet's secrets
    Secret(SecretArgs),
    /// Send messages to a chat, or events to a program
    Webhook(WebhookArgs),
    /// Print the script that completes commands and flags in a shell
    Completion(CompletionArgs),
    /// List a fleet's workers
    Workers(Remote),
    /// Let a worker finish its running steps without taking new ones
    Drain(DrainArgs),
    /// Add, list or revoke a fleet's tokens
    Token(TokenArgs),
    /// Set or show who may use a fleet's pools, and what each pool allows
    Policy(PolicyArgs),
    /// Print who has started or changed runs, and who has changed the fleet's settings
    Audit(AuditArgs),
    /// List the snapshots on the hosts, and the runs that keep them
    Snapshots(SnapshotsArgs),
    /// Delete old runs now, and the snapshots and blobs that nothing refers to
    Gc(GcArgs),
    /// Protect a run and its logs from deletion, regardless of age
    Pin(PinArgs),
    /// Let a pinned run be deleted again
    Unpin(PinArgs),
    /// Check what Longshore needs, and say how to fix problems
    Doctor(DoctorArgs),
    /// Ask a coordinator or a worker whether it is ready; for health checks
    Health(HealthArgs),
    /// Copy a coordinator's database, blobs and logs into a directory, while it runs
    Backup(BackupArgs),
    /// Replace a stopped coordinator's state with a backup, and report what was restored
    Restore(RestoreArgs),
    /// Start a fleet's coordinator
    Coordinator(CoordinatorArgs),
    /// Start a worker of a fleet, beside a Docker Engine
    Worker(WorkerArgs),
}

/// Which coordinator to talk to.
#[derive(Args, Clone, Debug)]
pub(crate) struct Remote {
    /// Address of the fleet's coordinator, for example http://ci:7420, or `local` for this machine [default: the fleet
    /// of `longshore login`, or else `longshore up` if it is running]
    #[arg(long, global = true, env = "LONGSHORE_COORDINATOR", hide_env_values = true, value_name = "URL")]
    pub(crate) coordinator: Option<String>,

    /// Bearer token for the coordinator
    #[arg(long, global = true, env = "LONGSHORE_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    pub(crate) token: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct LoginArgs {
    /// Address of the fleet's coordinator [default: only print the saved address]
    pub(crate) url: Option<String>,

    /// Bearer token for the coordinator [default: ask for it, or read it from standard input]
    #[arg(long, value_name = "TOKEN", requires = "url")]
    pub(crate) token: Option<String>,
}

/// Which pipeline, with which parameters.
#[derive(Args, Debug)]
pub(crate) struct PipelineArgs {
    /// The pipeline file, YAML or JSON [default: the only one in .longshore/, or ci.yaml there]
    pub(crate) file: Option<PathBuf>,

    /// Give a parameter of the pipeline a value; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) set: Vec<(String, String)>,

    #[command(flatten)]
    pub(crate) select: SelectArgs,
}

fn parameter(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// The secrets, privileges and approvals that steps on this machine get.
#[derive(Args, Debug)]
pub(crate) struct GrantArgs {
    /// File of secrets, NAME=value on each line [default: only the environment]
    #[arg(long, env = "LONGSHORE_SECRETS_FILE", value_name = "FILE", value_parser = clap::builder::OsStringValueParser::new().map(PathBuf::from))]
    pub(crate) secrets_file: Option<PathBuf>,

    /// Allow privileged services and `docker: true`, which have root access to the Docker host
    #[arg(long, env = "LONGSHORE_ALLOW_PRIVILEGED", value_parser = switch)]
    pub(crate) allow_privileged: bool,

    /// Approve this step, or those that match a pattern; may be repeated [default: refuse all]
    #[arg(long, value_name = "STEP")]
    pub(crate) approve: Vec<String>,
    #[command(flatten)]
    pub(crate) capacity: CapacityArgs,
}

/// Renames the flags `--host-gpus` and `--host-dataset` to `--gpus` and `--dataset`. `longshore batch` keeps the longer
/// names, because there the short ones say what each row gets.
fn without_host_prefix(flag: Arg) -> Arg {
    match flag.get_id().as_str() {
        "host_gpus" => flag.long("gpus"),
        "host_dataset" => flag.long("dataset"),
        _ => flag,
    }
}

/// Parses a boolean strictly, so that a misspelt "no" in an environment variable cannot turn on a flag that grants
/// rights.
fn switch(text: &str) -> Result<bool, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" | "" => Ok(false),
        _ => Err("write true or false"),
    }
}

#[derive(Args, Debug)]
#[command(mut_args(without_host_prefix))]
pub(crate) struct RunArgs {
    #[command(flatten)]
    pub(crate) pipeline: PipelineArgs,

    /// Name of the run [default: the pipeline's name]
    #[arg(long)]
    pub(crate) name: Option<String>,

    /// Pull images again, run cached steps too, and replace their results
    #[arg(long)]
    pub(crate) no_cache: bool,

    #[command(flatten)]
    pub(crate) here: HereArgs,
}

/// How a new run runs on this machine.
#[derive(Args, Debug)]
pub(crate) struct HereArgs {
    /// How many steps run at the same time [default: number of cores]
    #[arg(long, env = "LONGSHORE_SLOTS", value_parser = clap::value_parser!(u32).range(1..=SLOTS_MAX))]
    pub(crate) slots: Option<u32>,

    /// Address of the Docker Engine [default: the one that the docker command uses]
    #[arg(long, env = "LONGSHORE_DOCKER", value_name = "ADDRESS")]
    pub(crate) docker: Option<String>,

    #[command(flatten)]
    pub(crate) grants: GrantArgs,

    #[command(flatten)]
    pub(crate) keep: KeepArgs,
}

#[derive(Args, Debug)]
pub(crate) struct PlanArgs {
    #[command(flatten)]
    pub(crate) pipeline: PipelineArgs,

    /// A table, the resolved pipeline as JSON, or a Graphviz graph
    #[arg(long, value_enum, default_value_t = PlanFormat::Text)]
    pub(crate) format: PlanFormat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum PlanFormat {
    Text,
    Json,
    Dot,
}

#[derive(Args, Debug)]
pub(crate) struct SubmitArgs {
    #[command(flatten)]
    pub(crate) pipeline: PipelineArgs,

    /// Follow the run until it finishes, and exit with its code
    #[arg(long)]
    pub(crate) watch: bool,

    /// Id of the run; submitting twice with the same id starts one run [default: a new id]
    #[arg(long, value_name = "UUID")]
    pub(crate) run_id: Option<RunId>,

    /// Pull images again, run cached steps too, and replace their results
    #[arg(long)]
    pub(crate) no_cache: bool,

    /// Name of the run [default: the pipeline's name]
    #[arg(long)]
    pub(crate) name: Option<String>,

    /// Give the run a label to find it by; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) label: Vec<(String, String)>,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("one").args(["step", "row"]).multiple(true))]
pub(crate) struct LogsArgs {
    /// The run: its id, its short id, its commit, or `last`
    #[arg(default_value = "last")]
    pub(crate) run: String,

    /// Print only this step's output, without the step's name before each line
    pub(crate) step: Option<String>,

    #[command(flatten)]
    pub(crate) row: RowArgs,

    /// Keep printing until the log is complete
    #[arg(short, long)]
    pub(crate) follow: bool,

    /// Print only this many lines from the end
    #[arg(long, value_name = "LINES")]
    pub(crate) tail: Option<u64>,

    /// Only this attempt of the step [default: all]
    #[arg(long, value_name = "N", requires = "one")]
    pub(crate) attempt: Option<u32>,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Args, Debug)]
pub(crate) struct OneRunArgs {
    /// The run: its id, its short id, its commit, or `last`
    #[arg(default_value = "last")]
    pub(crate) run: String,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Args, Debug)]
pub(crate) struct GetArgs {
    /// The run: its id, its short id, its commit, or `last`
    pub(crate) run: String,

    /// The step, or a matrix step: each of its instances gets a directory
    pub(crate) step: String,

    /// Download only this file or directory from the step's outputs [default: all]
    pub(crate) path: Option<PathBuf>,

    /// Directory to download into; created if missing
    #[arg(short = 'o', long, value_name = "DIR", default_value = ".")]
    pub(crate) dir: PathBuf,

    #[command(flatten)]
    pub(crate) row: RowArgs,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Args, Debug)]
pub(crate) struct WhyArgs {
    /// The run: its id, its short id, its commit, or `last`
    #[arg(default_value = "last")]
    pub(crate) run: String,

    /// Explain this step in full [default: briefly explain every step that is unfinished or did not pass]
    pub(crate) step: Option<String>,

    #[command(flatten)]
    pub(crate) row: RowArgs,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Args, Debug)]
pub(crate) struct ReplayArgs {
    /// The run: its id, its short id, its commit, or `last` [default: all runs]
    pub(crate) run: Option<String>,

    /// Directory of a coordinator, or state directory of runs on this machine [default: your state directory]
    #[arg(long, value_name = "DIR")]
    pub(crate) state: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct DoctorArgs {
    /// Address of the Docker Engine [default: the one that the docker command uses]
    #[arg(long, env = "LONGSHORE_DOCKER", value_name = "ADDRESS")]
    pub(crate) docker: Option<String>,

    /// Address of RabbitMQ [default: not checked]
    #[arg(long, env = "LONGSHORE_AMQP", hide_env_values = true, value_name = "URI")]
    pub(crate) amqp: Option<String>,

    /// Address of a coordinator's Postgres [default: not checked]
    #[arg(long, env = "LONGSHORE_DATABASE", hide_env_values = true, value_name = "URI")]
    pub(crate) database: Option<String>,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;

    #[test]
    fn the_command_line_is_consistent() {
        super::command().debug_assert();
    }

    /// A command in a console block must be complete. A command in a sentence may lack arguments.
    #[test]
    fn every_command_in_the_docs_is_one() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let docs = walkdir::WalkDir::new(root.join("docs")).into_iter().map(|entry| entry.unwrap().into_path());
        let pages = docs.filter(|path| path.extension().is_some_and(|end| end == "md"));
        let pages = pages.chain(["README.md", "examples/README.md"].map(|page| root.join(page)));
        let text: String = pages.map(|page| std::fs::read_to_string(page).unwrap()).collect();
        let text = text + &super::help::EXAMPLES.replace("longshore ", "$ longshore ");
        let whole = text.lines().filter_map(|line| line.strip_prefix("$ longshore ")).map(|line| (line, true));
        let named = text.split("`longshore ").skip(1).filter_map(|rest| Some((rest.split_once('`')?.0, false)));
        let mut count = 0;
        for (line, is_whole) in whole.chain(named).filter(|(line, _)| !line.starts_with("COMMAND")) {
            // Quoted text counts as one word.
            let line: String =
                line.split('\'').enumerate().map(|(n, part)| if n % 2 == 0 { part } else { "x" }).collect();
            let words =
                line.split_whitespace().take_while(|word| !matches!(*word, "#" | "|" | "&&" | "<" | ">" | "..."));
            let parsed = super::command().try_get_matches_from(["longshore"].into_iter().chain(words));
            match parsed.map_err(|error| (error.kind(), error)) {
                Ok(_) | Err((ErrorKind::DisplayVersion | ErrorKind::DisplayHelp, _)) => count += 1,
                Err((ErrorKind::MissingRequiredArgument, _)) if !is_whole => {}
                Err((_, error)) => panic!("longshore {line}: {error}"),
            }
        }
        assert!(count > 50, "{count}");
    }
}
