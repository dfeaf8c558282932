//! Many jobs on a GitHub that enforces its rate limits. The clock of the whole fleet jumps a second at a time.

use std::sync::Arc;
use std::time::Duration;

use longshore_fake_forge::{Dialect, Progress, RateLimits, Workflows};
use serde_json::json;

use crate::world::World;

const MINUTE: Duration = Duration::from_mins(1);

struct GitHub {
    world: World,
    limits: Arc<RateLimits>,
    workflows: Workflows,
}

impl GitHub {
    async fn start(has_webhook: bool) -> Self {
        let world = World::start(Dialect::GitHub).await;
        if !has_webhook {
            let url = world.hosted.url();
            let request = json!({ "url": url, "access": { "token": "secret" }, "runners": {}, "no_webhook": true });
            world.fleet.post("/v1/repositories", &request).await.ok();
            world.hosted.state().hooks.clear();
        }
        let limits = world.forge.enforce_rate_limits(1);
        let workflows = Workflows::serve(&world.forge, &world.hosted, &limits, &world.supervisors);
        Self { world, limits, workflows }
    }

    /// Lets time pass until a condition holds, which must happen within `limit`.
    async fn until(&self, what: &str, limit: Duration, holds: impl Fn(Progress) -> bool) -> Progress {
        let began = self.limits.now();
        loop {
            let progress = self.workflows.advance().await;
            if holds(progress) {
                return progress;
            }
            let usage = self.limits.usage();
            let is_in_time = usage.refused == 0 && self.limits.now() < began + limit;
            assert!(is_in_time, "waited in vain until {what}: {progress:?}, {usage:?}, {}", self.world.jobs().await);
            self.world.skip_second().await;
        }
    }

    async fn wait(&self, time: Duration) -> Progress {
        let end = self.limits.now() + time;
        self.until("the time is over", 2 * time, |_| self.limits.now() >= end).await
    }

    /// Checks that this many jobs have passed on runners of which nothing is left, and that nothing was refused.
    async fn check_and_stop(self, jobs: usize) {
        let progress =
            self.until("all jobs have ended", 60 * MINUTE, |now| now.ended == jobs && now.runners == 0).await;
        self.world.skip_until("the runners are gone", async || self.world.documents("runner").await.is_empty()).await;
        println!("{progress:?}, {:?} after {:?}", self.limits.usage(), self.limits.now());
        assert_eq!((self.world.documents("taken_job").await.len(), self.limits.usage().refused), (jobs, 0));
        for run in self.world.fleet.runs("").await {
            assert_ne!(json!(self.world.fleet.settled(run.run).await.summary.outcome), "failed");
        }
        self.world.fleet.check_and_stop().await;
    }
}

/// Runs 500 jobs of half an hour at once, and one more while they run. Returns the requests that have counted.
async fn five_hundred_jobs(has_webhook: bool, jobs_per_run: usize) -> u64 {
    let github = GitHub::start(has_webhook).await;
    for _ in 0..500 / jobs_per_run {
        github.workflows.queue(jobs_per_run, Some(30 * MINUTE));
    }
    github.until("all jobs run", 15 * MINUTE, |now| now.running == 500).await;
    println!("all run after {:?}: {:?}", github.limits.now(), github.limits.usage());
    github.wait(10 * MINUTE).await;
    github.workflows.queue(1, Some(MINUTE));
    github.until("the late job runs", if has_webhook { MINUTE } else { 3 * MINUTE }, |now| now.running == 501).await;
    let limits = Arc::clone(&github.limits);
    github.check_and_stop(501).await;
    limits.usage().counted
}

#[tokio::test]
#[ignore = "long: 500 sandboxes for half an hour"]
async fn five_hundred_runs_of_half_an_hour_fit_into_the_hourly_limit() {
    assert!(five_hundred_jobs(true, 1).await < 3000);
}

#[tokio::test]
#[ignore = "long: 500 sandboxes for half an hour"]
async fn five_hundred_runs_fit_without_a_webhook_too() {
    assert!(five_hundred_jobs(false, 1).await < 4000);
}

#[tokio::test]
#[ignore = "long: 500 sandboxes for half an hour"]
async fn five_hundred_jobs_of_large_matrices_fit_without_a_webhook() {
    assert!(five_hundred_jobs(false, 125).await < 3000);
}

#[tokio::test]
async fn running_jobs_are_not_read_in_each_poll() {
    let github = GitHub::start(true).await;
    for _ in 0..10 {
        github.workflows.queue(1, Some(3 * MINUTE));
    }
    github.until("all jobs run", MINUTE, |now| now.running == 10).await;
    github.wait(Duration::from_secs(80)).await;
    let before = github.limits.usage().counted;
    github.wait(Duration::from_secs(70)).await;
    // Each poll finds that the list of the running runs has changed, and the metadata is read every five minutes.
    assert!(github.limits.usage().counted - before <= 5, "{before}, then {:?}", github.limits.usage());
    github.check_and_stop(10).await;
}

#[tokio::test]
async fn without_a_webhook_even_jobs_that_end_between_two_polls_get_their_results() {
    let github = GitHub::start(false).await;
    github.workflows.queue(3, Some(Duration::ZERO));
    github.workflows.queue(1, Some(Duration::ZERO));
    github.check_and_stop(4).await;
}

#[tokio::test]
async fn polls_leave_the_last_requests_of_the_hour_to_runners() {
    let github = GitHub::start(true).await;
    github.limits.leave_only(30);
    github.wait(MINUTE + Duration::from_secs(10)).await;
    let lists = || github.world.forge.requests("GET /repos/acme/app/actions/runs").len();
    let before = lists();
    github.workflows.queue(2, Some(MINUTE));
    github.until("the jobs have ended", 2 * MINUTE, |now| now.ended == 2).await;
    assert_eq!(lists(), before);
    let problem = github.world.jobs().await["problem"].take();
    assert_eq!(problem, "the rest of the Git host's hourly rate limit is kept for runners and statuses");
    github.check_and_stop(2).await;
}

#[tokio::test]
#[ignore = "long: waits for two runners and a pause"]
async fn a_job_that_no_runner_gets_pauses_and_does_not_hold_up_others() {
    let github = GitHub::start(true).await;
    github.workflows.queue(1, None);
    github.until("two runners have gone", 5 * MINUTE, |now| now.registrations == 2 && now.runners == 0).await;
    assert_eq!(github.wait(MINUTE + Duration::from_secs(15)).await.registrations, 2);
    let reason = github.world.jobs().await["queued"][0]["reason"].take();
    assert_eq!(reason, "the Git host has not given it to the runners that waited for it; another one is tried later");
    github.workflows.queue(3, Some(Duration::from_secs(10)));
    github.until("the other jobs run", MINUTE, |now| now.running + now.ended == 3).await;
    github.world.connect(json!(null)).await;
    github.check_and_stop(3).await;
}
