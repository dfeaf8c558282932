//! A planned run as the user's pipeline file, and the output of its commands.

use std::fmt::Write as _;

use longshore_protocol::{Attempt, RunId};

use super::{Cache, Image, RunPlan, StepPlan};

/// The only concurrency group.
const GROUP: &str = "one at a time";

/// The whole output of a command.
pub struct ExpectedOutput {
    pub stdout: String,
    pub stderr: String,
}

/// The contents of the files that commands print. Each line says after ` @` who wrote it.
#[derive(Clone, Debug, Default)]
pub struct Files {
    /// The file that is part of an image which a host has built.
    pub host: String,
    chain: String,
    added: String,
}

impl Files {
    /// The files of the image that this host has built, or of the registry's.
    pub fn of_image(built_by: Option<&str>) -> Self {
        Self { host: built_by.map_or_default(|host| format!("image @{host}\n")), ..Self::default() }
    }

    /// The files after an attempt of a step.
    #[must_use]
    pub fn after(mut self, run: RunId, step: &StepPlan, attempt: Attempt) -> Self {
        let file = if step.adds { &mut self.added } else { &mut self.chain };
        let _ = writeln!(file, "{} @{run} {attempt}", step.name);
        self
    }
}

impl RunPlan {
    /// The pipeline file.
    pub fn file(&self, image: Image) -> String {
        let of_rows = self.rows.iter().flat_map(|rows| rows.steps(image));
        let steps = self.steps.iter().map(|step| step.json(self, image)).chain(of_rows).collect::<Vec<_>>();
        let mut file = serde_json::json!({ "name": "sim", "steps": steps });
        if let Some(timeout_s) = self.timeout_s {
            file["timeout"] = format!("{timeout_s}s").into();
        }
        file.to_string()
    }

    /// What two steps must have in common to share a result, beside their image.
    pub fn recipe(&self, step: &StepPlan) -> Vec<(String, bool)> {
        let lineage = std::iter::once(step).chain(self.ancestors(step));
        lineage.map(|step| (step.script(), step.cache == Some(Cache::Key))).collect()
    }
}

impl StepPlan {
    /// The output of its [script](Self::script) on these files.
    pub fn expected_output(&self, Files { host, chain, added }: &Files) -> ExpectedOutput {
        let name = &self.name;
        let mut stdout = format!("{host}{name} begins\n{chain}{added}");
        stdout.extend((0..self.lines).map(|line| format!("{name} {line}\n")));
        stdout.extend([name.as_str(), " ends\n"]);
        let errors: Vec<String> = (0..self.errors).map(|line| format!("{name} error {line}\n")).collect();
        ExpectedOutput { stdout, stderr: errors.concat() }
    }

    /// The command. It prints its image, its name and the files of its ancestors, adds its name to those files, prints
    /// some lines, sleeps, and exits.
    fn script(&self) -> String {
        let mut script = String::new();
        let name = &self.name;
        let _ = writeln!(script, "[ ! -e /host ] || cat /host");
        let _ = writeln!(script, "echo {name} begins");
        let _ = writeln!(script, "[ ! -e /chain ] || cat /chain");
        let _ = writeln!(script, "[ ! -e /added ] || cat /added");
        let file = if self.adds { "/added" } else { "/chain" };
        let _ = writeln!(script, "echo {name} @$LONGSHORE_RUN $LONGSHORE_ATTEMPT >> {file}");
        for line in 0..self.lines {
            let _ = writeln!(script, "echo {name} {line}");
        }
        let _ = writeln!(script, "sleep {}", self.runs_ms as f64 / 1_000.0);
        for line in 0..self.errors {
            let _ = writeln!(script, "echo {name} error {line} >&2");
        }
        let _ = writeln!(script, "echo {name} ends");
        for attempt in 1..=self.fails {
            let _ = writeln!(script, "[ \"$LONGSHORE_ATTEMPT\" != {attempt} ] || exit {}", self.code);
        }
        script
    }

    fn json(&self, run: &RunPlan, image: Image) -> serde_json::Value {
        let mut step = serde_json::json!({
            "name": self.name,
            "run": self.script(),
            "needs": self.needs.iter().map(|at| run.steps[*at].name.as_str()).collect::<Vec<_>>(),
            "retry": self.retries,
            "keep_going": self.keep_going,
            "snapshot": if self.always { "always" } else { "auto" },
            "timeout": format!("{}s", self.timeout_s),
        });
        match self.from {
            Some(from) => step["from"] = run.steps[from].name.as_str().into(),
            None => step["image"] = image.reference().into(),
        }
        if self.exclusive {
            step["exclusive"] = true.into();
        }
        if self.grouped {
            step["concurrency"] = GROUP.into();
        }
        if let Some(cache) = self.cache {
            step["cache"] = match cache {
                Cache::Content => true.into(),
                Cache::Key => serde_json::json!({ "key": self.name }),
                Cache::Ttl { s } => serde_json::json!({ "ttl": format!("{s}s") }),
            };
        }
        step
    }
}
