//! The parts of a step that depend on other steps or on a row. They stay parsed until the core [evaluates](super::Scope) them, so a
//! value that looks like a template is never taken for one.

use std::collections::BTreeMap;
use std::fmt;

use indexmap::IndexMap;
use longshore_protocol::StepName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::expression::{CLOSE, OPEN};
use super::matrix::Values;
use super::row_limits::Limit;
use super::row_value::{used_paths, uses_row};
use super::tokens::{Token, tokens};

/// The coordinator's one writer evaluates expressions, and their cost grows with their length.
const CODE_CHARS_MAX: usize = 1000;

/// What is evaluated when a step is ready.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Deferred {
    /// The step is skipped if this expression is false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// Set if `paths` has made the condition false: a commit with the same files at which the step is known to pass.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unchanged_since: Option<String>,
    /// The steps whose outcome the condition asks for. They need not pass.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub may_fail: Vec<StepName>,
    /// Replaces the script, or each word of the command.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<Template>,
    /// Replaces these variables.
    #[serde(skip_serializing_if = "IndexMap::is_empty")]
    pub env: IndexMap<String, Template>,
    /// Replaces the image, in each instance of `matrix` or for each row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<Template>,
    /// Replaces these limits for each row.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<Limit, Template>,
    /// The step does not run itself. It stands for the instances of this matrix, and passes if they all do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub matrix: Option<ComputedMatrix>,
    /// The steps that expressions name, by what is written there. The step waits for all of them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub steps: BTreeMap<String, Vec<StepName>>,
    /// What expressions use of `matrix`, `parameters`, `run`, `git` and `event`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub known: Known,
}

/// Values by their group and their name, as in `matrix.cc`.
pub type Known = BTreeMap<String, BTreeMap<String, serde_json::Value>>;

/// A matrix with a list that a step computes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ComputedMatrix {
    /// The values that each instance has from the step's parent.
    pub inherited: Values,
    /// Its names, in order.
    pub axes: IndexMap<String, Axis>,
    /// As in the file.
    pub include: Vec<Values>,
    /// As in the file.
    pub exclude: Vec<Values>,
}

/// The values of one name of a matrix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Axis {
    /// These.
    Values(Vec<String>),
    /// The result of this expression.
    Computed(String),
}

/// A text with expressions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Template(pub Vec<Part>);

/// A part of a [`Template`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    /// Stays as it is.
    Text(String),
    /// Is replaced by its result.
    Expression(String),
}

impl Template {
    /// Its expressions.
    pub fn codes(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|part| if let Part::Expression(code) = part { Some(code.as_str()) } else { None })
    }

    /// Whether it is only a text.
    pub fn is_plain(&self) -> bool {
        self.codes().next().is_none()
    }
}

impl fmt::Display for Template {
    /// As in a file. For people only: nothing parses this again.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|part| match part {
            Part::Text(text) => f.write_str(text),
            Part::Expression(code) => write!(f, "{OPEN} {code} {CLOSE}"),
        })
    }
}

impl Deferred {
    /// All its expressions.
    pub(super) fn codes(&self) -> impl Iterator<Item = &str> {
        let templates = self.command.iter().chain(self.env.values()).chain(&self.image).chain(self.limits.values());
        let axes = self.matrix.iter().flat_map(|matrix| matrix.axes.values());
        let computed = axes.filter_map(|axis| if let Axis::Computed(code) = axis { Some(code.as_str()) } else { None });
        self.condition.as_deref().into_iter().chain(templates.flat_map(Template::codes)).chain(computed)
    }

    /// The parts of a row that its expressions may read, each as the names that lead to it.
    pub fn row_paths(&self) -> impl Iterator<Item = Vec<String>> {
        self.codes().flat_map(used_paths)
    }
}

/// What messages call a deferred expression.
pub(super) fn subject_of(code: &str) -> &'static str {
    if uses_row(code) { "an expression that uses `row`" } else { "an expression that depends on steps" }
}

/// Checks that the coordinator can afford an expression.
pub(super) fn check_code(code: &str) -> Result<(), String> {
    let subject = subject_of(code);
    if code.chars().count() > CODE_CHARS_MAX {
        return Err(format!("{subject} has at most {CODE_CHARS_MAX} characters"));
    }
    if tokens(code).contains(&Token::Sign('*')) {
        return Err(format!("{subject} cannot multiply: compute that in the step"));
    }
    Ok(())
}
