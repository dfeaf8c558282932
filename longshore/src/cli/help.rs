//! Arranges `--help`: commands and flags in groups, and examples.

use std::fmt::Write as _;

use clap::builder::styling::Style;
use clap::{Arg, Command, CommandFactory as _};

use super::Cli;
use super::help_groups::{COMMANDS, FLAGS};

/// Each line is shown in the help of its command. A test parses them all.
pub(super) const EXAMPLES: &str = include_str!("examples.txt");

/// The examples in `longshore --help`.
const FIRST_EXAMPLES: [&str; 4] = [
    "longshore init && longshore run",
    "longshore batch tasks.jsonl --image python:3.15 --source .:/src -- python /src/check.py",
    "longshore logs last test",
    "longshore COMMAND --help",
];

/// The styles that clap gives to its own headings and flags.
const HEADING: Style = Style::new().bold().underline();
const LITERAL: Style = Style::new().bold();

/// The whole command line.
pub(crate) fn command() -> Command {
    let root = Cli::command();
    // Clap has no groups of commands, so the template replaces its list.
    let commands = command_list(&root);
    let options = format!("{HEADING}Options:{HEADING:#}\n{{options}}");
    let examples = example_list(&FIRST_EXAMPLES);
    let template =
        format!("{{about}}\n\n{{usage-heading}} {{usage}}\n\n{commands}{options}\n\n{examples}{{after-help}}");
    root.help_template(template).mut_subcommands(|command| arrange(command, "longshore"))
}

fn command_list(root: &Command) -> String {
    let width = root.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut list = String::new();
    for group in COMMANDS {
        let _ = writeln!(list, "{HEADING}{}:{HEADING:#}", group.heading);
        for name in group.commands {
            let about = root.find_subcommand(name).and_then(Command::get_about).unwrap_or_default();
            let _ = writeln!(list, "  {LITERAL}{name:width$}{LITERAL:#}  {about}");
        }
        list.push('\n');
    }
    list
}

/// Groups the flags and adds the examples of a command and its subcommands. `parent` is what the user types before the
/// command's name.
fn arrange(command: Command, parent: &str) -> Command {
    let name = command.get_name().to_owned();
    let path = format!("{parent} {name}");
    let command = command.mut_args(|flag| with_heading(flag, &name)).mut_subcommands(|child| arrange(child, &path));

    let is_own = |line: &&str| line.strip_prefix(&path).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '));
    let examples: Vec<&str> = EXAMPLES.lines().filter(is_own).collect();
    if examples.is_empty() {
        return command;
    }
    let notes = command.get_after_help().map_or_default(|text| format!("{text}\n\n"));
    command.after_help(notes + &example_list(&examples))
}

fn with_heading(flag: Arg, command: &str) -> Arg {
    let group = FLAGS.iter().find(|group| group.contains(command, flag.get_long().unwrap_or_default()));
    flag.help_heading(group.map(|group| group.heading))
}

fn example_list(examples: &[&str]) -> String {
    format!("{HEADING}Examples:{HEADING:#}\n  {}", examples.join("\n  "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// More flags without a heading are hard to scan.
    const UNGROUPED_MAX: usize = 7;

    #[test]
    fn every_command_has_a_group_an_example_and_few_ungrouped_flags() {
        let listed = command().render_help().to_string();
        for parent in command().get_subcommands() {
            let name = parent.get_name();
            assert!(listed.contains(&format!("\n  {name} ")), "{name}");
            assert!(parent.get_after_help().is_some_and(|text| text.to_string().contains("Examples")), "{name}");
            for command in parent.get_subcommands().chain([parent]) {
                let ungrouped = command.get_arguments().filter(|flag| flag.get_help_heading().is_none());
                let ungrouped: Vec<_> = ungrouped.filter_map(Arg::get_long).collect();
                assert!(ungrouped.len() <= UNGROUPED_MAX, "{name}: {ungrouped:?}");
            }
        }
    }
}
