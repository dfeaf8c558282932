//! Reads from an Actions workflow only where its jobs want to run. Expressions are not evaluated.

use crate::diagnostic::Diagnostics;
use crate::file::texts::without_mark;
use crate::syntax::tree::{self, Node, Value};

/// Each job may get a copy of the workflow's inputs, so these bound the memory.
const JOBS_MAX: usize = 256;
const VALUES_MAX: usize = 128;
const VALUE_CHARS_MAX: usize = 128;

/// A job in a workflow file.
pub struct WorkflowJob {
    /// The job's `name` up to its first expression, or else its key.
    pub name: String,
    /// The reusable workflow that the job calls.
    pub uses: Option<String>,
    /// The values that the job may pass to that workflow.
    pub arguments: Vec<String>,
    /// The labels that `runs-on` may have, the likeliest first.
    pub labels: Vec<String>,
}

/// The jobs of a workflow that is called with `arguments`. An unreadable file has none.
pub fn workflow_jobs(text: &str, arguments: &[String]) -> Vec<WorkflowJob> {
    let Some(root) = tree::parse(without_mark(text), &mut Diagnostics::default()) else { return Vec::new() };
    let jobs = root.get("jobs").map_or_default(Node::entries).iter().map(|job| {
        let possible_values = |key| {
            let mut values = scalars(job.node.get(key));
            if values.iter().any(|value| value.contains("${{")) {
                values.extend_from_slice(arguments);
                values.extend([job.node.get("strategy"), root.get("on")].into_iter().flat_map(scalars));
            }
            values
        };
        let name = job.node.get("name").and_then(|name| name.text().split("${{").next());
        WorkflowJob {
            name: name.unwrap_or(&job.key).to_owned(),
            uses: job.node.get("uses").map(|uses| uses.text().to_owned()),
            arguments: possible_values("with"),
            labels: possible_values("runs-on"),
        }
    });
    jobs.take(JOBS_MAX).collect()
}

fn scalars(node: Option<&Node>) -> Vec<String> {
    match node.map(|node| &node.value) {
        Some(Value::Scalar { text, .. }) => vec![text.chars().take(VALUE_CHARS_MAX).collect()],
        Some(Value::List(items)) => items.iter().flat_map(|item| scalars(Some(item))).take(VALUES_MAX).collect(),
        Some(Value::Map(entries)) => entries.iter().flat_map(|it| scalars(Some(&it.node))).take(VALUES_MAX).collect(),
        None => Vec::new(),
    }
}
