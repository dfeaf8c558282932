//! Tells people and Prometheus which jobs wait, and why.

use longshore_documents::repositories::RunnersViews;
use longshore_protocol::process::wall_ms;
use longshore_protocol::runners::RunnerPolicy;
use longshore_repositories::forges::Job;
use longshore_service::Service;
use longshore_storage::store::documents::Collection as _;
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::runners::{JobSummary, RunnersView};

use crate::error::Result;
use crate::profile::Profile;
use crate::runner::Stage;
use crate::unclaimed::Hold;

const QUEUED_MAX: usize = 100;

/// One repository's stored view and gauges.
pub(crate) struct Report {
    id: String,
    label: String,
    saved: Option<RunnersView>,
}

impl Report {
    pub(crate) fn new(repository: &Repository) -> Self {
        Self { id: repository.id.clone(), label: repository.label().to_owned(), saved: None }
    }

    pub(crate) async fn save(&mut self, service: &Service, mut view: RunnersView) -> Result<()> {
        view.queued.sort_by_key(|it| it.job.queued_at_ms);
        view.queued.truncate(QUEUED_MAX);
        if self.saved.as_ref() != Some(&view) {
            service.save(RunnersViews::put(&self.id, &view, None)).await?;
            self.saved = Some(view);
        }
        Ok(())
    }

    /// Keeps the last list of jobs, which has this age. A job may have been waiting for as long.
    pub(crate) async fn save_problem(
        &mut self,
        service: &Service,
        problem: String,
        age: std::time::Duration,
    ) -> Result<()> {
        metrics::gauge!("longshore_runner_oldest_wait_seconds", "repository" => self.label.clone()).set(age);
        self.save(service, RunnersView { problem: Some(problem), ..self.saved.clone().unwrap_or_default() }).await
    }

    /// Takes the times at which the jobs were queued that the fleet serves.
    pub(crate) fn set_gauges(&self, queued_at_ms: &[u64]) {
        let labels = [("repository", self.label.clone())];
        let wait_ms = queued_at_ms.iter().min().map_or(0, |at| wall_ms().saturating_sub(*at));
        metrics::gauge!("longshore_runner_jobs_queued", &labels).set(queued_at_ms.len() as f64);
        metrics::gauge!("longshore_runner_oldest_wait_seconds", &labels).set(wait_ms as f64 / 1e3);
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        self.set_gauges(&[]);
    }
}

pub(crate) fn summary(job: &Job, queued_at_ms: u64) -> JobSummary {
    let url = job.html_url.clone().filter(|url| url.starts_with("http")).unwrap_or_default();
    JobSummary { name: job.name.clone(), url, queued_at_ms }
}

pub(crate) fn no_label(policy: &RunnerPolicy, runs_on: &[String]) -> String {
    let known: Vec<_> = policy.labels.keys().map(String::as_str).collect();
    format!("no label matches `runs-on: [{}]`; the policy has [{}]", runs_on.join(", "), known.join(", "))
}

pub(crate) fn held(hold: Hold) -> String {
    let next = match hold {
        Hold::Paused => "another one is tried later",
        Hold::GivenUp => "no more are started for it",
    };
    format!("the Git host has not given it to the runners that waited for it; {next}")
}

/// `stage` is that of the runner that would be the job's.
pub(crate) fn reason(profile: &Profile, stage: Option<Stage>, failure: Option<&str>) -> String {
    let label = &profile.label;
    let pool = label.pool.as_ref().map_or_else(|| "the pool for sandboxes".to_owned(), |it| format!("the pool {it}"));
    let engine = if label.docker { ", as much for Docker, and --allow-privileged" } else { "" };
    match (failure, stage) {
        (Some(failure), _) => format!("its last runner has failed: {failure}"),
        (_, Some(Stage::New)) => "a runner is starting".to_owned(),
        (_, Some(Stage::Installing)) => format!("a worker of {pool} must add the runner program to {}", label.image),
        (_, Some(Stage::AwaitingRoom)) => format!("it needs a worker of {pool} with {} free{engine}", label.memory),
        (_, Some(Stage::Listening { .. })) => "a runner is connecting to the Git host".to_owned(),
        (_, Some(Stage::Ending) | None) => "earlier jobs are still waiting for room".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use metrics_exporter_prometheus::PrometheusBuilder;
    use serde_json::json;

    use super::*;
    use crate::profile::tests::on_gitea;

    #[test]
    fn a_job_waits_for_what_its_runner_waits_for() {
        let plain = on_gitea(&json!({}));
        for (stage, expected) in [
            (Some(Stage::New), "a runner is starting"),
            (Some(Stage::Installing), "a worker of the pool for sandboxes must add the runner program to runner"),
            (Some(Stage::AwaitingRoom), "it needs a worker of the pool for sandboxes with 1GiB free"),
            (None, "earlier jobs are still waiting for room"),
        ] {
            assert_eq!(reason(&plain, stage, None), expected);
        }
        assert_eq!(
            reason(&on_gitea(&json!({ "docker": true, "pool": "big" })), Some(Stage::AwaitingRoom), None),
            "it needs a worker of the pool big with 1GiB free, as much for Docker, and --allow-privileged"
        );
    }

    #[test]
    fn only_a_web_address_becomes_a_link() {
        let job = json!({ "id": 1, "run_id": 1, "name": "build", "status": "queued", "html_url": "javascript:" });
        assert_eq!(summary(&serde_json::from_value(job).unwrap(), 0).url, "");
    }

    #[test]
    fn the_gauges_show_the_queue_for_as_long_as_the_repository_is_served() {
        let recorder = PrometheusBuilder::new().build_recorder();
        let gauge = |name: &str| -> f64 {
            let prefix = format!(r#"longshore_runner_{name}{{repository="forge.test/acme/app"}} "#);
            recorder.handle().render().lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
        };
        metrics::with_local_recorder(&recorder, || {
            let report = Report::new(&on_gitea(&json!({})).repository);
            report.set_gauges(&[wall_ms(), wall_ms() - 5_000_000]);
            assert_eq!(gauge("jobs_queued").to_string(), "2");
            assert!((5000.0..6000.0).contains(&gauge("oldest_wait_seconds")));
            drop(report);
            assert_eq!(["jobs_queued", "oldest_wait_seconds"].map(|name| gauge(name).to_string()), ["0", "0"]);
        });
    }
}
