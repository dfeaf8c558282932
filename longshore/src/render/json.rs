//! `--output json`: one object per line. `docs/reference/cli.md` lists them.

use std::io;

use longshore_client::feed::Update;
use longshore_client::logs::{LogItem, LogLines};
use longshore_core::view::{RunOutcome, RunSummary, RunView};
use longshore_wire::logs::event::LogLine;
use longshore_wire::runs::RunEvent;
use serde::Serialize;
use serde_json::Value;

use super::screen;

/// Prints an object on a line of its own.
pub(crate) fn print(kind: &str, value: &impl Serialize) -> io::Result<()> {
    screen::print(line(kind, value).as_bytes())
}

/// Formats a value as a JSON object on one line. The object starts with an extra field `type`, which is set to `kind`.
pub(crate) fn line(kind: &str, value: &impl Serialize) -> String {
    let mut object = serde_json::Map::new();
    object.insert("type".to_owned(), kind.into());
    match serde_json::to_value(value) {
        Ok(Value::Object(fields)) => object.extend(fields.into_iter().filter(|(name, _)| name != "type")),
        Ok(other) => drop(object.insert("value".to_owned(), other)),
        Err(error) => drop(object.insert("error".to_owned(), error.to_string().into())),
    }
    format!("{}\n", Value::Object(object))
}

/// One [`line()`] for each value.
pub(crate) fn lines(kind: &str, values: &[impl Serialize]) -> String {
    values.iter().map(|value| line(kind, value)).collect()
}

/// Like [`line`], with one additional field.
pub(crate) fn line_with(kind: &str, value: &impl Serialize, name: &str, field: impl Into<Value>) -> String {
    let mut value = serde_json::to_value(value).unwrap_or_default();
    if let Some(object) = value.as_object_mut() {
        object.insert(name.to_owned(), field.into());
    }
    line(kind, &value)
}

/// Formats a run's summary as one line of JSON.
pub(crate) fn run(summary: &RunSummary) -> String {
    line_with("run", summary, "interrupted", summary.interrupted)
}

/// Adds part of a log to `out`: an object for each line.
pub(crate) fn push_log(item: &LogItem, out: &mut Vec<u8>) {
    match item {
        LogItem::Lines(lines) => push_lines(lines, out),
        LogItem::Partial(partial) => out.extend(line("partial", partial).into_bytes()),
        LogItem::Gap(gap) => out.extend(line("gap", gap).into_bytes()),
        LogItem::End => {}
    }
}

/// Appends a JSON object for each log line. This avoids the slower [`line`], because a log can have millions of lines.
fn push_lines(lines: &LogLines, out: &mut Vec<u8>) {
    #[derive(Serialize)]
    struct Typed {
        r#type: &'static str,
        #[serde(flatten)]
        line: LogLine,
    }
    for line in lines.lines() {
        serde_json::to_writer(&mut *out, &Typed { r#type: "line", line }).expect("a Vec takes every write");
        out.push(b'\n');
    }
}

/// Roughly how many bytes are printed in one write.
const WRITE_BYTES: usize = 1024 * 1024;

/// Prints a run's progress as JSON lines while the run is executing.
#[derive(Debug, Default)]
pub(crate) struct JsonProgress {
    run: Option<RunView>,
}

impl JsonProgress {
    /// Prints the updates. Every update is applied to the run's state, even if printing fails.
    pub(crate) fn print(&mut self, updates: Vec<Update>) -> io::Result<()> {
        let mut printed = Ok(());
        let mut out = Vec::new();
        for update in updates {
            match update {
                Update::Run(event) => out.extend(self.take_event(*event).into_bytes()),
                Update::Log(item) => push_log(&item, &mut out),
            }
            if out.len() >= WRITE_BYTES {
                printed = printed.and(screen::print(&out));
                out.clear();
            }
        }
        printed.and(screen::print(&out))
    }

    fn take_event(&mut self, event: RunEvent) -> String {
        match event {
            RunEvent::View { view } => {
                let steps = view.steps.iter().map(|step| line("step", step));
                let text = [line("run", &view.summary)].into_iter().chain(steps).collect();
                self.run = Some(view);
                text
            }
            RunEvent::Step { step } => {
                let text = line("step", &step);
                if let Some(run) = &mut self.run {
                    match run.steps.iter_mut().find(|known| known.step == step.step) {
                        Some(known) => *known = step,
                        // A step that is not in the list yet is a matrix instance that was created at run time, so add
                        // it.
                        None => run.steps.push(step),
                    }
                }
                text
            }
            RunEvent::Run { run: summary } => {
                let text = line("run", &summary);
                if let Some(run) = &mut self.run {
                    run.summary = summary;
                }
                text
            }
            RunEvent::End => String::new(),
        }
    }

    /// Prints the run with all its steps and the exit code.
    pub(crate) fn finish(&self) -> io::Result<()> {
        let Some(run) = &self.run else { return Ok(()) };
        let exit_code = run.summary.outcome.map(RunOutcome::exit_code);
        screen::print(line_with("result", run, "exit_code", exit_code).as_bytes())
    }

    /// The run's state according to the events received so far.
    pub(crate) fn run(&self) -> Option<&RunView> {
        self.run.as_ref()
    }
}
