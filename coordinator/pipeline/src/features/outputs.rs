//! `outputs` and `inputs`: the files that steps hand to each other. The resolver finds the step that an input comes
//! from.

use longshore_supervisor::extraction::Pattern;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::limits::{self, Check, count};
use crate::matrix::Values;
use crate::model::PlannedInput;
use crate::reader::{Reader, all};
use crate::syntax::tree::Node;

/// Outputs of another step.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [{"from": "build", "target": "/app"}]))]
pub(crate) struct RawInput {
    /// The step that produces the outputs. If it has a matrix, each instance gets its own directory in `target`, unless
    /// the receiving step's own matrix values select a single instance.
    pub(crate) from: String,
    /// One file or directory among that step's outputs; all of them by default.
    pub(crate) path: Option<String>,
    /// The absolute path of the directory that receives the file, or the directory's content. It is created if it is
    /// missing.
    #[schemars(extend("examples" = ["/app"]))]
    pub(crate) target: String,
}

pub(crate) fn read(
    reader: &mut impl Reader,
    key: &str,
    written: &[String],
    list: Option<&Node>,
    values: &Values,
) -> Option<Vec<String>> {
    let written = written.iter().zip(reader.list(key, list)?);
    all(written.map(|(pattern, place)| reader.checked(pattern, Some(place), values, written_output)))
}

pub(super) fn check(key: &str, outputs: &[String]) -> Check {
    count(key, outputs.len())?;
    outputs.iter().try_for_each(|pattern| output(pattern))
}

fn output(pattern: &str) -> Check {
    limits::plain("an output", pattern)?;
    Pattern::parse(pattern).map(drop)
}

/// Checks a pattern in `outputs`. Also rejects pattern syntax that only other tools support. Such a pattern would match
/// nothing, and the user would find out only after the command has run.
pub(super) fn written_output(pattern: &str) -> Check {
    output(pattern)?;
    let has_choice =
        pattern.split('{').skip(1).any(|rest| rest.split_once('}').is_some_and(|(it, _)| it.contains(',')));
    let instead = match pattern.chars().next() {
        Some('!') => "`!` excludes nothing: list only the files that you want",
        Some('~') if pattern == "~" || pattern.starts_with("~/") => "`~` is not expanded: write the directory",
        Some('$') => "variables are not expanded: write the directory",
        _ if has_choice => "`{…}` is not expanded: write a pattern for each",
        _ => return Ok(()),
    };
    Err(format!("in the output `{pattern}`, {instead}. For the character itself, write `?`"))
}

pub(crate) fn check_input_path(path: &str) -> Check {
    limits::plain("the path", path)?;
    if path.split('/').any(|part| part == "..") || path.contains('*') {
        return Err(format!("the path `{path}` must name one file or directory, without `..` and `*`"));
    }
    Ok(())
}

/// Normalizes a path to the form that it has in the tar of outputs.
pub(crate) fn as_stored(path: &str) -> String {
    path.split('/').filter(|part| !matches!(*part, "" | ".")).collect::<Vec<_>>().join("/")
}

pub(crate) fn check_input(input: &PlannedInput) -> Check {
    Some(&*input.path).filter(|path| !path.is_empty()).map_or(Ok(()), check_input_path)?;
    limits::absolute("the target", &input.target)
}
