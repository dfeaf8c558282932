//! `split`: runs a step as several parts, each with its share of a list of tests.

use longshore_protocol::StepName;
use longshore_protocol::features::Split;
use longshore_protocol::job::Command;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::diagnostic::Diagnostic;
use crate::expression::OPEN;
use crate::limits::{self, Check, is_script_flag, is_shell};
use crate::matrix::{Values, instance_name};
use crate::reader::Reader;
use crate::syntax::tree::Node;

/// The matrix value that tells a step's parts apart.
pub(crate) const PART: &str = "part";

/// The keys that a step with `split` cannot have, each with a hint. A cached part could come from another division than
/// the other parts. The other keys leave no command to extend.
const EXCLUDED_KEYS: [(&str, &str); 4] = [
    ("cache", "cache the build in another step, and start this one `from` it"),
    ("for_each", "remove `split`: the rows already spread over the workers"),
    ("push", "remove `split`: a push runs no tests"),
    ("entrypoint", "remove it, and name the program under `command`"),
];

/// In `pytest --collect-only | grep ::`, a file that cannot be imported would otherwise drop out of a passing run.
const PIPEFAIL: &str = "(set -o pipefail) 2>/dev/null || { echo 'longshore: this shell hides failures in a pipe; \
    filter with `split.containing`, or use `run` with `shell: [bash, -e]`' >&2; exit 2; }; set -o pipefail\n";

/// How the step's tests are divided.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [{"parts": 4, "list": "go list ./..."}]))]
pub(crate) struct RawSplit {
    /// How many steps share the tests.
    #[schemars(range(min = 1, max = 256))]
    pub(crate) parts: u16,
    /// A script that prints one test, file or package on each line.
    list: String,
    /// Only the lines of the list that contain this text count.
    containing: Option<String>,
}

/// `step` is the node of the step, whose command has been resolved.
pub(crate) fn read(
    reader: &mut impl Reader,
    raw: &RawSplit,
    step: &Node,
    command: &Command,
    values: &Values,
) -> Option<Split> {
    for (key, hint) in EXCLUDED_KEYS {
        if let Some(entry) = step.entry(key).filter(|entry| !entry.node.text().eq_ignore_ascii_case("false")) {
            let error = Diagnostic::new(format!("a step with `split` cannot have `{key}`"));
            reader.report(error.at(entry.key_span.clone(), "not with `split`").hint(hint));
            return None;
        }
    }
    // The coordinator finds a step's other parts by their names, and a very long name is shortened.
    let part = values.get(PART)?;
    if !instance_name(step.get("name")?.text(), values).ends_with(&format!("{PART}={part}]")) {
        return reader
            .check(Err("the matrix's values are too long for a step with `split`".to_owned()), step.get("split"));
    }
    reader.check(passes_tests_on(command), step.get("run").or(step.get("command")))?;
    if raw.containing.as_ref().is_some_and(|text| text.contains(OPEN)) {
        let message = "`split.containing` is compared as it is written; use the template in `split.list`";
        return reader.check(Err(message.to_owned()), step.get("split")?.get("containing"));
    }
    let shell = match command {
        Command::Script { shell, .. } => shell.clone(),
        Command::Argv(_) => vec!["/bin/sh".to_owned(), "-e".to_owned()],
    };
    let list = reader.render(&raw.list, step.get("split")?.get("list"), values)?;
    let script = if list.replace("||", "").contains('|') { format!("{PIPEFAIL}{list}") } else { list };
    Some(Split {
        part: part.parse().ok()?,
        parts: raw.parts,
        list: Command::Script { script, shell }.argv(),
        containing: raw.containing.clone().unwrap_or_default(),
        durations: None,
    })
}

/// Refuses a command with which the parts would not run exactly the listed tests.
fn passes_tests_on(command: &Command) -> Check {
    let problem = match command {
        Command::Script { script, .. } => return uses_its_arguments(script),
        Command::Argv(words) if words.iter().any(|word| word == "$@") => {
            "remove `$@` from `command`: a part's tests are appended to it"
        }
        Command::Argv(words) if ends_with_script(words) => {
            "the shell in `command` would lose a part's first test; put the script under `run`, with \"$@\""
        }
        Command::Argv(_) => return Ok(()),
    };
    Err(problem.to_owned())
}

fn uses_its_arguments(script: &str) -> Check {
    let code: String = script.split_inclusive('\n').filter(|line| !line.trim_start().starts_with('#')).collect();
    let has_arguments = |code: &str| ["$@", "$*", "${@", "${*"].iter().any(|it| code.contains(it));
    if !has_arguments(&code) {
        return Err(
            "every part would run all tests: pass \"$@\", which has the part's share, to the test runner".into()
        );
    }
    // A filter that matches nothing passes in many runners. With `IFS`, the names are joined on purpose.
    if !code.contains("IFS=") && !has_arguments(&code.replace("\"$*\"", "").replace("\"${*}\"", "")) {
        return Err("\"$*\" joins a part's tests into one name, which matches no test; write \"$@\"".into());
    }
    Ok(())
}

/// A shell takes the first word after its script as `$0`, which is not in `$@`.
fn ends_with_script(words: &[String]) -> bool {
    matches!(words, [before @ .., flag, _] if is_script_flag(flag) && before.iter().any(|it| is_shell(it)))
}

pub(crate) fn check(split: &Split) -> Check {
    if !(1..=split.parts).contains(&split.part) {
        return Err(format!("`split` has no part {} of {}", split.part, split.parts));
    }
    limits::command(&Command::Argv(split.list.iter().chain([&split.containing]).cloned().collect()))
}

/// The name that a step would have without `split`. INVARIANT: all parts of a step get the same.
pub fn without_part(step: &StepName) -> String {
    match step.as_str().rsplit_once(&format!(",{PART}=")) {
        Some((others, _)) => format!("{others}]"),
        None if step.as_str().contains(&format!("[{PART}=")) => step.base().to_owned(),
        None => step.to_string(),
    }
}
