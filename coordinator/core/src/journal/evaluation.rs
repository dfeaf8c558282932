//! The values, files and instances that a step gets from the results of its dependencies.

use indexmap::IndexMap;
use longshore_pipeline::RowLimits;
use longshore_protocol::StepName;
use longshore_protocol::features::Input;
use longshore_protocol::job::Command;
use serde::{Deserialize, Serialize};

/// The parts of a step that depend on other steps' results, and so were unknown at submission. They are written to the
/// journal, so that replay need not evaluate expressions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Evaluation {
    /// The input files for the step, or for each of its matrix instances.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<Input>,
    /// What runs: the step itself, its matrix instances, or its instance for one row.
    pub runs: Runs,
}

/// What runs for an evaluated step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Runs {
    /// The step itself.
    Step(Rendered),
    /// The instances of the step's computed matrix, which are appended to the run. The step itself becomes a
    /// *placeholder*: it runs nothing and only waits for the instances.
    Instances(Vec<PlannedInstance>),
    /// The step's instance for one data set row.
    Row {
        /// The rendered command and environment variables.
        rendered: Rendered,
        /// If set, the row uses this image instead of the one in the step's definition.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        image: Option<String>,
        /// If set, the row uses these limits instead of those in the step's definition.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        limits: Option<RowLimits>,
    },
}

/// A step's command and environment variables, after values from other steps have been substituted into them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rendered {
    /// If set, this replaces the command in the step's definition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<Command>,
    /// These variables replace the ones with the same names in the step's definition.
    #[serde(skip_serializing_if = "IndexMap::is_empty")]
    pub env: IndexMap<String, String>,
}

/// An instance of a computed matrix. Its other settings come from the pipeline step that defines the matrix.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlannedInstance {
    /// The instance's name, such as `test[dir=api]`.
    pub name: StepName,
    /// If set, the instance uses this image instead of the one in the step's definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The rendered command and environment variables.
    pub rendered: Rendered,
}

impl Rendered {
    /// The total length of the rendered strings.
    pub(crate) fn bytes(&self) -> usize {
        let command = match &self.command {
            Some(Command::Script { script, .. }) => script.len(),
            Some(Command::Argv(words)) => words.iter().map(String::len).sum(),
            None => 0,
        };
        command + self.env.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
    }
}

/// The approximate number of bytes that an input takes in a job and in memory.
pub(crate) fn input_bytes(input: &Input) -> usize {
    /// The approximate size of an input's hash, numbers and field names.
    const FIXED: usize = 150;
    FIXED + input.from.as_str().len() + input.path.len() + input.target.len()
}

impl Evaluation {
    /// The matrix instances that this evaluation adds to the run.
    pub fn instances(&self) -> &[PlannedInstance] {
        match &self.runs {
            Runs::Step(_) | Runs::Row { .. } => &[],
            Runs::Instances(instances) => instances,
        }
    }
}
