//! The queued jobs that the Git host does not give to the runners that wait for them. GitHub can leave a job queued for
//! days after a cancel. An outage or a blocked network looks the same, so such a job gets a few more runners, with
//! growing pauses. GitHub also shows the jobs that `max-parallel` holds back as queued, until another job of their
//! run ends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use longshore_repositories::forges::Job;
use tokio::time::Instant;

/// A job gets no more runners when this many have waited for it in vain, which takes about nine hours.
const MISSES_MAX: u32 = 10;

/// The pause after the second miss. It doubles with each further one, so an outage delays a job by at most its own
/// length. The first miss is followed by no pause, because Gitea sometimes overlooks a runner.
const PAUSE_FIRST: Duration = Duration::from_mins(2);

#[derive(Default)]
pub(crate) struct Unclaimed {
    /// The queued jobs, by their ids.
    waits: BTreeMap<u64, Wait>,
    /// The jobs that had a conclusion in the last update.
    ended: BTreeSet<u64>,
}

struct Wait {
    run: u64,
    runs_on: Vec<String>,
    /// Whether another job of the run has ended since a miss, so that `max-parallel` may explain the misses.
    is_held_back: bool,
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
        let ended_before = std::mem::take(&mut self.ended);
        for job in jobs.iter().filter(|job| job.conclusion.is_some()) {
            self.ended.insert(job.id);
            if !ended_before.contains(&job.id) {
                self.release_one(job.run_id);
            }
        }
        for job in jobs {
            if job.is_queued() {
                self.waits.entry(job.id).or_insert_with(|| Wait {
                    run: job.run_id,
                    runs_on: job.runs_on(),
                    is_held_back: false,
                    misses: 0,
                    since: Instant::now(),
                });
            } else if job.runner_id.unwrap_or(0) != 0
                && let Some(taken) = self.waits.remove(&job.id).filter(|wait| wait.misses > 0)
            {
                self.note_taken(&taken);
            }
        }
        self.waits.retain(|id, _| is_remembered(*id));
    }

    /// A job of the run has ended, so GitHub may release another. Only one job gets a runner of its own, because runners
    /// for a whole matrix would wait in vain. The other jobs start their count again, and share a runner.
    fn release_one(&mut self, run: u64) {
        let missed = self.waits.values_mut().filter(|wait| wait.run == run && wait.misses > 0);
        for (position, wait) in missed.enumerate() {
            wait.misses = u32::from(position > 0);
            wait.since = Instant::now();
            wait.is_held_back = true;
        }
    }

    /// A runner has taken a job that had a miss.
    fn note_taken(&mut self, taken: &Wait) {
        let mut others = self.waits.values_mut().filter(|wait| wait.runs_on == taken.runs_on);
        if !taken.is_held_back {
            // The jobs were not to blame.
            others.for_each(|wait| wait.misses = 0);
        } else if let Some(wait) = others.find(|wait| wait.run == taken.run && wait.is_held_back && wait.misses == 0) {
            // GitHub has released the taken job instead of this one.
            wait.misses = 1;
        }
    }

    /// Records that a runner has been listening since `listening_since`, and got none of these jobs. Runners that
    /// waited at the same time count as one.
    pub(crate) fn miss(&mut self, queue: &[&Job], listening_since: Instant) {
        for job in queue {
            if let Some(wait) = self.waits.get_mut(&job.id).filter(|wait| wait.since <= listening_since) {
                wait.misses += 1;
                wait.since = Instant::now();
            }
        }
    }

    /// Says for each job of one `runs-on` why it gets no runner. The jobs with a miss share one runner.
    pub(crate) fn holds(&self, queue: &[&Job]) -> Vec<Option<Hold>> {
        let mut has_runner = false;
        let hold = |job: &&Job| {
            let wait = self.waits.get(&job.id).filter(|wait| wait.misses > 0)?;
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

    #[tokio::test(start_paused = true)]
    async fn each_job_that_ends_gives_a_runner_to_one_that_max_parallel_has_held_back() {
        let mut unclaimed = Unclaimed::default();
        let mut jobs = vec![job(1, 7), job(2, 8), job(3, 0), job(4, 0), job(5, 0), job(6, 0), job(7, 0)];
        let runners = |unclaimed: &mut Unclaimed, jobs: &[Job]| {
            unclaimed.update(jobs, |_| true);
            let queue: Vec<_> = jobs.iter().filter(|job| job.is_queued()).collect();
            unclaimed.holds(&queue).iter().filter(|hold| hold.is_none()).count()
        };
        assert_eq!(runners(&mut unclaimed, &jobs), 5);
        for _ in 0..MISSES_MAX {
            unclaimed.miss(&jobs.iter().collect::<Vec<_>>(), Instant::now());
        }
        assert_eq!(runners(&mut unclaimed, &jobs), 0);
        for job in &mut jobs[..2] {
            job.conclusion = Some("success".to_owned());
        }
        // The third runner is the shared one. An end counts only once.
        assert_eq!([runners(&mut unclaimed, &jobs), runners(&mut unclaimed, &jobs)], [3, 3]);
        jobs[2] = job(3, 9);
        jobs[6] = job(7, 10);
        assert_eq!(runners(&mut unclaimed, &jobs), 1);
    }
}
