//! Arranges `--help`: commands and flags in groups, and examples.

use std::fmt::Write as _;

use clap::builder::styling::Style;
use clap::{Arg, Command, CommandFactory as _};

use super::Cli;

/// Each line is shown with its command. A test parses them all.
pub(super) const EXAMPLES: &str = include_str!("examples.txt");

const HEADING: Style = Style::new().bold().underline();
const LITERAL: Style = Style::new().bold();

const COMMANDS: [(&str, &str); 7] = [
    ("Start work", "init run batch submit plan up"),
    ("Look at runs", "ls show watch logs why results get debug"),
    ("Change a run", "retry repeat approve cancel pin unpin"),
    ("Repositories and sandboxes", "repo secret webhook sandbox docker images"),
    ("Operate a fleet", "coordinator worker workers drain token policy audit health"),
    ("Stored data", "snapshots gc backup restore replay"),
    ("Set up", "doctor completion schema"),
];

/// Each entry has a heading, the commands that it is for, and its flags. `*` stands for every command. The first entry
/// that has a flag counts, and other flags stay under "Options".
const FLAGS: [(&str, &str, &str); 19] = [
    ("The data file", "batch", "key samples columns entries"),
    ("Which rows run", "batch run submit plan", "limit rows row repeat parallel"),
    ("Scores", "batch", "min-passed retry cache by"),
    ("The container", "batch create", "image source prepare env secret outputs workdir user fresh cache entrypoint"),
    ("Limits and network", "batch create", "timeout memory cpus disk gpus shm network allow-host"),
    ("Services and builds", "create", "docker docker-image service dockerfile compose main project set save-as"),
    ("Filters", "ls", "state name repo branch author label sandboxes"),
    ("The Git host", "add", "forge-token app-id app-key forge poll no-webhook"),
    ("Actions workflows", "add", "runners warm-for-forks docker-for-forks"),
    ("Addresses", "coordinator worker", "amqp prefix lease listen advertise coordinator metrics public-url"),
    ("Access", "coordinator", "token tokens strict-workers tls-cert tls-key limit secrets-key"),
    (
        "Storage",
        "coordinator worker",
        "state database blobs repository-bytes spool sources disk-high disk-low outputs-bytes-max",
    ),
    ("Containers", "worker", "parked parked-for failed-for orphan direct"),
    (
        "Sandboxes",
        "*",
        "sandbox-pool sandbox-image sandbox-memory sandbox-overcommit sandbox-spares sandbox-history sandbox-domain",
    ),
    (
        "This machine",
        "run batch retry up worker",
        "slots docker host-memory host-cpus host-gpus gpus secrets-file approve",
    ),
    (
        "What steps may do on this machine",
        "*",
        "allow-privileged default-limits max-limits memory-headroom network-allow network-deny runtime",
    ),
    ("Images on this machine", "*", "pull ca-cert snapshots registry"),
    ("Cleanup", "*", "keep keep-bytes keep-uploads keep-queues"),
    ("The fleet", "*", "coordinator token pool"),
];

/// The whole command line.
pub(crate) fn command() -> Command {
    let root = Cli::command();
    let mut list = String::new();
    for (heading, names) in COMMANDS {
        let _ = writeln!(list, "{HEADING}{heading}:{HEADING:#}");
        for it in names.split(' ').filter_map(|name| root.find_subcommand(name)) {
            let _ = writeln!(list, "  {LITERAL}{:13}{LITERAL:#}{}", it.get_name(), it.get_about().unwrap_or_default());
        }
        list.push('\n');
    }
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{list}{HEADING}Options:{HEADING:#}\n{{options}}\n\n\
         {HEADING}Examples:{HEADING:#}\n  longshore init && longshore run\n  longshore batch --help{{after-help}}"
    );
    root.help_template(template).mut_subcommands(|it| arranged(it, "longshore"))
}

fn arranged(command: Command, parent: &str) -> Command {
    let name = command.get_name().to_owned();
    let path = format!("{parent} {name}");
    let is_own = |line: &&str| line.strip_prefix(&path).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '));
    let examples: Vec<_> = EXAMPLES.lines().filter(is_own).collect();
    let command = command.mut_args(|flag| grouped(flag, &name)).mut_subcommands(|it| arranged(it, &path));
    if examples.is_empty() {
        return command;
    }
    let before = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
    command.after_help(format!("{before}{HEADING}Examples:{HEADING:#}\n  {}", examples.join("\n  ")))
}

fn grouped(flag: Arg, command: &str) -> Arg {
    let has = |list: &str, word: &str| list == "*" || list.split(' ').any(|it| it == word);
    let group = FLAGS
        .iter()
        .find(|(_, commands, flags)| has(commands, command) && has(flags, flag.get_long().unwrap_or_default()));
    flag.help_heading(group.map(|(heading, ..)| *heading))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_a_group_and_an_example_and_few_loose_flags() {
        let listed = command().render_help().to_string();
        for it in command().get_subcommands() {
            let name = it.get_name();
            assert!(listed.contains(&format!("\n  {name} ")), "{name}");
            assert!(it.get_after_help().is_some_and(|text| text.to_string().contains("Examples")), "{name}");
            for command in it.get_subcommands().chain([it]) {
                let loose = command.get_arguments().filter(|flag| flag.get_help_heading().is_none());
                let loose: Vec<_> = loose.filter_map(Arg::get_long).collect();
                assert!(loose.len() <= 7, "{name}: {loose:?}");
            }
        }
    }
}
