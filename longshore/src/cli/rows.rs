//! The arguments of `longshore batch` and `results`, and the flags by which other commands choose rows.

use clap::{Args, ValueEnum};
use longshore_pipeline::REPEAT_MAX;

use super::{HereArgs, Remote, parameter};

/// Which rows run.
#[derive(Args, Debug)]
pub(crate) struct SelectArgs {
    /// Only the first rows of each data set, this many
    #[arg(long, value_name = "ROWS", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: Option<u64>,

    /// Only the rows with these keys
    #[arg(long, value_name = "KEY,...", value_delimiter = ',')]
    rows: Vec<String>,

    /// The same for one key, which may have commas; may be repeated
    #[arg(long, value_name = "KEY")]
    row: Vec<String>,
}

impl SelectArgs {
    /// Empty: all rows.
    pub(crate) fn keys(&self) -> Vec<String> {
        [&self.rows[..], &self.row].concat()
    }
}

/// Which row of a step a command is about.
#[derive(Args, Debug)]
pub(crate) struct RowArgs {
    /// Of a step with rows: the row with this key
    #[arg(long, value_name = "KEY")]
    pub(crate) row: Option<String>,

    /// Which repeat of that row [default: 1]
    #[arg(long, value_name = "N", requires = "row", value_parser = repeats())]
    pub(crate) repeat: Option<u32>,
}

fn repeats() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(REPEAT_MAX))
}

#[derive(Args, Debug)]
#[command(after_help = "The command finds its row as JSON in the file $LONGSHORE_ROW. ${{ row.FIELD }} works in its \
    words, and in --image, --env, --timeout, --memory, --cpus and --gpus. Lines of NAME=VALUE that it appends to the file \
    $LONGSHORE_OUTPUT are the row's values.")]
#[command(mut_arg("coordinator", |arg| arg.help("Address of the fleet's coordinator [default: run on this machine]")))]
#[command(mut_arg("approve", |arg| arg.hide(true)))] // its steps ask for none
pub(crate) struct BatchArgs {
    /// The rows: Parquet, JSON, JSON lines, CSV or TSV; a directory or a pattern of shards; - for stdin
    pub(crate) file: String,

    /// Program to run for each row, with its arguments
    #[arg(last = true, required = true)]
    pub(crate) command: Vec<String>,

    /// Image that the command runs in
    #[arg(long)]
    pub(crate) image: String,

    /// Field that identifies a row [default: its number]
    #[arg(long, value_name = "FIELD")]
    pub(crate) key: Option<String>,

    /// Take rows with the same key for samples of one task, and estimate pass@k over them
    #[arg(long)]
    pub(crate) samples: bool,

    /// Names of the columns of a CSV or TSV file that has no header
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub(crate) columns: Vec<String>,

    /// What the entries are if the file is one JSON object [default: found from the file]
    #[arg(long, value_name = "KIND", value_parser = ["rows", "columns"])]
    pub(crate) entries: Option<String>,

    /// How often each row runs [default: 1]
    #[arg(long, value_name = "N", value_parser = repeats())]
    pub(crate) repeat: Option<u32>,

    /// How many rows run at once at most [default: as many as there are slots]
    #[arg(long, value_name = "ROWS", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) parallel: Option<u32>,

    /// Exit with 1 unless this share of the rows passes
    #[arg(long, value_name = "PERCENT", default_value = "0%")]
    pub(crate) min_passed: String,

    #[command(flatten)]
    pub(crate) select: SelectArgs,

    /// Keep the results of rows that pass, and do not run equal rows again
    #[arg(long)]
    pub(crate) cache: bool,

    /// Extra attempts for a row that fails [default: 0]
    #[arg(long, value_name = "N")]
    pub(crate) retry: Option<u32>,

    /// In the summary, a line for each value of this field
    #[arg(long, value_name = "FIELD")]
    pub(crate) by: Option<String>,

    /// Name of the run [default: that of the file]
    #[arg(long)]
    pub(crate) name: Option<String>,

    /// Give the run a label to find it by; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) label: Vec<(String, String)>,

    #[command(flatten, next_help_heading = "The container")]
    pub(crate) container: ContainerArgs,

    #[command(flatten, next_help_heading = "Without a coordinator")]
    pub(crate) here: HereArgs,

    #[command(flatten, next_help_heading = "On a fleet")]
    pub(crate) remote: Remote,

    /// The workers that may run the rows [default: default]
    #[arg(long, value_name = "NAME")]
    pub(crate) pool: Option<String>,
}

/// The keys of a step that `longshore batch` has flags for. The planner checks their values.
#[derive(Args, Debug)]
pub(crate) struct ContainerArgs {
    /// Copy the content of a directory into the container; may be repeated
    #[arg(long, value_name = "DIR:TARGET", value_parser = source)]
    pub(crate) source: Vec<(String, String)>,

    /// Shell script that runs once, after --source; each row starts from its files
    #[arg(long, value_name = "SCRIPT")]
    pub(crate) prepare: Option<String>,

    /// Set a variable; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) env: Vec<(String, String)>,

    /// Give the command a secret as a variable; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) secret: Vec<String>,

    /// File, directory or pattern that each row hands out, for `longshore get`; may be repeated
    #[arg(long, value_name = "PATH")]
    pub(crate) outputs: Vec<String>,

    /// Directory that the command starts in [default: the image's]
    #[arg(short, long, value_name = "DIR")]
    pub(crate) workdir: Option<String>,

    /// Name or id, with or without :GROUP [default: the image's]
    #[arg(short, long)]
    pub(crate) user: Option<String>,

    /// Limit for one row [default: 1h]
    #[arg(long, value_name = "DURATION")]
    pub(crate) timeout: Option<String>,

    /// Memory of one row, such as 512MiB [default: no limit]
    #[arg(long, value_name = "SIZE")]
    pub(crate) memory: Option<String>,

    /// Cores of one row, such as 0.5 [default: no limit]
    #[arg(long, value_name = "CORES")]
    pub(crate) cpus: Option<String>,

    /// What one row may write, such as 1GiB [default: no limit]
    #[arg(long, value_name = "SIZE")]
    pub(crate) disk: Option<String>,

    /// Devices that each row has for itself [default: 0]
    #[arg(long, value_name = "N")]
    pub(crate) gpus: Option<String>,

    /// none; internet for public addresses; bridge for all that the Engine reaches [default: none]
    #[arg(long)]
    pub(crate) network: Option<String>,

    /// Reach only this host, such as example.org or '*.example.net'; may be repeated
    #[arg(long, value_name = "HOST", conflicts_with = "network")]
    pub(crate) allow_host: Vec<String>,

    /// Start a new container for each row, instead of resetting that of an earlier one
    #[arg(long)]
    pub(crate) fresh: bool,
}

/// The target is absolute, so a directory's name may have colons.
fn source(text: &str) -> Result<(String, String), &'static str> {
    let at = text.rfind(":/").filter(|at| *at > 0).ok_or("write DIR:TARGET with an absolute target, such as .:/src")?;
    Ok((text[..at].to_owned(), text[at + 1..].to_owned()))
}

#[derive(Args, Debug)]
pub(crate) struct ResultsArgs {
    /// Id of the run, a unique prefix of it, or last
    #[arg(default_value = "last")]
    pub(crate) run: String,

    /// Only this step, or all instances of this matrix step [default: all steps with rows]
    pub(crate) step: Option<String>,

    /// Print one record for each row, in order, instead of a summary
    #[arg(long, value_enum)]
    pub(crate) format: Option<RecordFormat>,

    /// In the summary, a line for each value of this field of the rows
    #[arg(long, value_name = "FIELD", conflicts_with = "format")]
    pub(crate) by: Option<String>,

    /// List the rows that newly fail and newly pass since this earlier run
    #[arg(long, value_name = "RUN", conflicts_with_all = ["format", "by"])]
    pub(crate) against: Option<String>,

    #[command(flatten)]
    pub(crate) remote: Remote,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum RecordFormat {
    /// One JSON object per line
    Jsonl,
    /// With a header, for spreadsheets
    Csv,
    /// XML, for CI systems
    Junit,
}
