//! `--help`, and completion in real shells.

use std::process::Command;

use crate::harness::{Sandbox, ends_with};

/// What the user types before the Tab key, and what the shell makes of it.
const COMPLETED: [(&str, &str); 5] = [
    ("subm", "submit"),
    ("batch --min-p", "batch --min-passed"),
    ("ls --state fai", "ls --state failed"),
    ("sandbox cre", "sandbox create"),
    ("run nigh", "run nightly.yaml"),
];

/// A zsh script that starts the shell `$1` on a terminal, runs `$2` there, and types `$3`, Tab and Enter. It prints the
/// arguments that `longshore` would get.
const TYPIST: &str = r#"
zmodload zsh/zpty
zpty shell "$1"
zpty -w shell "$2"'; longshore() { echo "got""<$*>end"; }; echo set""up'
zpty -r shell output '*setup*'
zpty -w shell "longshore $3"$'\t'
zpty -r shell output '*got<*>end*'
zpty -d shell
print -r -- "${${output##*got<}%%>end*}"
"#;

fn with_script(shell: &str, file: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.file(file, &ends_with(0, sandbox.longshore(&["completion", shell])));
    sandbox.file("nightly.yaml", "");
    sandbox
}

fn shell(sandbox: &Sandbox, program: &str, args: &[&str]) -> String {
    let mut command = Command::new(program);
    command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", sandbox.path("")).env("TERM", "xterm");
    command.current_dir(sandbox.path("")).args(args);
    ends_with(0, command)
}

fn completes_on_a_terminal(sandbox: &Sandbox, start: &str, load: &str) {
    for (typed, expected) in COMPLETED {
        let completed = shell(sandbox, "zsh", &["-f", "-c", TYPIST, "typist", start, load, typed]);
        assert_eq!(completed.trim(), expected);
    }
}

#[test]
fn bash_completes_commands_flags_values_and_files() {
    completes_on_a_terminal(&with_script("bash", "script"), "bash --norc -i", "source ./script");
}

#[test]
fn zsh_completes_commands_flags_values_and_files() {
    let load = "fpath=($PWD/functions $fpath); autoload -U compinit; compinit -u";
    completes_on_a_terminal(&with_script("zsh", "functions/_longshore"), "zsh -f -i", load);
}

#[test]
fn fish_completes_commands_flags_values_and_files() {
    let sandbox = with_script("fish", "script");
    for (typed, expected) in COMPLETED {
        let script = format!("source script; complete --do-complete 'longshore {typed}'");
        let offered = shell(&sandbox, "fish", &["--no-config", "--command", &script]);
        assert_eq!(offered.split_whitespace().next(), expected.rsplit(' ').next(), "{offered}");
    }
}

#[test]
fn help_has_groups_and_examples_and_fits_a_terminal() {
    let sandbox = Sandbox::new();
    for (args, expected) in [
        (&["--help"][..], ["\nStart work:\n  init ", "\nExamples:\n  longshore init && longshore run\n"]),
        (&["batch", "--help"], ["\nThe data file:\n      --key", "\nExamples:\n  longshore batch tasks.jsonl "]),
        (&["sandbox", "create", "-h"], ["\nLimits and network:\n", "\nExamples:\n  longshore sandbox create "]),
    ] {
        let help = ends_with(0, sandbox.longshore(args));
        assert!(expected.iter().all(|part| help.contains(part)), "{help}");
        assert!(help.lines().all(|line| line.chars().count() <= 100), "{help}");
    }
}
