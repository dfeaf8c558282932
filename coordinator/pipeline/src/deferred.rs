//! The parts of a step that depend on other steps or on a row. They are kept in parsed form until the core
//! [evaluates](super::Scope) them, so a value that looks like a template is never mistaken for one.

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

/// The maximum length of an expression that is evaluated during the run. Longer expressions cost more, and they run on
/// the single task that makes all of the coordinator's decisions.
const CODE_CHARS_MAX: usize = 1000;

/// The parts of a step that are evaluated only when the step is ready.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Deferred {
    /// The step is skipped if this expression is false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// Set if the step is skipped because none of the files in its `paths` have changed. Holds the earlier commit at
    /// which the step passed with the same files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unchanged_since: Option<String>,
    /// The steps whose outcomes the `when` condition reads. This step can run even if they fail.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub may_fail: Vec<StepName>,
    /// Templates that replace the step's script, or each word of its command.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<Template>,
    /// Templates that replace the step's environment variables of the same names.
    #[serde(skip_serializing_if = "IndexMap::is_empty")]
    pub env: IndexMap<String, Template>,
    /// A template that replaces the step's image, in each instance of `matrix` or for each row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<Template>,
    /// Templates that replace the step's limits for each row.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<Limit, Template>,
    /// If set, the step itself does not run. The instances of this matrix run in its place, and the step passes if they
    /// all pass.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub matrix: Option<ComputedMatrix>,
    /// The steps that the expressions refer to, keyed by the name as written in the expression. The step waits for all
    /// of them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub steps: BTreeMap<String, Vec<StepName>>,
    /// The values from `matrix`, `parameters`, `run`, `git` and `event` that the expressions use.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub known: Known,
}

/// Values keyed by group and then by name. In `matrix.cc`, the group is `matrix` and the name is `cc`.
pub type Known = BTreeMap<String, BTreeMap<String, serde_json::Value>>;

/// A matrix in which at least one list of values is computed during the run, from another step's results.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ComputedMatrix {
    /// The values that each instance inherits from the step's parent.
    pub inherited: Values,
    /// The keys of the matrix with their values, in order.
    pub axes: IndexMap<String, Axis>,
    /// The matrix's `include` entries from the pipeline file.
    pub include: Vec<Values>,
    /// The matrix's `exclude` entries from the pipeline file.
    pub exclude: Vec<Values>,
}

/// The values of one matrix key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Axis {
    /// A fixed list of values.
    Values(Vec<String>),
    /// An expression that computes the list of values.
    Computed(String),
}

/// A string that may contain expressions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Template(pub Vec<Part>);

/// A part of a [`Template`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    /// Literal text, which is left unchanged.
    Text(String),
    /// An expression, which is replaced by its result.
    Expression(String),
}

impl Template {
    /// The source code of each expression in the template.
    pub fn codes(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|part| if let Part::Expression(code) = part { Some(code.as_str()) } else { None })
    }

    /// Whether the template is plain text, without expressions.
    pub fn is_plain(&self) -> bool {
        self.codes().next().is_none()
    }
}

impl fmt::Display for Template {
    /// Formats the template as in a pipeline file. The result is only for display and is never parsed again.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|part| match part {
            Part::Text(text) => f.write_str(text),
            Part::Expression(code) => write!(f, "{OPEN} {code} {CLOSE}"),
        })
    }
}

impl Deferred {
    /// The source code of every deferred expression of the step.
    pub(super) fn codes(&self) -> impl Iterator<Item = &str> {
        let templates = self.command.iter().chain(self.env.values()).chain(&self.image).chain(self.limits.values());
        let axes = self.matrix.iter().flat_map(|matrix| matrix.axes.values());
        let computed = axes.filter_map(|axis| if let Axis::Computed(code) = axis { Some(code.as_str()) } else { None });
        self.condition.as_deref().into_iter().chain(templates.flat_map(Template::codes)).chain(computed)
    }

    /// The parts of a row that the deferred expressions may read, each as a path of field names.
    pub fn row_paths(&self) -> impl Iterator<Item = Vec<String>> {
        self.codes().flat_map(used_paths)
    }
}

/// The phrase that error messages use for an expression that is evaluated only during the run.
pub(super) fn subject_of(code: &str) -> &'static str {
    if uses_row(code) { "an expression that uses `row`" } else { "an expression that depends on steps" }
}

/// Checks that an expression is cheap enough for the coordinator to evaluate.
pub(super) fn check_code(code: &str) -> Result<(), String> {
    let subject = subject_of(code);
    if code.chars().count() > CODE_CHARS_MAX {
        return Err(format!("{subject} can have at most {CODE_CHARS_MAX} characters"));
    }
    if tokens(code).contains(&Token::Sign('*')) {
        return Err(format!("{subject} cannot multiply: compute that in the step"));
    }
    Ok(())
}
