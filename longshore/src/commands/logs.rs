//! `longshore logs RUN [STEP]`: prints the output of steps.

use longshore_client::logs::LogItem;
use longshore_client::{Client, LogQuery};
use longshore_core::view::RunView;
use longshore_protocol::{Attempt, StepName};

use super::row_name::{find_row, require_one};
use super::step_name::known_name;
use crate::cli::{LogsArgs, Output};
use crate::failure::Failure;
use crate::render::lines::LinePrinter;
use crate::render::rows::members;
use crate::render::style::{Colour, Style};
use crate::render::{json, screen};
use crate::runs;

/// How much output is buffered before a write: as much as a pipe accepts at once.
const WRITE_BYTES: usize = 64 * 1024;

pub(super) async fn run(args: LogsArgs, output: Output) -> Result<u8, Failure> {
    let (runs, run) = runs::find(&args.remote, &args.run).await?;
    let client = runs.client(run)?;
    let is_one = args.step.is_some() || args.row.row.is_some();
    let view = client.run(run).await?;
    let step = if is_one { Some(name_of_log(&client, &view, &args).await?) } else { None };
    if !is_one && members(&view).next().is_some() {
        screen::note("longshore: the logs of rows are left out; name a step, and a row with --row KEY");
    }
    let mut printer = LogPrinter::new(step.is_none());
    let query = LogQuery { step, attempt: args.attempt.map(Attempt), tail: args.tail, follow: args.follow };
    let mut log = client.logs(run, &query);
    let mut out = Vec::new();
    loop {
        let item = log.next_item().await?;
        match output {
            Output::Text => printer.push(&item, &mut out),
            Output::Json => json::push_log(&item, &mut out),
        }
        let is_end = matches!(item, LogItem::End);
        // Batch the writes while more lines are ready, but never delay the last available line.
        if is_end || !log.has_next() || out.len() >= WRITE_BYTES {
            printer.lines.flush(&mut out)?;
        }
        if is_end {
            return Ok(0);
        }
    }
}

/// Resolves the arguments to the name of the log to print. The log belongs to a step, a rebuild of a step, or a data
/// row.
async fn name_of_log(client: &Client, view: &RunView, args: &LogsArgs) -> Result<String, Failure> {
    if let Some(row) = find_row(client, view, args.step.as_deref(), &args.row).await? {
        return Ok(row.step.to_string());
    }
    let name = known_name(args.step.as_deref().unwrap_or_default(), view)?;
    view.steps.iter().filter(|step| step.step.as_str() == name).try_for_each(|step| require_one(step, "log"))?;
    Ok(name.to_owned())
}

/// Prints a log as text.
struct LogPrinter {
    style: Style,
    lines: LinePrinter,
    /// Whether each line begins with its step's name. Without names, a pipe gets exactly the bytes that the step wrote.
    with_names: bool,
}

impl LogPrinter {
    fn new(with_names: bool) -> Self {
        let style = Style::detect();
        Self { style, lines: LinePrinter::new(style), with_names }
    }

    fn push(&mut self, item: &LogItem, out: &mut Vec<u8>) {
        match item {
            LogItem::Lines(lines) => self.lines.lines(lines, self.prefix(&lines.step).as_deref(), out),
            LogItem::Partial(line) => self.lines.partial(line, self.prefix(&line.step).as_deref(), out),
            LogItem::Gap(gap) => {
                self.lines.begin_line(out);
                let prefix = self.prefix(&gap.step).unwrap_or_default();
                out.extend(format!("{prefix}{}\n", self.style.paint(Colour::Yellow, &gap.text)).into_bytes());
            }
            LogItem::End => {
                self.lines.clear_partials();
                if self.with_names {
                    self.lines.begin_line(out);
                }
            }
        }
    }

    fn prefix(&self, step: &StepName) -> Option<String> {
        let step = step.as_str();
        let separator = self.style.paint(Colour::Dim, "|");
        self.with_names.then(|| format!("{} {separator} ", self.style.paint(Colour::Cyan, step)))
    }
}
