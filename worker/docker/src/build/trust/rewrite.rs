//! Rewrites each `RUN` to start through the wrapper that sets the certificate variables. Setting them with `ENV` would
//! leave them in the image, and `ARG` would leave them in its history.

use std::collections::BTreeMap;

use bollard::models::ImageConfig;
use longshore_protocol::dockerfile::{Dockerfile, on_this_platform};
use longshore_supervisor::wire::PRIVATE_DIR;
use serde_json::json;

use super::Trust;
use super::image::{REPOSITORY, SCRIPT, SUDOERS};
use crate::build::instructions::{arguments, first_line, keyword, split};
use crate::supervised::{MOUNTED_AT, TrustWrapper};

/// The shells that can read [`SCRIPT`].
const POSIX_SHELLS: [&str; 6] = ["sh", "ash", "bash", "dash", "ksh", "zsh"];

/// The settings that affect a `RUN`. They come from the stage's base image and from its instructions so far.
#[derive(Clone, Default)]
pub(super) struct Stage {
    /// The stage's `SHELL` setting. It is empty for the default shell.
    shell: Vec<String>,
    /// Whether the stage has had a user other than root, or has mentioned sudo.
    may_have_sudo: bool,
}

impl Stage {
    pub(super) fn of(base: ImageConfig) -> Self {
        Self { shell: base.shell.unwrap_or_default(), may_have_sudo: !is_root(&base.user.unwrap_or_default()) }
    }

    fn has_posix_shell(&self) -> bool {
        let is_posix = |path: &String| path.rsplit('/').next().is_some_and(|name| POSIX_SHELLS.contains(&name));
        self.shell.first().is_none_or(is_posix) && self.shell.last().is_none_or(|last| last.starts_with('-'))
    }
}

impl Trust {
    pub(in crate::build) fn rewrite(&self, dockerfile: &Dockerfile, args: &BTreeMap<String, String>) -> Dockerfile {
        if self.bases.keys().any(|name| is_frontend_without_mounts(name)) {
            return dockerfile.clone();
        }
        let mut known = self.bases.clone();
        let mut stage = Stage::default();
        let mut stage_name = None;
        let mut text = String::new();
        let pieces = split(dockerfile);
        let is_global = |piece: &&str| !keyword(piece).eq_ignore_ascii_case("FROM");
        let globals: String = pieces.iter().copied().take_while(is_global).collect();
        for instruction in pieces {
            let (line, _) = first_line(arguments(instruction));
            let mut rewritten = None;
            match &*keyword(instruction).to_ascii_uppercase() {
                "FROM" => {
                    known.extend(stage_name.map(|name| (name, stage)));
                    stage_name = line.split_whitespace().nth(2).map(str::to_ascii_lowercase);
                    let base = Dockerfile(format!("{globals}{instruction}")).images(args).pop().unwrap_or_default();
                    let as_stage = on_this_platform(&base).to_ascii_lowercase();
                    stage = known.get(&as_stage).or(known.get(&base)).cloned().unwrap_or_default();
                }
                "SHELL" => stage.shell = serde_json::from_str(&line).unwrap_or_default(),
                "USER" => stage.may_have_sudo |= !is_root(line.trim()),
                "RUN" => {
                    rewritten = self.rewrite_run(instruction, &stage);
                    stage.may_have_sudo |= instruction.contains("sudo");
                }
                _ => {}
            }
            text.push_str(rewritten.as_deref().unwrap_or(instruction));
        }
        Dockerfile(text)
    }

    /// Rewrites one `RUN` to mount and use the certificates. Returns `None` if the `RUN` has no command. Lines keep
    /// their numbers, except with a shell that is not POSIX.
    fn rewrite_run(&self, instruction: &str, stage: &Stage) -> Option<String> {
        let command = arguments(instruction);
        let (line, document) = first_line(command);
        let first_word = line.split_whitespace().next()?;
        let mounts = self.mounts(stage.may_have_sudo || calls_sudo(&line) || calls_sudo(document));
        let insert_before = |rest: &str, added: &str| {
            format!("RUN {mounts}{}{added}{rest}", &instruction["RUN".len()..instruction.len() - rest.len()])
        };
        if let Ok(argv) = serde_json::from_str::<Vec<String>>(&line) {
            return command.strip_prefix('[').filter(|_| !argv.is_empty()).map(|rest| insert_before(rest, &in_json()));
        }
        if !stage.has_posix_shell() {
            let wrapped = [TrustWrapper::prefix(), stage.shell.clone()].concat();
            return Some(format!(
                "SHELL {}\n{}\nSHELL {}\n",
                json!(wrapped),
                insert_before("", ""),
                json!(stage.shell)
            ));
        }
        let Some(end) = first_word.strip_prefix("<<").filter(|_| first_word == line.trim()) else {
            return Some(insert_before(command, &in_shell()));
        };
        // The here-document is the whole script, so check whether its `#!` line names an interpreter. `BuildKit` treats
        // an indented `#!` as an ordinary comment.
        if let Some(interpreter) = document.strip_prefix("#!") {
            return Some(insert_before(interpreter.trim_start_matches([' ', '\t']), &in_words()));
        }
        let script = if end.starts_with('-') { document.trim_start_matches('\t') } else { document };
        (script.lines().next()? != end.trim_matches(['-', '"', '\''])).then(|| insert_before(script, &in_shell()))
    }

    /// Returns the `--mount` flags for a `RUN`. The sudo rule is mounted only if `with_sudo` is set, because it is
    /// visible in `/etc`.
    fn mounts(&self, with_sudo: bool) -> String {
        let image = &self.image;
        let mut mounts = vec![format!("--mount=from={image},target={MOUNTED_AT}")];
        if with_sudo {
            // Mount the rule writable, so that `chmod 440 /etc/sudoers.d/*` succeeds. `BuildKit` discards the changes.
            mounts.push(format!("--mount=from={image},source={SUDOERS},target=/etc/sudoers.d/longshore-ca,rw"));
        }
        mounts.push(last_mount());
        mounts.join(" ")
    }
}

/// Cleans up a progress line or an error message, so that it shows each `RUN` as the user wrote it, without the
/// additions for the certificates.
pub(in crate::build) fn as_written(text: &str) -> String {
    let around_mounts = text
        .split_once(&format!(" --mount=from={REPOSITORY}:"))
        .and_then(|(before, rest)| rest.split_once(&last_mount()).map(|(_, after)| [before, after].concat()));
    let text = around_mounts.unwrap_or_else(|| text.to_owned());
    [in_shell(), in_json(), in_words()].iter().fold(text, |text, added| text.replace(added, ""))
}

/// Mounts a tmpfs for the certificate bundles, because only root can write in `/dev` itself.
fn last_mount() -> String {
    format!("--mount=type=tmpfs,target={PRIVATE_DIR}")
}

fn in_shell() -> String {
    format!(". {MOUNTED_AT}/{SCRIPT}; ")
}

fn in_json() -> String {
    format!("\"{}\", ", TrustWrapper::prefix().join("\", \""))
}

fn in_words() -> String {
    TrustWrapper::prefix().join(" ") + " "
}

/// Whether the script runs sudo as a command. The sudo rule must not be mounted for a script that only installs sudo.
/// `BuildKit` would mistake the package's empty `/etc/sudoers.d` for a part of the mount point, and remove the
/// directory.
fn calls_sudo(script: &str) -> bool {
    script.split(['\n', ';', '&', '|', '(', '{', '"', '\'']).any(|command| {
        let is_program = |word: &&str| !word.contains('=') && !["if", "then", "else", "do", "!"].contains(word);
        command.split_whitespace().find(is_program).is_some_and(|program| program.rsplit('/').next() == Some("sudo"))
    })
}

fn is_root(user: &str) -> bool {
    matches!(user.split(':').next(), Some("" | "0" | "root"))
}

/// Whether an image is a Dockerfile frontend without `RUN --mount`, which was added in version 1.2 of the syntax.
fn is_frontend_without_mounts(image: &str) -> bool {
    let Some((_, tag)) = image.split_once("docker/dockerfile:1.") else { return false };
    matches!(tag.split(['.', '@']).next(), Some("0" | "1")) && !tag.contains("experimental")
}
