//! The arguments of `longshore batch` and `results`, and the flags by which other commands choose rows.

use clap::{Args, ValueEnum};
use longshore_pipeline::REPEAT_MAX;

use super::{HereArgs, Remote, parameter};

/// Which rows run.
#[derive(Args, Debug)]
pub(crate) struct SelectArgs {
    /// Run only this many rows from the start of each data set
    #[arg(long, value_name = "ROWS", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: Option<u64>,

    /// Run only the rows with these keys
    #[arg(long, value_name = "KEY,...", value_delimiter = ',')]
    rows: Vec<String>,

    /// Run only the row with this key, which may contain commas; may be repeated
    #[arg(long, value_name = "KEY")]
    row: Vec<String>,
}

impl SelectArgs {
    /// The selected keys. An empty list selects all rows.
    pub(crate) fn keys(&self) -> Vec<String> {
        [&self.rows[..], &self.row].concat()
    }
}

/// Which row of a step a command is about.
#[derive(Args, Debug)]
pub(crate) struct RowArgs {
    /// For a step with rows: select the row with this key
    #[arg(long, value_name = "KEY")]
    pub(crate) row: Option<String>,

    /// Which repeat of the row given by --row [default: 1]
    #[arg(long, value_name = "N", requires = "row", value_parser = repeats())]
    pub(crate) repeat: Option<u32>,
}

fn repeats() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(REPEAT_MAX))
}

#[derive(Args, Debug)]
#[command(after_help = "The command finds its row as JSON in the file $LONGSHORE_ROW. ${{ row.FIELD }} works in its \
    arguments, and in --image, --env, --timeout, --memory, --cpus and --gpus. Lines of NAME=VALUE that it appends to \
    the file $LONGSHORE_OUTPUT are the row's values.")]
#[command(mut_arg("coordinator", |arg| arg.help("Address of the fleet's coordinator [default: run on this machine]")))]
#[command(mut_arg("approve", |arg| arg.hide(true)))] // a batch's steps never need approval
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

    /// Treat rows with the same key as samples of one task, and estimate pass@k over them
    #[arg(long)]
    pub(crate) samples: bool,

    /// Names of the columns of a CSV or TSV file that has no header
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub(crate) columns: Vec<String>,

    /// Whether the entries of a file that is a single JSON object are rows or columns [default: detected]
    #[arg(long, value_name = "KIND", value_parser = ["rows", "columns"])]
    pub(crate) entries: Option<String>,

    /// How many times each row runs [default: 1]
    #[arg(long, value_name = "N", value_parser = repeats())]
    pub(crate) repeat: Option<u32>,

    /// Maximum number of rows that run at once [default: as many as there are slots]
    #[arg(long, value_name = "ROWS", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) parallel: Option<u32>,

    /// Exit with 1 unless this share of the rows passes
    #[arg(long, value_name = "PERCENT", default_value = "0%")]
    pub(crate) min_passed: String,

    #[command(flatten)]
    pub(crate) select: SelectArgs,

    /// Cache the results of passed and failed rows, and do not run identical rows again
    #[arg(long)]
    pub(crate) cache: bool,

    /// Extra attempts for a row that fails [default: 0]
    #[arg(long, value_name = "N")]
    pub(crate) retry: Option<u32>,

    /// Group the summary by this field of the rows, or by values.NAME
    #[arg(long, value_name = "FIELD")]
    pub(crate) by: Option<String>,

    /// Name of the run [default: the file's name]
    #[arg(long)]
    pub(crate) name: Option<String>,

    /// Give the run a label to find it by; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) label: Vec<(String, String)>,

    #[command(flatten)]
    pub(crate) container: ContainerArgs,

    #[command(flatten)]
    pub(crate) here: HereArgs,

    #[command(flatten)]
    pub(crate) remote: Remote,

    /// Pool whose workers run the rows [default: default]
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

    /// Set an environment variable; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) env: Vec<(String, String)>,

    /// Give the command a secret as an environment variable; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) secret: Vec<String>,

    /// File, directory or pattern to save from each row, for `longshore get`; may be repeated
    #[arg(long, value_name = "PATH")]
    pub(crate) outputs: Vec<String>,

    /// Directory that the command starts in [default: the image's]
    #[arg(short, long, value_name = "DIR")]
    pub(crate) workdir: Option<String>,

    /// User to run as: a name or an id, optionally with :GROUP [default: the image's]
    #[arg(short, long)]
    pub(crate) user: Option<String>,

    /// Time limit for one row [default: 1h]
    #[arg(long, value_name = "DURATION")]
    pub(crate) timeout: Option<String>,

    /// Memory limit for one row, such as 512MiB [default: no limit]
    #[arg(long, value_name = "SIZE")]
    pub(crate) memory: Option<String>,

    /// CPU cores for one row, such as 0.5 [default: no limit]
    #[arg(long, value_name = "CORES")]
    pub(crate) cpus: Option<String>,

    /// Disk space that one row may write, such as 1GiB [default: no limit]
    #[arg(long, value_name = "SIZE")]
    pub(crate) disk: Option<String>,

    /// Number of GPUs that each row gets exclusively [default: 0]
    #[arg(long, value_name = "N")]
    pub(crate) gpus: Option<String>,

    /// Mount this shared data set, read-only; may be repeated [default path: /data/NAME]
    #[arg(long, value_name = "NAME[:PATH]", value_parser = super::datasets::mount)]
    pub(crate) dataset: Vec<longshore_protocol::features::DatasetMount>,

    /// Network access: none, internet (public addresses only), or bridge (everything that the Docker Engine can reach)
    /// [default: none]
    #[arg(long)]
    pub(crate) network: Option<String>,

    /// Allow network access only to this host, such as example.org or '*.example.net'; may be repeated
    #[arg(long, value_name = "HOST", conflicts_with = "network")]
    pub(crate) allow_host: Vec<String>,

    /// Start a new container for each row, instead of resetting an earlier row's container
    #[arg(long)]
    pub(crate) fresh: bool,
}

/// Parses `DIR:TARGET`. The target must be an absolute path, so the text is split at the last `:/`, and `DIR` may
/// contain colons.
fn source(text: &str) -> Result<(String, String), &'static str> {
    let at = text.rfind(":/").filter(|at| *at > 0).ok_or("write DIR:TARGET with an absolute target, such as .:/src")?;
    Ok((text[..at].to_owned(), text[at + 1..].to_owned()))
}

#[derive(Args, Debug)]
pub(crate) struct ResultsArgs {
    /// The run: its id, its short id, its commit, or `last`
    #[arg(default_value = "last")]
    pub(crate) run: String,

    /// Only this step, or all instances of this matrix step [default: all steps with rows]
    pub(crate) step: Option<String>,

    /// Print one record for each row, in order, instead of a summary
    #[arg(long, value_enum)]
    pub(crate) format: Option<RecordFormat>,

    /// Group the summary by this field of the rows, or by values.NAME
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
