//! The chaos tests. Each injects one fault, and is one row of the result table.

mod broker;
mod coordinator;
mod disk;
mod engine;
mod leave;
mod network;
mod standby;
mod transfer;
mod worker;

use futures_util::future::BoxFuture;
use longshore_tests::rows::Selectable;

use crate::agents::Streams;
use crate::table::Counts;
use crate::testbed::Testbed;

/// One fault.
pub(crate) struct Row {
    pub(crate) name: &'static str,
    /// The fault in words, for the table.
    pub(crate) fault: &'static str,
    pub(crate) retries: Retries,
    /// The promised maximum of seconds to recover.
    pub(crate) limit_secs: Option<f64>,
    pub(crate) run: fn(Testbed) -> BoxFuture<'static, Counts>,
}

impl Selectable for Row {
    fn is_selected_by(&self, word: &str) -> bool {
        word == self.name
    }

    fn line(&self) -> String {
        format!("{:<24} {}", self.name, self.fault)
    }
}

/// Whether the fault makes the fleet retry attempts that were claimed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retries {
    Never,
    Always,
    /// Whether there are retries depends on when the fault strikes.
    Sometimes,
}

impl std::fmt::Debug for Row {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

/// A dead worker is noticed when its lease has ended.
const LOST_WORKER: Option<f64> = Some(crate::scenario::LEASE_SECS as f64 + 2.0);

/// Clients reconnect with a backoff of at most 3 s (P8).
const RESTARTED_BROKER: Option<f64> = Some(5.0);

/// The leader's epoch expires after 3 s (P21).
const KILLED_LEADER: Option<f64> = Some(5.0);

/// RabbitMQ returns the messages of a frozen leader after two to three missed heartbeats of 3 s (P21).
const FROZEN_LEADER: Option<f64> = Some(10.0);

/// A queue without a leader is declared again after two waits of 16 s, or of 30 s if RabbitMQ answers first
/// (`docs/internals/decisions/rabbitmq.md`).
const LEADERLESS_QUEUE: Option<f64> = Some(60.0);

/// All rows, in the table's order.
pub(crate) const ROWS: &[Row] = &[
    row("kill-worker", "kill -9 of a worker, which does not come back", Retries::Always, |testbed| {
        Box::pin(worker::kill(testbed))
    })
    .within(LOST_WORKER),
    row("restart-worker", "kill -9 of a worker, started again at once", Retries::Never, |testbed| {
        Box::pin(worker::restart(testbed))
    }),
    row("stop-worker-short", "SIGSTOP of a worker for half of its lease", Retries::Never, |testbed| {
        Box::pin(worker::stop_short(testbed))
    }),
    row(
        "stop-worker-long",
        "SIGSTOP of a worker until its lease has ended, then SIGCONT",
        Retries::Always,
        |testbed| Box::pin(worker::stop_long(testbed)),
    ),
    row("kill-coordinator", "kill -9 of the coordinator, started again", Retries::Never, |testbed| {
        Box::pin(coordinator::kill(testbed))
    }),
    row("stop-coordinator", "SIGSTOP of the coordinator for longer than the lease", Retries::Never, |testbed| {
        Box::pin(coordinator::stop(testbed))
    }),
    row(
        "kill-in-transfer",
        "kill -9 of the coordinator during a push, then of the worker that fetches; both started again",
        Retries::Never,
        |testbed| Box::pin(transfer::kill(testbed)),
    ),
    row("kill-leader", "kill -9 of the leader of two coordinators", Retries::Never, |testbed| {
        Box::pin(standby::kill(testbed))
    })
    .within(KILLED_LEADER),
    row(
        "stop-leader",
        "SIGSTOP of the leader of two coordinators, SIGCONT after the takeover",
        Retries::Never,
        |testbed| Box::pin(standby::stop(testbed)),
    )
    .within(FROZEN_LEADER),
    row("stop-app-broker", "rabbitmqctl stop_app and start_app", Retries::Never, |testbed| {
        Box::pin(broker::stop_app(testbed))
    })
    .within(RESTARTED_BROKER),
    row("restart-broker", "RabbitMQ shut down and started again", Retries::Never, |testbed| {
        Box::pin(broker::restart(testbed))
    })
    .within(RESTARTED_BROKER),
    row("kill-broker", "kill -9 of RabbitMQ, started again", Retries::Never, |testbed| Box::pin(broker::kill(testbed)))
        .within(RESTARTED_BROKER),
    row(
        "kill-young-broker",
        "kill -9 of RabbitMQ right after its queues were declared, started again",
        Retries::Never,
        |testbed| Box::pin(broker::kill_young(testbed)),
    )
    .within(LEADERLESS_QUEUE),
    row("alarm-broker", "RabbitMQ in memory alarm for longer than the lease", Retries::Never, |testbed| {
        Box::pin(broker::alarm(testbed))
    }),
    row(
        "delivery-timeout",
        "a step that runs two minutes longer than RabbitMQ's delivery timeout",
        Retries::Never,
        |testbed| Box::pin(broker::delivery_timeout(testbed)),
    ),
    row(
        "cut-worker",
        "all packets between a worker and the broker dropped for longer than the lease",
        Retries::Always,
        |testbed| Box::pin(network::worker_both(testbed)),
    ),
    row(
        "cut-worker-out",
        "a worker's packets to the broker dropped for longer than the lease",
        Retries::Always,
        |testbed| Box::pin(network::worker_to_broker(testbed)),
    ),
    row(
        "cut-worker-in",
        "the broker's packets to a worker dropped for longer than the lease",
        Retries::Always,
        |testbed| Box::pin(network::worker_from_broker(testbed)),
    ),
    row(
        "cut-worker-short",
        "all packets between a worker and the broker dropped for half of the lease",
        Retries::Never,
        |testbed| Box::pin(network::worker_short(testbed)),
    ),
    row(
        "cut-coordinator",
        "all packets between coordinator and broker dropped for longer than the lease",
        Retries::Never,
        |testbed| Box::pin(network::coordinator_both(testbed)),
    ),
    row(
        "cut-coordinator-out",
        "the coordinator's packets to the broker dropped for longer than the lease",
        Retries::Never,
        |testbed| Box::pin(network::coordinator_to_broker(testbed)),
    ),
    row(
        "cut-coordinator-in",
        "the broker's packets to the coordinator dropped for longer than the lease",
        Retries::Never,
        |testbed| Box::pin(network::coordinator_from_broker(testbed)),
    ),
    row("kill-docker", "kill -9 of a Docker daemon, started again", Retries::Always, |testbed| {
        Box::pin(engine::kill(testbed))
    }),
    row("stop-docker", "SIGSTOP of a Docker daemon for longer than the lease", Retries::Never, |testbed| {
        Box::pin(engine::stop(testbed))
    }),
    row("full-worker-disk", "the disk of a worker's state filled, then freed", Retries::Sometimes, |testbed| {
        Box::pin(disk::worker(testbed))
    }),
    row("full-engine-disk", "the disk of a Docker daemon filled, then freed", Retries::Sometimes, |testbed| {
        Box::pin(disk::engine(testbed))
    }),
    row("full-coordinator-disk", "the coordinator's disk filled, then freed", Retries::Never, |testbed| {
        Box::pin(disk::coordinator(testbed))
    }),
    row("drain-worker", "SIGTERM of a worker with long steps, then a second SIGTERM", Retries::Always, |testbed| {
        Box::pin(leave::drain(testbed))
    }),
    row(
        "rolling-restart",
        "every worker terminated and started again, one after another",
        Retries::Sometimes,
        |testbed| Box::pin(leave::rolling(testbed)),
    ),
    row("sandbox-workers", "kill -9 of both workers during commands in sandboxes", Retries::Never, |testbed| {
        Box::pin(worker::restart_all(testbed.with_agents(Streams::Hold)))
    }),
    row("sandbox-coordinator", "`kill-coordinator` during commands in sandboxes", Retries::Never, |testbed| {
        Box::pin(coordinator::kill(testbed.with_agents(Streams::Break)))
    }),
    row("sandbox-leader", "`kill-leader` during commands in sandboxes", Retries::Never, |testbed| {
        Box::pin(standby::kill(testbed.with_agents(Streams::Break)))
    })
    .within(KILLED_LEADER),
    row("sandbox-broker", "`kill-broker` during commands in sandboxes", Retries::Never, |testbed| {
        Box::pin(broker::kill(testbed.with_agents(Streams::Hold)))
    })
    .within(RESTARTED_BROKER),
];

const fn row(
    name: &'static str,
    fault: &'static str,
    retries: Retries,
    run: fn(Testbed) -> BoxFuture<'static, Counts>,
) -> Row {
    Row { name, fault, retries, limit_secs: None, run }
}

impl Row {
    const fn within(mut self, limit_secs: Option<f64>) -> Self {
        self.limit_secs = limit_secs;
        self
    }
}
