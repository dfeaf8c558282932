//! The filters of `longshore ls`.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use longshore_storage::store::runs::RunPhase;

use super::{Remote, parameter};

#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// Only runs with this text in their name, id, branch, tag or commit
    pub(crate) search: Option<String>,

    /// Only runs in this state
    #[arg(long, value_parser = states())]
    pub(crate) state: Option<RunPhase>,

    /// Only runs with this name
    #[arg(long)]
    pub(crate) name: Option<String>,

    /// Only runs of this repository, such as acme/app
    #[arg(long, value_name = "REPOSITORY")]
    pub(crate) repo: Option<String>,

    /// Only runs of this branch
    #[arg(long)]
    pub(crate) branch: Option<String>,

    /// Only runs of this author's commits
    #[arg(long)]
    pub(crate) author: Option<String>,

    /// Only runs with this label; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) label: Vec<(String, String)>,

    /// List the runs that host sandboxes instead
    #[arg(long)]
    pub(crate) sandboxes: bool,

    /// Maximum number of runs to list
    #[arg(long, default_value_t = 20, value_name = "RUNS", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) limit: u32,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

fn states() -> impl TypedValueParser<Value = RunPhase> {
    let words = PossibleValuesParser::new(["running", "passed", "failed", "timed_out", "infra", "cancelled"]);
    words.try_map(|word| serde_json::from_value(word.replace("running", "open").into()))
}
