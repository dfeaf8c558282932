//! The queued jobs that the Git host does not give to the runners that wait for them. GitHub can leave a job queued for
//! days after a cancel. An outage or a blocked network looks the same, so such a job gets a few more runners, with
//! growing pauses.

use std::collections::BTreeMap;
use std::time::Duration;

use longshore_repositories::forges::Job;
use tokio::time::Instant;

/// A job gets no more runners when this many have waited for it in vain, which takes about nine hours.
const MISSES_MAX: u32 = 10;

/// The pause after the second miss. It doubles with each further one, so an outage delays a job by at most its own
/// length. The first miss is followed by no pause, because Gitea sometimes overlooks a runner.
const PAUSE_FIRST: Duration = Duration::from_mins(2);

/// The queued jobs, by their ids.
#[derive(Default)]
pub(crate) struct Unclaimed(BTreeMap<u64, Wait>);

struct Wait {
    runs_on: Vec<String>,
    misses: u32,
    /// The time of the last miss, or else when the job was first seen.
    since: Instant,
}

/// Why a queued job gets no runner now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hold {
    /// Runners have waited for the job in vain, and another one will.
    Paused,
    GivenUp,
}

impl Unclaimed {
    /// Takes in the current jobs, and forgets those that are no longer remembered elsewhere.
    pub(crate) fn update(&mut self, jobs: &[Job], is_remembered: impl Fn(u64) -> bool) {
        for job in jobs {
            if job.is_queued() {
                self.0.entry(job.id).or_insert_with(|| Wait {
                    runs_on: job.runs_on(),
                    misses: 0,
                    since: Instant::now(),
                });
            } else if job.runner_id.unwrap_or(0) != 0
                && let Some(taken) = self.0.remove(&job.id).filter(|wait| wait.misses > 0)
            {
                // The jobs were not to blame.
                self.0.values_mut().filter(|wait| wait.runs_on == taken.runs_on).for_each(|wait| wait.misses = 0);
            }
        }
        self.0.retain(|id, _| is_remembered(*id));
    }

    /// Records that a runner has been listening since `listening_since`, and got none of these jobs. Runners that
    /// waited at the same time count as one.
    pub(crate) fn miss(&mut self, queue: &[&Job], listening_since: Instant) {
        for job in queue {
            if let Some(wait) = self.0.get_mut(&job.id).filter(|wait| wait.since <= listening_since) {
                wait.misses += 1;
                wait.since = Instant::now();
            }
        }
    }

    /// Says for each job of one `runs-on` why it gets no runner. The jobs with a miss share one runner.
    pub(crate) fn holds(&self, queue: &[&Job]) -> Vec<Option<Hold>> {
        let mut has_runner = false;
        let hold = |job: &&Job| {
            let wait = self.0.get(&job.id).filter(|wait| wait.misses > 0)?;
            if wait.misses >= MISSES_MAX {
                return Some(Hold::GivenUp);
            }
            let pause = wait.misses.checked_sub(2).map_or_default(|doublings| PAUSE_FIRST * (1 << doublings));
            (wait.since.elapsed() < pause || std::mem::replace(&mut has_runner, true)).then_some(Hold::Paused)
        };
        queue.iter().map(hold).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::time::advance;

    use super::*;

    fn job(id: u64, runner: u64) -> Job {
        serde_json::from_value(json!({ "id": id, "run_id": 1, "name": "", "status": "queued", "runner_id": runner }))
            .unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_that_no_runner_gets_has_ten_runners_in_a_week() {
        let (stuck, mut unclaimed) = (job(1, 0), Unclaimed::default());
        let mut minutes = Vec::new();
        for minute in 0..7 * 24 * 60 {
            unclaimed.update(std::slice::from_ref(&stuck), |_| true);
            let began = Instant::now();
            let has_runner = unclaimed.holds(&[&stuck]) == [None];
            advance(Duration::from_mins(1)).await;
            if has_runner {
                minutes.push(minute);
                // The second runner has waited beside the first.
                unclaimed.miss(&[&stuck], began);
                unclaimed.miss(&[&stuck], began);
            }
        }
        assert_eq!(minutes, [0, 1, 4, 9, 18, 35, 68, 133, 262, 519]);
        assert_eq!(unclaimed.holds(&[&stuck]), [Some(Hold::GivenUp)]);
    }

    #[tokio::test(start_paused = true)]
    async fn missed_jobs_share_a_runner_until_one_of_them_is_taken() {
        let mut unclaimed = Unclaimed::default();
        let jobs = [1, 2, 3, 4].map(|id| job(id, 0));
        let queue: Vec<_> = jobs.iter().collect();
        unclaimed.update(&jobs[..3], |_| true);
        let listening_since = Instant::now();
        advance(Duration::from_mins(1)).await;
        unclaimed.update(&jobs, |_| true);
        unclaimed.miss(&queue, listening_since);
        let held = [None, Some(Hold::Paused), Some(Hold::Paused), None];
        assert_eq!(unclaimed.holds(&queue), held);
        unclaimed.update(&[job(4, 9)], |_| true);
        assert_eq!(unclaimed.holds(&queue), held);
        unclaimed.update(&[job(1, 10)], |_| true);
        assert_eq!(unclaimed.holds(&queue), [None; 4]);
    }
}
