//! How a template is built, and the cached steps that do it.

use std::fmt::Write as _;
use std::path::Path;

use indexmap::IndexMap;
use longshore_pipeline::{Blob, CacheRule, Parent, PlannedStep, SnapshotRule, SourceDir};
use longshore_protocol::features::{Egress, VALUES_VARIABLE};
use longshore_protocol::job::Command;
use longshore_protocol::policy::{NetworkKind, PoolRules};
use longshore_supervisor::calls::Settings;
use serde::{Deserialize, Serialize};

use super::Sandboxes;

/// The name of the first step, and of the last. The others have the number of their instruction, from 1.
pub(super) const FIRST_STEP: &str = "base";
pub(super) const LAST_STEP: &str = "finalize";

const STEP_MS_MAX: u64 = 60 * 60 * 1000;

const INSTRUCTIONS_MAX: usize = 256;

/// Each step's script sets them all, and a script has at most 128 KiB.
const VARIABLES_BYTES_MAX: usize = 32 * 1024;

/// Where a step gets the files to copy.
const STAGE: &str = "/tmp/.longshore-copy";

/// Clients take for granted that there is a user `user`, who may use sudo.
const PROVISION: &str = r#"test -x /bin/bash || { echo "the image has no /bin/bash, which runs every command" >&2; exit 1; }
if ! grep -q '^user:' /etc/passwd; then
    id=1000
    while grep -q "^[^:]*:[^:]*:$id:" /etc/passwd /etc/group; do id=$((id + 1)); done
    echo "user:x:$id:$id::/home/user:/bin/bash" >> /etc/passwd
    echo "user:x:$id:" >> /etc/group
    test ! -f /etc/shadow || echo 'user:*:1::::::' >> /etc/shadow
    mkdir -p /home/user /etc/sudoers.d
    chown "$id:$id" /home/user
    echo 'user ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/user
    chmod 440 /etc/sudoers.d/user
fi"#;

/// As a Dockerfile copies: what is in a directory, a file into a directory, or a file under a new name.
const COPY: &str = r#"from=$LONGSHORE_FROM to=$LONGSHORE_TO owner=$LONGSHORE_OWNER
case $owner in *:*) ;; *) owner=$owner:$(id -g "$owner") ;; esac
chown -R -h "$owner" "$from"
if [ -d "$from" ] && [ ! -L "$from" ]; then
    shopt -s dotglob nullglob
    set -- "$from"/*
    to=$to/
else
    set -- "$from"
fi
if [ -n "$LONGSHORE_MODE" ]; then for one; do [ -L "$one" ] || chmod -R "$LONGSHORE_MODE" "$one"; done; fi
case $to in */) [ -d "$to" ] || { mkdir -p "$to"; chown "$owner" "$to"; } ;; *) mkdir -p "$(dirname "$to")" ;; esac
[ $# = 0 ] || cp -a "$@" "$to"
rm -rf /tmp/.longshore-copy"#;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Recipe {
    pub(crate) image: String,
    pub(crate) instructions: Vec<Instruction>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Instruction {
    pub(crate) action: Action,
    /// With a new one, it and all after it run again although nothing has changed.
    pub(crate) nonce: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Action {
    Run {
        script: String,
        user: Option<String>,
    },
    /// `files` is a tar of what the pattern `from` matches, and `mode` is octal.
    Copy {
        files: Blob,
        from: String,
        to: String,
        owner: Option<String>,
        mode: Option<String>,
    },
    /// Values may name variables.
    Env(Vec<(String, String)>),
    Workdir(String),
    User(String),
}

impl Recipe {
    /// Call before [`steps_of`](Sandboxes::steps_of), which copies all variables into each step.
    pub(super) fn check(&self) -> Result<(), String> {
        if self.instructions.len() > INSTRUCTIONS_MAX {
            return Err(format!("a template has at most {INSTRUCTIONS_MAX} instructions"));
        }
        let mut variables =
            self.instructions.iter().flat_map(|it| if let Action::Env(all) = &it.action { &all[..] } else { &[] });
        if variables.clone().map(|(name, value)| name.len() + value.len()).sum::<usize>() > VARIABLES_BYTES_MAX {
            return Err(format!("the variables of a template have at most {VARIABLES_BYTES_MAX} bytes"));
        }
        let wrong = variables.find(|(name, _)| !is_variable(name));
        wrong.map_or(Ok(()), |(name, _)| Err(format!("`{name}` is no name for a variable")))
    }
}

/// What the instructions so far have set.
struct Context {
    user: Option<String>,
    workdir: Option<String>,
    env: Vec<(String, String)>,
    nonce: Option<String>,
}

impl Sandboxes {
    /// The steps, and the settings of the template without the variables that the last step [hands out](value_name).
    pub(super) fn steps_of(&self, recipe: &Recipe, rules: Option<&PoolRules>) -> (Vec<PlannedStep>, Settings) {
        let has_internet = rules.is_none_or(|rules| rules.networks.contains(&NetworkKind::Internet));
        let mut steps: Vec<PlannedStep> = Vec::new();
        let mut add =
            |name: &str, shell: &str, script: String, context: &Context, change: &dyn Fn(&mut PlannedStep)| {
                let parent = steps
                    .last()
                    .map_or_else(|| Parent::Image(recipe.image.clone()), |it| Parent::Step(it.name.clone()));
                let mut step = self.step(name, parent, Command::Script { script, shell: vec![shell.to_owned()] });
                (step.cache, step.spec.timeout_ms) = (Some(CacheRule::default()), STEP_MS_MAX);
                (step.spec.user, step.spec.workdir) = (Some("0".to_owned()), context.workdir.clone());
                step.spec.env.extend(context.nonce.clone().map(|nonce| ("LONGSHORE_BUILD".to_owned(), nonce)));
                // The same for all, so that one container serves the whole chain.
                step.spec.features.egress = has_internet.then_some(Egress::Internet);
                change(&mut step);
                steps.push(step);
            };
        let mut context = Context { user: None, workdir: None, env: Vec::new(), nonce: None };
        add(FIRST_STEP, "/bin/sh", format!("set -e\n{PROVISION}"), &context, &|_| {});
        for (number, Instruction { action, nonce }) in (1..).zip(&recipe.instructions) {
            context.nonce = nonce.clone().or(context.nonce.take());
            let name = u32::to_string(&number);
            let owner = |own: Option<&String>| own.or(context.user.as_ref()).cloned().unwrap_or_else(|| "0".to_owned());
            match action {
                Action::Run { script, user } => {
                    add(&name, "/bin/bash", context.exports() + script, &context, &|step| {
                        step.spec.user = Some(owner(user.as_ref()));
                        step.spec.features.shape.sudo = script.contains("sudo") && rules.is_none_or(|rules| rules.sudo);
                    });
                }
                Action::Copy { files, from, to, owner: given, mode } => {
                    let script = format!("set -e\n{}export LONGSHORE_TO={}\n{COPY}", context.exports(), expanding(to));
                    add(&name, "/bin/bash", script, &context, &|step| {
                        let source = SourceDir {
                            path: ".".to_owned(),
                            target: STAGE.to_owned(),
                            blob: Some(files.clone()),
                            ..SourceDir::default()
                        };
                        step.sources = vec![source];
                        let named = [
                            ("FROM", staged(from)),
                            ("OWNER", owner(given.as_ref())),
                            ("MODE", mode.clone().unwrap_or_default()),
                        ];
                        step.spec.env.extend(named.map(|(name, value)| (format!("LONGSHORE_{name}"), value)));
                    });
                }
                Action::Env(variables) => context.env.extend(variables.iter().cloned()),
                Action::User(user) => context.user = Some(user.clone()),
                Action::Workdir(path) => {
                    let (user, before) = (owner(None), context.workdir.take().unwrap_or_else(|| "/".to_owned()));
                    context.workdir = Some(
                        Path::new(&before)
                            .join(path)
                            .components()
                            .collect::<std::path::PathBuf>()
                            .display()
                            .to_string(),
                    );
                    // A step's user gets the directory that is made for it.
                    add(&name, "/bin/sh", ":".to_owned(), &context, &|step| step.spec.user = Some(user.clone()));
                }
            }
        }
        // Only the image knows what `$PATH` is.
        let env: IndexMap<String, String> = context.env.iter().cloned().collect();
        let mut script = context.exports();
        for name in env.iter().filter(|(_, value)| value.contains('$')).map(|(name, _)| name) {
            let _ = writeln!(script, "printf '%s=%s\\n' {} \"${name}\" >> \"${VALUES_VARIABLE}\"", value_name(name));
        }
        add(LAST_STEP, "/bin/bash", script + ":", &context, &|step| {
            (step.snapshot, step.spec.features.values) = (SnapshotRule::Always, true);
        });
        (steps, Settings { env: env.into_iter().collect(), user: context.user, workdir: context.workdir })
    }
}

impl Context {
    /// On one line, so that errors have the script's own line numbers.
    fn exports(&self) -> String {
        let exports = self.env.iter().map(|(name, value)| format!("export {name}={}; ", expanding(value)));
        std::iter::once("unset CI; ".to_owned()).chain(exports).collect()
    }
}

/// The value under which the last step hands out a variable.
pub(super) fn value_name(variable: &str) -> String {
    format!("env_{variable}")
}

/// Whether a shell can set a variable of this name.
fn is_variable(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_')
}

/// A word of the shell in which only variables have a meaning.
fn expanding(text: &str) -> String {
    let quoted = text.replace('\\', "\\\\").replace('"', "\\\"").replace('`', "\\`").replace("$(", "\\$(");
    format!("\"{quoted}\"")
}

/// The file or directory that a pattern stands for. The tar has only its matches, so that is the part before any wildcard.
fn staged(pattern: &str) -> String {
    let plain = pattern
        .split('/')
        .take_while(|part| !part.contains(['*', '?', '[', '{']))
        .filter(|part| !matches!(*part, "" | "."));
    plain.fold(STAGE.to_owned(), |path, part| format!("{path}/{part}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_variables_are_expanded() {
        let text = "$A ${A}b `id` $(id) \"q\" 'r' \\n";
        let printed =
            std::process::Command::new("sh").args(["-c", &format!("A=a; printf %s {}", expanding(text))]).output();
        assert_eq!(printed.unwrap().stdout, b"a ab `id` $(id) \"q\" 'r' \\n");
    }

    #[test]
    fn a_pattern_stands_for_the_directory_above_its_first_wildcard() {
        for (pattern, path) in [(".", ""), ("./a/b.txt", "/a/b.txt"), ("a/*", "/a"), ("a/**/b.py", "/a"), ("*.py", "")]
        {
            assert_eq!(staged(pattern), format!("{STAGE}{path}"));
        }
    }
}
