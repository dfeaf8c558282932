//! Expands the variables in the arguments of `ENV`, `USER`, `WORKDIR` and `COPY`.
//!
//! Only the image knows what `$PATH` or `$NB_UID` is. A cached step therefore expands all arguments in a container of
//! that image and reports them as values. The steps of the build are planned afterwards, from literal arguments.

use std::fmt::Write as _;

use percent_encoding::percent_decode_str;

use crate::recipe::{Action, Recipe};

const PRELUDE: &str = include_str!("scripts/expand.sh");

/// The bash script of the step that expands the arguments. `None` if no argument has a variable.
pub(crate) fn script(recipe: &Recipe) -> Option<String> {
    let mut script = PRELUDE.to_owned();
    let mut has_variables = false;
    for (number, mut instruction) in recipe.instructions.iter().cloned().enumerate() {
        for (position, argument) in arguments(&mut instruction.action).into_iter().enumerate() {
            let name = value_name(number, position);
            has_variables |= argument.contains('$');
            let _ = writeln!(script, "{name}={}; report {name} \"${name}\"", expanding(argument));
        }
        // Assign the variables of an `ENV` instruction only after all its values have been expanded. As in Docker,
        // those values must see the variables as they were before the instruction.
        if let Action::Env(variables) = &instruction.action {
            for (position, (variable, _)) in variables.iter().enumerate() {
                let _ = writeln!(script, "v_{variable}=${}", value_name(number, position));
            }
        }
    }
    has_variables.then_some(script)
}

/// Returns the recipe with its variables expanded. `value` looks up the expanded arguments, which were computed by
/// running [`script`] in a container.
pub(crate) fn apply<'a>(recipe: &Recipe, value: impl Fn(&str) -> Option<&'a String>) -> Result<Recipe, String> {
    let mut literal = recipe.clone();
    if script(recipe).is_none() {
        return Ok(literal);
    }
    for (number, instruction) in literal.instructions.iter_mut().enumerate() {
        for (position, argument) in arguments(&mut instruction.action).into_iter().enumerate() {
            let encoded = value(&value_name(number, position)).ok_or_else(|| format!("cannot expand `{argument}`"))?;
            *argument = percent_decode_str(encoded).decode_utf8_lossy().into_owned();
        }
    }
    literal.check().map(|()| literal)
}

/// The arguments in which variables are expanded. A `RUN` script is left out, because its shell expands it.
fn arguments(action: &mut Action) -> Vec<&mut String> {
    match action {
        Action::Run { user, .. } => user.iter_mut().collect(),
        Action::Copy { to, owner, .. } => std::iter::once(to).chain(owner).collect(),
        Action::Env(variables) => variables.iter_mut().map(|(_, value)| value).collect(),
        Action::Workdir(argument) | Action::User(argument) => vec![argument],
    }
}

fn value_name(instruction: usize, position: usize) -> String {
    format!("a{instruction}_{position}")
}

/// Quotes `text` as the right side of a shell assignment, in which only `$NAME` and `${NAME…}` are expanded. These
/// references are rewritten to use the prefixed copies of the variables that [`PRELUDE`] creates. An apostrophe is
/// literal text, because the SDKs have already resolved the Dockerfile's quotes.
fn expanding(text: &str) -> String {
    let starts_name = |rest: &str| rest.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_');
    let mut word = String::from('"');
    let mut depth = 0_usize;
    let mut is_quoted = false;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '$' if starts_name(characters.as_str()) => word += "$v_",
            '$' if characters.as_str().strip_prefix('{').is_some_and(starts_name) => {
                characters.next();
                word += if depth == 0 { "\"${v_" } else { "${v_" };
                depth += 1;
            }
            '}' if depth > 0 => {
                depth -= 1;
                word += if depth == 0 { "}\"" } else { "}" };
            }
            '\\' if depth > 0 => word.extend(std::iter::once(character).chain(characters.next())),
            '"' if depth > 0 => {
                is_quoted = !is_quoted;
                word.push(character);
            }
            '\'' | '(' if depth > 0 && !is_quoted => word.extend(['\\', character]),
            '$' | '`' | '\\' | '"' => word.extend(['\\', character]),
            _ => word.push(character),
        }
    }
    word + "\""
}

#[cfg(test)]
mod tests;
