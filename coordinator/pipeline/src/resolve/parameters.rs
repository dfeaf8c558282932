//! Resolves a run's parameters: each gets the submitted value, or else its default.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::matrix::check_name;
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::file::keys::RawPipeline;
use crate::file::nested_keys::{ParameterKind, RawParameter};
use crate::submission::Submission;
use crate::syntax::tree::Node;

/// Returns the value of each parameter, or `None` after an error.
pub(super) fn values(
    submission: &Submission,
    raw: &RawPipeline,
    root: &Node,
    diagnostics: &mut Diagnostics,
) -> Option<BTreeMap<String, Json>> {
    let set = &submission.parameters;
    let flag = submission.parameter_flag.unwrap_or("--set ");
    let mut errors = Vec::new();
    for (name, _) in set.iter().filter(|(name, _)| !raw.parameters.contains_key(name)) {
        let error = Diagnostic::new(format!("{flag}{name}: the pipeline has no such parameter"));
        errors.push(error.suggest(name, raw.parameters.keys().map(String::as_str)));
    }
    let mut values = BTreeMap::new();
    for entry in root.get("parameters").map_or_default(Node::entries) {
        // If the parameter is missing here, an error has already been reported.
        let (name, parameter) = raw.parameters.get_key_value(&entry.key)?;
        errors.extend(check_name("parameter", "parameters", entry));
        let is_switch = entry.node.get("default").is_some_and(|default| default.kind() == "a boolean");
        let kind = parameter.kind.unwrap_or(if is_switch { ParameterKind::Boolean } else { ParameterKind::String });
        let default = parameter.default.as_ref().map(|default| {
            let wrong = |why| Diagnostic::new(format!("the default of `{name}` {why}"));
            typed(&default.0, kind, parameter)
                .map_err(|why| wrong(why).at(entry.node.place("default"), "invalid value"))
        });
        let given = set.iter().rfind(|(other, _)| other == name).map(|(_, text)| {
            let wrong = |why| Diagnostic::new(format!("{flag}{name}={text}: the value {why}"));
            typed(text, kind, parameter).map_err(|why| wrong(why).at(entry.key_span.clone(), "declared here"))
        });
        if default.is_none() && given.is_none() {
            let label = parameter.description.as_deref().unwrap_or("no default");
            let error = Diagnostic::new(format!("the parameter `{name}` is not set")).at(entry.key_span.clone(), label);
            errors.push(error.hint(format!("add `{flag}{name}=VALUE`")));
        }
        for value in default.into_iter().chain(given) {
            values.extend(value.map(|value| (name.clone(), value)).map_err(|error| errors.push(error)));
        }
    }
    let valid = errors.is_empty();
    for error in errors {
        diagnostics.add(error);
    }
    valid.then_some(values)
}

/// Converts a parameter's value to its type. The error is the rest of a message that begins with the value.
fn typed(text: &str, kind: ParameterKind, parameter: &RawParameter) -> Result<Json, String> {
    if let Some(options) = &parameter.options
        && !options.iter().any(|option| option.0 == text)
    {
        return Err(format!("must be {}", options.iter().map(|option| &*option.0).collect::<Vec<_>>().join(" or ")));
    }
    match kind {
        ParameterKind::String => Ok(text.into()),
        ParameterKind::Number => text.parse().map(Json::Number).map_err(|_| "must be a number".to_owned()),
        ParameterKind::Boolean => {
            text.to_ascii_lowercase().parse().map(Json::Bool).map_err(|_| "must be true or false".to_owned())
        }
    }
}
