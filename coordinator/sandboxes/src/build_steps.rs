//! Plans the chain of cached steps that builds a template.

use std::fmt::Write as _;
use std::path::{Component, Path, PathBuf};

use longshore_pipeline::{CacheRule, Parent, PlannedStep, SnapshotRule, SourceDir};
use longshore_protocol::features::Egress;
use longshore_protocol::job::Command;
use longshore_protocol::policy::{NetworkKind, PoolRules};
use longshore_supervisor::calls::Settings;
use longshore_wire::format::shell_quoted;

use crate::Sandboxes;
use crate::default_user::{self, DefaultUser};
use crate::recipe::{Action, Recipe};

/// The names of the first and the last build step. Every other step's name begins with the number of its instruction,
/// counted from 1.
pub(crate) const FIRST_STEP: &str = "base";
pub(crate) const LAST_STEP: &str = "finalize";

const STEP_MS_MAX: u64 = 60 * 60 * 1000;

/// How long a build step may wait in the queue. This is half of the time after which the build's record expires.
const QUEUE_MS_MAX: u64 = 12 * 60 * 60 * 1000;

/// The staging directory, in which a `COPY` step receives the uploaded files.
const STAGE: &str = "/tmp/.longshore-copy";

const ADD_USER: &str = include_str!("scripts/add-user.sh");
const COPY: &str = include_str!("scripts/copy.sh");
const OPEN_DIRECTORIES: &str = include_str!("scripts/open-directories.sh");

/// Starts bash from `sh`, so that an image without bash gets a clear error message.
const FIND_BASH: &str = r#"test -x /bin/bash || { echo "the image has no /bin/bash, which runs every command" >&2; exit 1; }
exec /bin/bash -p "$@""#;

/// A script that removes the variables that Longshore sets for a step, before the shell of a `RUN` starts.
///
/// The evaluation harness Harbor gives every trial the environment with which that shell was started. A trial's network
/// can differ from the build's. So the proxy variables are removed too, and the first line of the `RUN` script sets
/// them again.
const CLEAN_ENVIRONMENT: &str = r#"unset CI HOSTNAME "${!LONGSHORE_@}"
for LONGSHORE_NAME in {http,https,all,no}_proxy {HTTP,HTTPS,ALL,NO}_PROXY NODE_USE_ENV_PROXY; do
    [ -n "${!LONGSHORE_NAME}" ] || continue
    printf -v LONGSHORE_PROXY '%sexport %s=%q; ' "$LONGSHORE_PROXY" "$LONGSHORE_NAME" "${!LONGSHORE_NAME}"
    unset "$LONGSHORE_NAME"
done
set -- -c "$LONGSHORE_PROXY$2"
"#;

/// A chain of build steps under construction, with the settings (such as user and variables) from the instructions
/// processed so far.
struct Chain<'a> {
    sandboxes: &'a Sandboxes,
    image: &'a str,
    rules: Option<&'a PoolRules>,
    steps: Vec<PlannedStep>,
    settings: Settings,
    nonce: Option<String>,
}

impl Sandboxes {
    /// Returns the build steps and the template's settings for a recipe whose variables are already expanded.
    pub(crate) fn steps_of(&self, recipe: &Recipe, rules: Option<&PoolRules>) -> (Vec<PlannedStep>, Settings) {
        let needed_at = DefaultUser::of(&recipe.instructions).needed_at;
        let add_default_user = add_user(default_user::NAME);
        let mut chain = Chain::new(self, recipe, rules);
        chain.add(FIRST_STEP, as_bash(if needed_at == Some(0) { &add_default_user } else { ":" }));
        for (index, instruction) in recipe.instructions.iter().enumerate() {
            let name = (index + 1).to_string();
            chain.nonce = instruction.nonce.clone().or(chain.nonce.take());
            let adds_it = matches!(&instruction.action, Action::User(user) if user == default_user::NAME);
            if index > 0 && needed_at == Some(index) && !adds_it {
                chain.add(&format!("{name}-user"), as_bash(&add_default_user));
            }
            chain.follow(&name, &instruction.action);
        }
        chain.add(LAST_STEP, as_bash(&last_script(recipe))).snapshot = SnapshotRule::Always;
        (chain.steps, chain.settings)
    }

    /// Plans a single step that runs `script`, which [expands](crate::expansion) the variables in the recipe's
    /// instructions.
    pub(crate) fn expansion_steps(&self, recipe: &Recipe, script: &str) -> Vec<PlannedStep> {
        let mut chain = Chain::new(self, recipe, None);
        let features = &mut chain.add(FIRST_STEP, as_bash(script)).spec.features;
        features.values = true;
        features.egress = None;
        chain.steps
    }
}

impl<'a> Chain<'a> {
    fn new(sandboxes: &'a Sandboxes, recipe: &'a Recipe, rules: Option<&'a PoolRules>) -> Self {
        Self { sandboxes, image: &recipe.image, rules, steps: Vec::new(), settings: Settings::default(), nonce: None }
    }

    /// Applies one instruction of the recipe, and adds a build step if the instruction needs one.
    fn follow(&mut self, name: &str, action: &Action) {
        let current_user = self.settings.user.clone().unwrap_or_else(|| "0".to_owned());
        match action {
            Action::Run { script, user } => {
                let has_sudo = script.contains("sudo") && self.rules.is_none_or(|rules| rules.sudo);
                let step = self.add(name, Command::Script { script: script.clone(), shell: self.shell_of_run() });
                step.spec.user = Some(user.clone().unwrap_or(current_user));
                step.spec.features.shape.sudo = has_sudo;
            }
            Action::Copy { files, from, to, owner, mode } => {
                let step = self.add(name, as_bash(COPY));
                step.sources = vec![SourceDir {
                    path: ".".to_owned(),
                    target: STAGE.to_owned(),
                    blob: Some(files.clone()),
                    ..SourceDir::default()
                }];
                let arguments = [
                    ("STAGE", STAGE.to_owned()),
                    ("FROM", staged(from)),
                    ("TO", to.clone()),
                    ("OWNER", owner.clone().filter(|owner| !owner.is_empty()).unwrap_or(current_user)),
                    ("MODE", mode.clone().unwrap_or_default()),
                ];
                step.spec.env.extend(arguments.map(|(name, value)| (format!("LONGSHORE_{name}"), value)));
            }
            Action::Env(variables) => self.settings.env.extend(variables.iter().cloned()),
            Action::User(user) => {
                // Create the user if it does not exist, as E2B does. A numeric user id needs no account.
                let is_name = user.starts_with(|first: char| first.is_ascii_alphabetic()) && !user.contains(':');
                if is_name && user != "root" {
                    self.add(name, as_bash(&add_user(user)));
                }
                self.settings.user = Some(if user.is_empty() { "root".to_owned() } else { user.clone() });
            }
            Action::Workdir(path) => {
                self.settings.workdir = Some(joined(self.settings.workdir.as_deref().unwrap_or("/"), path));
                // Run an empty step as the current user, because starting a step creates its working directory for that
                // user.
                self.add(name, as_bash(":")).spec.user = Some(current_user);
            }
        }
    }

    /// Adds a cached step that runs as root.
    fn add(&mut self, name: &str, command: Command) -> &mut PlannedStep {
        let parent = match self.steps.last() {
            Some(last) => Parent::Step(last.name.clone()),
            None => Parent::Image(self.image.to_owned()),
        };
        let mut step = self.sandboxes.step(name, parent, command);
        step.cache = Some(CacheRule::default());
        step.queue_timeout_ms = Some(QUEUE_MS_MAX);
        step.spec.timeout_ms = STEP_MS_MAX;
        step.spec.user = Some("0".to_owned());
        step.spec.workdir.clone_from(&self.settings.workdir);
        step.spec.env.extend(self.nonce.clone().map(|nonce| ("LONGSHORE_BUILD".to_owned(), nonce)));
        // All steps have the same network, so that one container serves the whole chain.
        let has_internet = self.rules.is_none_or(|rules| rules.networks.contains(&NetworkKind::Internet));
        step.spec.features.egress = has_internet.then_some(Egress::Internet);
        let index = self.steps.len();
        self.steps.push(step);
        &mut self.steps[index]
    }

    /// Returns the command line of the shell for a `RUN` instruction. The shell gets only the environment variables
    /// that the image and the recipe define.
    fn shell_of_run(&self) -> Vec<String> {
        // Unlike `export`, `env` can set the names that bash reserves, such as UID.
        let mut launcher = format!("{CLEAN_ENVIRONMENT}exec env");
        for (name, value) in &self.settings.env {
            let _ = write!(launcher, " {name}={}", shell_quoted(value));
        }
        launcher += r#" /bin/bash "$@""#;
        // Pass `-p`, so that this outer bash does not run the startup file that the image's `BASH_ENV` names.
        ["/bin/bash", "-p", "-c", &launcher, "bash"].map(str::to_owned).into()
    }
}

/// Gives a template the default user, and the directories in which that user expects to write.
pub(crate) fn last_script(recipe: &Recipe) -> String {
    let opens = !DefaultUser::of(&recipe.instructions).is_recipes_own && recipe.ends_as_default_user();
    add_user(default_user::NAME) + if opens { OPEN_DIRECTORIES } else { "" }
}

/// The command that runs one of Longshore's own scripts with bash.
fn as_bash(script: &str) -> Command {
    Command::Script { script: script.to_owned(), shell: ["/bin/sh", "-c", FIND_BASH, "sh"].map(str::to_owned).into() }
}

fn add_user(name: &str) -> String {
    format!("set -e\n{ADD_USER}add_user {}\n", shell_quoted(name))
}

/// Resolves `path` against `directory`, and removes `.` and `..` components, as Docker does for `WORKDIR`.
fn joined(directory: &str, path: &str) -> String {
    let mut clean = PathBuf::new();
    for part in Path::new(directory).join(path).components() {
        if part == Component::ParentDir {
            clean.pop();
        } else {
            clean.push(part);
        }
    }
    clean.display().to_string()
}

/// Converts the source pattern of a `COPY` instruction into a path in the staging directory. The path stops before the
/// pattern's first wildcard. No further filtering is needed, because the client uploads only matching files.
fn staged(pattern: &str) -> String {
    let plain = pattern
        .split('/')
        .take_while(|part| !part.contains(['*', '?', '[', '{']))
        .filter(|part| !matches!(*part, "" | "."));
    plain.fold(STAGE.to_owned(), |path, part| format!("{path}/{part}"))
}

#[cfg(test)]
mod tests;
