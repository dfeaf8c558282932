//! The end of a chaos test: counts what the fault cost, checks the fleet and stops it.

use std::time::Duration;

use longshore_core::view::StepView;
use longshore_protocol::RunId;
use longshore_tests::rows::delete_queues;
use longshore_tests::wait::poll;

use super::Scenario;
use crate::load::{self, Load};
use crate::table::Counts;

/// How often queues are polled.
const LOOK_EVERY: Duration = Duration::from_millis(50);

impl Scenario {
    /// Runs a last load on the recovered fleet, then counts, checks and stops everything.
    pub(crate) async fn finish(mut self) -> Counts {
        let last = self.submit_load(1).await;
        if let Some((agents, streams)) = self.agents.take().zip(self.testbed.agents) {
            self.passes(last).await;
            self.evidence.push(agents.finish(streams).await);
        }
        let mut counts = Counts { recovery: self.recovery, evidence: self.evidence.join("; "), ..Counts::default() };
        for (run, load) in &self.loads {
            for step in &self.passes(*run).await.steps {
                self.count(&mut counts, *run, *load, step).await;
            }
        }
        self.until_queues_are_empty().await;
        counts.containers_left = self.containers_left().await;
        let workers = self.fleet.worker_views().await;
        let prefix = self.fleet.prefix().to_owned();
        self.fleet.check_and_stop().await;
        // Stop the coordinators first, because a running one would declare its queues again.
        drop(self.coordinators);
        delete_queues(&self.testbed.amqp, &prefix, &workers).await;
        counts
    }

    async fn count(&self, counts: &mut Counts, run: RunId, load: Load, step: &StepView) {
        counts.steps += 1;
        counts.settled += usize::from(step.outcome.is_some());
        let retries = load::retries_of_the_fleet(step);
        counts.retries += retries.len();
        counts.retried.extend(retries);
        let expected = load.output_of(step.step.as_str());
        let found = self.fleet.run(run).log(step.step.as_str()).await;
        counts.lines_lost += load::lines_lost(&expected, &found);
        assert!(expected == found, "the log of {}: {}", step.step, first_difference(&expected, &found));
    }

    /// Waits until no queue of the fleet has a message, the dead letters included. Heartbeats, which expire, do not
    /// count.
    async fn until_queues_are_empty(&self) {
        let prefix = format!("{}.", self.fleet.prefix());
        let full = || {
            let list = self.testbed.rabbitmqctl(&["list_queues", "--silent", "name", "messages"]);
            let ours = list.lines().filter(|line| line.starts_with(&prefix) && !line.contains(".heartbeats."));
            ours.filter(|line| !line.ends_with("\t0")).map(str::to_owned).collect::<Vec<_>>()
        };
        assert!(poll(LOOK_EVERY, || async { full().is_empty() }).await, "queues with messages: {:?}", full());
    }

    async fn containers_left(&self) -> usize {
        let mut left = 0;
        for (name, id) in &self.ids {
            left += self.fleet.containers_left(name, id).await.len();
        }
        left
    }
}

fn first_difference(expected: &str, found: &str) -> String {
    let at = expected.lines().zip(found.lines()).position(|(expected, found)| expected != found);
    let count = |text: &str| text.lines().count();
    let line = at.map_or("all lines that both have are the same".to_owned(), |at| {
        format!("line {} is {:?}", at + 1, found.lines().nth(at).unwrap_or_default())
    });
    format!("{} lines instead of {}; {line}", count(found), count(expected))
}
