//! Gitea's jobs that call a reusable workflow. Such a job has no `runs-on`, so any runner takes it, and the called jobs
//! then run inside that runner. The label must therefore come from the called file, and other runners must wait.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use longshore_pipeline::{WorkflowJob, workflow_jobs};
use longshore_protocol::runners::RunnerPolicy;
use longshore_repositories::forges::{Forge, Job};
use tokio::time::Instant;

use crate::error::Result;
use crate::fleet::retrying;

/// How many called files are read for one job.
const FILES_MAX: usize = 10;

/// After this long, a caller whose label has no room no longer holds back other jobs.
const PRECEDENCE_MAX: Duration = Duration::from_mins(10);

/// How long a job is read again while Gitea fails to send its files.
const READING_MAX: Duration = Duration::from_secs(10);

/// The queued callers of a repository, in the order in which Gitea assigns them.
#[derive(Default)]
pub(crate) struct Callers(Vec<Caller>);

struct Caller {
    job: u64,
    /// For each called job, the values that its `runs-on` may have.
    labels: Vec<Vec<String>>,
    since: Instant,
}

/// The runners that may exist while callers are queued.
pub(crate) struct Turn {
    pub(crate) runs_on: Vec<String>,
    /// With more runners, one would take a caller that needs another label.
    pub(crate) runners_max: usize,
}

impl Callers {
    /// Moves each caller from the queue without labels to that of its label.
    pub(crate) async fn assign(
        &mut self,
        forge: &Forge,
        policy: &RunnerPolicy,
        queues: &mut BTreeMap<Vec<String>, Vec<&Job>>,
    ) -> Option<Turn> {
        let default = policy.default.as_ref().or(policy.labels.keys().next())?;
        let label_of = |caller: &Caller| caller.runs_on(policy).unwrap_or_else(|| vec![default.clone()]);
        let jobs = queues.remove(&Vec::new()).unwrap_or_default();
        self.0.retain(|caller| jobs.iter().any(|job| job.id == caller.job));
        for job in jobs {
            let position = self.0.iter().position(|caller| caller.job == job.id).unwrap_or(self.0.len());
            if position == self.0.len() {
                let labels = retrying(READING_MAX, || called_labels(forge, job)).await.unwrap_or_default();
                self.0.push(Caller { job: job.id, labels, since: Instant::now() });
            }
            queues.entry(label_of(&self.0[position])).or_default().push(job);
        }
        let waited = self.0.first()?.since.elapsed();
        let runs_on = label_of(&self.0[0]);
        let runners_max = self.0.iter().position(|it| label_of(it) != runs_on).unwrap_or(usize::MAX);
        (waited < PRECEDENCE_MAX).then_some(Turn { runs_on, runners_max })
    }
}

impl Caller {
    /// The labels of the first called job that the policy serves. If that job's `runs-on` has an expression, its values
    /// are alternatives.
    fn runs_on(&self, policy: &RunnerPolicy) -> Option<Vec<String>> {
        let mut choices = self.labels.iter().flat_map(|words| {
            let alternatives = words.iter().any(|word| word.contains("${{")).then(|| words.chunks(1));
            let mut alternatives: Vec<_> = alternatives.into_iter().flatten().collect();
            alternatives.sort_by_key(|word| !policy.labels.keys().any(|name| name.eq_ignore_ascii_case(&word[0])));
            [&words[..]].into_iter().chain(alternatives)
        });
        let mut words = choices.find(|words| policy.label_for(words).is_some())?.to_vec();
        words.sort();
        Some(words)
    }
}

async fn called_labels(forge: &Forge, job: &Job) -> Result<Vec<Vec<String>>> {
    let run = forge.run_of(job).await?;
    let mut text = None;
    for directory in [".gitea", ".github"] {
        if text.is_none() {
            text = forge.workflow_file(None, &format!("{directory}/workflows/{}", run.file()), &run.head_sha).await?;
        }
    }
    // Gitea appends the values of a matrix to a job's name.
    let callers = workflow_jobs(&text.unwrap_or_default(), &[]).into_iter();
    let own = callers.filter(|it| it.uses.is_some() && job.name.starts_with(&it.name)).max_by_key(|it| it.name.len());
    let mut pending: VecDeque<_> = own.into_iter().collect();
    let mut labels = Vec::new();
    for _ in 0..FILES_MAX {
        let Some(WorkflowJob { uses: Some(uses), mut arguments, .. }) = pending.pop_front() else { break };
        arguments.sort_by_key(|value| !job.name.split(['(', ')', ',', ' ']).any(|word| word == value));
        for called in workflow_jobs(&called_file(forge, &uses, &run.head_sha).await?.unwrap_or_default(), &arguments) {
            if called.uses.is_some() {
                pending.push_back(called);
            } else {
                labels.push(called.labels);
            }
        }
    }
    Ok(labels)
}

/// `uses` is `./PATH` or `OWNER/NAME/PATH@REVISION`.
async fn called_file(forge: &Forge, uses: &str, commit: &str) -> Result<Option<String>> {
    if let Some(path) = uses.strip_prefix("./") {
        return Ok(forge.workflow_file(None, path, commit).await?);
    }
    let Some((file, revision)) = uses.rsplit_once('@').filter(|_| !uses.contains("://")) else { return Ok(None) };
    let Some((slash, _)) = file.match_indices('/').nth(1) else { return Ok(None) };
    Ok(forge.workflow_file(Some(&file[..slash]), &file[slash + 1..], revision).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn among_the_values_of_an_expression_the_name_of_a_label_wins_over_its_other_words() {
        let policy = serde_json::from_value(serde_json::json!({ "labels": { "small": { "image": "i" } } })).unwrap();
        let runs_on = |words: &[&str]| {
            let labels = vec![words.iter().map(ToString::to_string).collect()];
            Caller { job: 1, labels, since: Instant::now() }.runs_on(&policy)
        };
        assert_eq!(runs_on(&["${{ inputs.on }}", "linux", "Small"]).unwrap(), ["Small"]);
        assert_eq!(runs_on(&["gpu", "small"]), None);
    }
}
