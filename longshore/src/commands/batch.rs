//! `longshore batch FILE --image IMAGE -- COMMAND`: runs a command for each row of a file, without a pipeline file.
//!
//! The flags become the text of a pipeline, so the planner checks them as it checks a file.

use std::fmt::Write as _;
use std::path::Path;

use longshore_pipeline::{self as pipeline, Pipeline, PipelineErrors};
use longshore_protocol::RunId;
use serde_json::{Map, Value, json};

use super::{here, results, submit};
use crate::checkout::Local;
use crate::cli::{BatchArgs, ContainerArgs, Output};
use crate::failure::{EXIT_CANCELLED, Failure};
use crate::pipeline_file;
use crate::runs::{self, Runs};

/// The names of the generated steps: one runs the command for each row, and the other runs the optional preparation.
const ROWS_STEP: &str = "batch";
const PREPARE_STEP: &str = "prepare";

pub(super) async fn run(args: BatchArgs, output: Output) -> Result<u8, Failure> {
    let run = RunId::new();
    let dir = Path::new("");
    let pipeline = submit::labelled(plan(&args, run, dir)?, &args.label)?;
    let code = if let Some(client) = runs::named_fleet(&args.remote)? {
        submit::send(&client, run, pipeline, dir).await?;
        submit::watch_or_print(&client, run, true, output).await?
    } else {
        // `longshore up` also shows the runs of other processes.
        if let Some(up) = runs::fleet_if_any(&args.remote)? {
            submit::print_link(&up, run, output);
        }
        Box::pin(here::run_pipeline(run, pipeline, dir, &args.here, output)).await?
    };
    if code != EXIT_CANCELLED {
        let client = Runs::open(&args.remote)?.client(run)?;
        match results::print_last_summary(&client, run, args.by.as_deref(), output).await {
            // The command exits with the run's code even if the summary cannot be printed.
            Ok(()) | Err(Failure::ClosedPipe) => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok(code)
}

fn plan(args: &BatchArgs, run: RunId, dir: &Path) -> Result<Pipeline, Failure> {
    let text = Text::of(args);
    let submission = pipeline_file::submission(Local::of_directory(dir), Some(run), args.name.as_deref());
    let planned = pipeline::parse_for(&submission, "batch", &text.lines).map_err(|errors| text.explain(&errors))?;
    let pipeline = pipeline_file::accept(planned, submission.name, &args.select)?;
    // Name the run after the data file, but only if the file's name is a valid run name.
    let name = Path::new(&args.file).file_name().filter(|_| args.name.is_none() && args.file != "-");
    let name = name.map(|name| pipeline::normalized(&name.to_string_lossy()).into_owned());
    let named = name.map(|name| Pipeline { name, ..pipeline.clone() });
    Ok(named.filter(|named| pipeline::validate(named).is_ok()).unwrap_or(pipeline))
}

/// The pipeline file that is generated from the flags. Each line sets one YAML key, whose value is written as JSON.
#[derive(Default)]
struct Text {
    lines: String,
    /// For each line, the flag that produced it.
    flags: Vec<&'static str>,
}

impl Text {
    fn of(args: &BatchArgs) -> Self {
        let ContainerArgs { source, prepare, .. } = &args.container;
        let sources: Vec<Value> = source.iter().map(|(path, target)| json!({"path": path, "target": target})).collect();
        let mut text = Self::default();
        text.set("name", "", ROWS_STEP);
        text.open("steps");
        // Copy the sources once, in the prepare step, unless the image is a template that can differ between rows.
        if prepare.is_some() || (!sources.is_empty() && !args.image.contains("${{")) {
            text.set("- name", "", PREPARE_STEP);
            text.set("  image", "--image", args.image.as_str());
            text.set("  sources", "--source", sources);
            text.set("  run", "--prepare", prepare.as_deref().unwrap_or("true"));
            text.shared_keys(args, |value| !value.contains("row.") && !value.contains("row["));
            text.set("- name", "", ROWS_STEP);
            text.set("  from", "", PREPARE_STEP);
        } else {
            text.set("- name", "", ROWS_STEP);
            text.set("  image", "--image", args.image.as_str());
            text.set("  sources", "--source", sources);
        }
        text.shared_keys(args, |_| true);
        text.keys_of_rows(args);
        text
    }

    /// Adds the settings that apply to both the prepare step and the step for the rows. An environment variable that
    /// contains a `${{ }}` template is added only if `fits` accepts its value.
    fn shared_keys(&mut self, args: &BatchArgs, fits: impl Fn(&str) -> bool) {
        let ContainerArgs { env, secret, workdir, user, network, allow_host, dataset, .. } = &args.container;
        let env = env.iter().filter(|(_, value)| !value.contains("${{") || fits(value));
        self.set("  env", "--env", env.map(|(name, value)| (name.clone(), json!(value))).collect::<Map<_, _>>());
        self.set("  secrets", "--secret", secret.clone());
        self.set("  datasets", "--dataset", json!(dataset));
        self.set("  workdir", "--workdir", workdir.as_deref());
        self.set("  user", "--user", user.as_deref());
        self.set("  network", "--network", network.as_deref());
        self.set("  network", "--allow-host", (!allow_host.is_empty()).then(|| json!({"allow": allow_host})));
        self.set("  pool", "--pool", args.pool.as_deref());
        self.set("  cache", "--cache", args.cache.then_some(true));
    }

    fn keys_of_rows(&mut self, args: &BatchArgs) {
        let ContainerArgs { outputs, timeout, memory, cpus, disk, gpus, fresh, .. } = &args.container;
        self.set("  command", "the command", args.command.clone());
        self.set("  outputs", "--outputs", outputs.clone());
        self.set("  timeout", "--timeout", timeout.as_deref());
        self.set("  retry", "--retry", args.retry);
        self.set("  fresh", "--fresh", fresh.then_some(true));
        self.open("  for_each");
        self.set("    file", "the file", if args.file == "-" { "/dev/stdin" } else { &args.file });
        self.set("    key", "--key", args.key.as_deref());
        self.set("    samples", "--samples", args.samples.then_some(true));
        self.set("    columns", "--columns", args.columns.clone());
        self.set("    entries", "--entries", args.entries.as_deref());
        self.set("    repeat", "--repeat", args.repeat);
        self.set("    parallel", "--parallel", args.parallel);
        self.set("    min_passed", "--min-passed", args.min_passed.as_str());
        if [memory, cpus, disk, gpus].iter().any(|limit| limit.is_some()) {
            let number = |text: &String| text.parse().map_or_else(|_| json!(text), Value::Number);
            self.open("  resources");
            self.set("    memory", "--memory", memory.as_deref());
            self.set("    cpus", "--cpus", cpus.as_ref().map(number));
            self.set("    disk", "--disk", disk.as_deref());
            self.set("    gpus", "--gpus", gpus.as_ref().map(number));
        }
    }

    /// Adds a `key: value` line to the generated pipeline. Adds nothing if the user did not give the corresponding
    /// flag.
    fn set(&mut self, key: &str, flag: &'static str, value: impl Into<Value>) {
        let value = value.into();
        if ![Value::Null, json!([]), json!({})].contains(&value) {
            let _ = writeln!(self.lines, "{key}: {value}");
            self.flags.push(flag);
        }
    }

    /// Adds a key whose value is on the next lines.
    fn open(&mut self, key: &str) {
        let _ = writeln!(self.lines, "{key}:");
        self.flags.push("");
    }

    /// Reports the first error with the flag that caused it, because the user never saw the generated lines.
    fn explain(&self, errors: &PipelineErrors) -> Failure {
        let Some(error) = errors.diagnostics().first() else { return Failure::input(errors.to_string()) };
        let flag = errors.place(error).and_then(|(line, _)| self.flags.get(line - 1)).filter(|flag| !flag.is_empty());
        let message = flag.map_or_else(|| error.to_string(), |flag| format!("{flag}: {error}"));
        Failure::input(message).maybe_hint(miette::Diagnostic::help(error).map(|hint| hint.to_string()))
    }
}
