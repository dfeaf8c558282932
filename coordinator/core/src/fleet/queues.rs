//! Tracks the dispatched jobs that no worker has claimed, and decides when such a job counts as lost (P6).

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::WorkerId;

use crate::journal::JobQueue;
use crate::state::AttemptKey;

/// The job queues that hold a job that no worker has accepted yet.
#[derive(Debug, Default)]
pub(crate) struct Queues {
    /// The next job's number. Numbers follow the order of dispatch, which is the order in the queue.
    next: u64,
    /// The queues by name. INVARIANT: no queue is empty.
    by_name: BTreeMap<JobQueue, Queue>,
    /// The queue and the number of each job. INVARIANT: this is an exact reverse index of `by_name`.
    places: BTreeMap<AttemptKey, (JobQueue, u64)>,
    /// The workers for which a job is still in the outbox and has not reached the broker. Their deadlines for accepting
    /// jobs are paused.
    pub(crate) unpublished: BTreeSet<WorkerId>,
}

#[derive(Debug, Default)]
struct Queue {
    jobs: BTreeMap<u64, Job>,
    /// For a pool's queue: the jobs that may be lost, sorted by the tick at which they became suspect, so that the
    /// oldest is found at once.
    suspects: BTreeSet<(u64, u64)>,
    /// For a worker's queue: the number of ticks in which the worker reported a free slot while a job waited here.
    free_ticks: u64,
    /// For a worker's queue: the number of the job that the worker accepted last, and `free_ticks` at that moment. The
    /// waiting time of later jobs counts from that moment. Earlier jobs that are still listed were overtaken.
    claimed: Option<(u64, u64)>,
}

#[derive(Debug)]
struct Job {
    key: AttemptKey,
    /// When the job was dispatched. In a pool's queue this is the tick. In a worker's queue it is the value that
    /// `free_ticks` had then.
    since: u64,
    /// In a pool's queue: the tick since which the job is suspected of being lost.
    suspect: Option<u64>,
}

impl Queue {
    fn suspect(&mut self, number: u64, tick: u64) {
        if let Some(job) = self.jobs.get_mut(&number)
            && job.suspect.is_none()
        {
            job.suspect = Some(tick);
            self.suspects.insert((tick, number));
        }
    }
}

impl Queues {
    /// Called when a job was dispatched.
    pub(crate) fn put(&mut self, name: JobQueue, key: AttemptKey, tick: u64) {
        let number = self.next;
        self.next += 1;
        let queue = self.by_name.entry(name.clone()).or_default();
        let since = if name.is_of_pool() { tick } else { queue.free_ticks };
        queue.jobs.insert(number, Job { key, since, suspect: None });
        self.places.insert(key, (name, number));
    }

    /// Removes the job of an attempt that has ended. Returns the job's queue and sequence number.
    pub(crate) fn remove(&mut self, key: AttemptKey) -> Option<(JobQueue, u64)> {
        let (name, number) = self.places.remove(&key)?;
        let queue = self.by_name.get_mut(&name).expect("a place names a queue with jobs");
        let job = queue.jobs.remove(&number).expect("a place names a job of its queue");
        if let Some(tick) = job.suspect {
            queue.suspects.remove(&(tick, number));
        }
        if queue.jobs.is_empty() {
            self.by_name.remove(&name);
        }
        Some((name, number))
    }

    /// P6: removes a claimed job. The jobs dispatched before it might be lost, because they should have been claimed
    /// too.
    pub(crate) fn claimed(&mut self, key: AttemptKey, tick: u64) {
        let Some((name, number)) = self.remove(key) else { return };
        let Some(queue) = self.by_name.get_mut(&name) else { return };
        if matches!(name, JobQueue::Worker(_)) {
            if queue.claimed.is_none_or(|(last, _)| last < number) {
                queue.claimed = Some((number, queue.free_ticks));
            }
            return;
        }
        // Find the jobs that the claimed job has overtaken, which might be lost. The search is cheap, because each job
        // becomes suspect only once, and earlier suspects are at the front of the queue.
        let before = queue.jobs.range(..number).rev();
        let overtaken: Vec<u64> =
            before.take_while(|(_, job)| job.suspect.is_none()).map(|(number, _)| *number).collect();
        for number in overtaken {
            queue.suspect(number, tick);
        }
    }

    /// P6: handles the broker's report of a queue's length. The broker can wrongly report 0 while the queue has no
    /// leader. The next report that counts all jobs corrects that mistake.
    pub(crate) fn length_reported(&mut self, name: &JobQueue, messages: u32, tick: u64) {
        let Some(queue) = self.by_name.get_mut(name) else { return };
        if messages == 0 {
            // Suspect only jobs from earlier ticks of being lost. A job dispatched in this very tick may have arrived
            // after the broker measured the queue.
            let before: Vec<u64> =
                queue.jobs.iter().filter(|(_, job)| job.since < tick).map(|(number, _)| *number).collect();
            for number in before {
                queue.suspect(number, tick);
            }
        } else if messages as usize >= queue.jobs.len() {
            // Stop suspecting that jobs are lost, because the queue has at least as many messages as there are waiting
            // jobs. The jobs may have been requeued or published late.
            queue.suspects.clear();
            for job in queue.jobs.values_mut() {
                job.suspect = None;
            }
        }
    }

    /// Counts a tick in which a worker reported a free slot. Returns the jobs in its queue that have not been accepted
    /// within `deadline` such ticks.
    pub(crate) fn free_tick(&mut self, worker: &WorkerId, deadline: u64) -> Vec<AttemptKey> {
        let Some(queue) = self.by_name.get_mut(&JobQueue::Worker(worker.clone())) else { return Vec::new() };
        if self.unpublished.contains(worker) {
            return Vec::new();
        }
        queue.free_ticks += 1;
        // Jobs are sorted by dispatch, so the search ends at the first job that is not overdue.
        let overdue = |number: u64, job: &Job| {
            let since = match queue.claimed {
                Some((claimed, then)) if number > claimed => job.since.max(then),
                _ => job.since,
            };
            queue.free_ticks - since >= deadline
        };
        queue.jobs.iter().take_while(|(number, job)| overdue(**number, job)).map(|(_, job)| job.key).collect()
    }

    /// The jobs in pool queues that have been suspected of being lost for at least `deadline` ticks.
    pub(crate) fn overdue(&self, tick: u64, deadline: u64) -> Vec<AttemptKey> {
        let due = |queue: &Queue| -> Vec<AttemptKey> {
            let due = queue.suspects.iter().take_while(|(since, _)| tick - since >= deadline);
            due.map(|(_, number)| queue.jobs[number].key).collect()
        };
        self.by_name.values().flat_map(due).collect()
    }

    /// The number of jobs ahead of this job in its queue, and the tick since which this job may be lost.
    pub(crate) fn position(&self, key: AttemptKey) -> Option<(u64, Option<u64>)> {
        let (name, number) = self.places.get(&key)?;
        let queue = self.by_name.get(name)?;
        let before = queue.jobs.range(..number).filter(|(_, job)| job.suspect.is_none()).count() as u64;
        Some((before, queue.jobs.get(number)?.suspect))
    }

    /// The jobs in a worker's queue.
    pub(crate) fn of_worker(&self, worker: &WorkerId) -> Vec<AttemptKey> {
        let queue = self.by_name.get(&JobQueue::Worker(worker.clone()));
        queue.map_or_default(|queue| queue.jobs.values().map(|job| job.key).collect())
    }

    /// The number of unclaimed jobs in a queue.
    pub(crate) fn len(&self, name: &JobQueue) -> usize {
        self.by_name.get(name).map_or(0, |queue| queue.jobs.len())
    }

    /// The pool queues with unclaimed jobs.
    pub(crate) fn pools(&self) -> Vec<JobQueue> {
        self.by_name.keys().filter(|name| name.is_of_pool()).cloned().collect()
    }
}
