//! Code that `longshore coordinator`, `worker` and `up` share: [`metrics`], the broker connection, signal handling and
//! error classification.

pub(crate) mod metrics;

use std::time::Duration;

use longshore_coordinator::CoordinatorError;
use longshore_protocol::backoff::Backoff;
use longshore_protocol::broker::amqp::{AmqpBroker, shown_address};
#[cfg(has_worker)]
use longshore_worker::WorkerError;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio_util::sync::CancellationToken;

use crate::cli::FleetArgs;
use crate::failure::{EXIT_CANCELLED, Failure};
use crate::render::screen;
use crate::signals::Interrupts;

/// The wait before the second try to reach RabbitMQ. It doubles each time.
const BROKER_BACKOFF_FIRST: Duration = Duration::from_millis(250);
/// The longest wait between attempts to reach RabbitMQ. The attempts never stop (P8).
const BROKER_BACKOFF_MAX: Duration = Duration::from_secs(3);

/// Creates the RabbitMQ client. The broker need not be reachable yet.
pub(crate) fn broker(args: &FleetArgs, name: &str) -> Result<AmqpBroker, Failure> {
    // The error explains the address syntax. It does not quote the address, which could hold a password.
    AmqpBroker::new(&args.amqp, name).map_err(|error| Failure::input(error.reason()))
}

/// Raises the limit on open files. Each client that follows a log needs a socket, and service managers allow only 1,024
/// open files unless a program asks for more.
pub(crate) fn allow_more_open_files() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        tracing::debug!(%error, "cannot raise the limit of open files");
    }
}

/// Reports on stderr while the daemon is waiting for the broker. Once `ready` completes, prints `NAME: ready` followed
/// by the text that it returned.
pub(crate) async fn announce(amqp: String, name: &'static str, ready: impl Future<Output = String>) {
    wait_for_broker(&amqp, name).await;
    let details = ready.await;
    screen::note(&format!("{name}: ready {details}"));
}

async fn wait_for_broker(amqp: &str, name: &str) {
    let mut backoff = Backoff::new(BROKER_BACKOFF_FIRST, BROKER_BACKOFF_MAX);
    let mut last_reason = String::new();
    while let Err(error) = AmqpBroker::probe(amqp).await {
        let reason = error.reason();
        if last_reason != reason {
            let address = shown_address(amqp).unwrap_or_default();
            screen::note(&format!(
                "{name}: no broker yet: waiting for RabbitMQ at {address}, retrying every 3 s ({reason})"
            ));
            reason.clone_into(&mut last_reason);
        }
        backoff.wait().await;
    }
}

/// Returns a shutdown token, which is cancelled by the first termination signal. If `hurry` is given, the second signal
/// cancels it, so that the worker gives up its running steps at once. One more signal ends the process immediately,
/// which still leaves consistent data on disk (promise 4).
pub(crate) fn shutdown_on_signals(hurry: Option<CancellationToken>) -> Result<CancellationToken, Failure> {
    let mut interrupts = Interrupts::catch()?;
    let shutdown = CancellationToken::new();
    let token = shutdown.clone();
    // This task is never joined, and runs until the process exits.
    tokio::spawn(async move {
        interrupts.next().await;
        token.cancel();
        if let Some(hurry) = hurry {
            screen::note("longshore: stopping when the running steps end; a second signal hands them over at once");
            interrupts.next().await;
            hurry.cancel();
        }
        screen::note("longshore: stopping; another signal ends the process at once");
        interrupts.next().await;
        std::process::exit(i32::from(EXIT_CANCELLED));
    });
    Ok(shutdown)
}

/// Classifies a coordinator's error as bad input or an infrastructure failure. Adds no hint, because the error's
/// message already says what to do.
pub(crate) fn coordinator_failure(error: &CoordinatorError) -> Failure {
    match error {
        CoordinatorError::OpenToAnybody { .. }
        | CoordinatorError::Listen { .. }
        | CoordinatorError::OtherBucket { .. }
        | CoordinatorError::OtherDirectory { .. } => Failure::input(error.to_string()),
        _ => Failure::infra(error.to_string()),
    }
}

/// Classifies a worker's error as bad input or an infrastructure failure. Adds no hint, because the error's message
/// already says what to do.
#[cfg(has_worker)]
pub(crate) fn worker_failure(error: &WorkerError) -> Failure {
    match error {
        WorkerError::NoSlots | WorkerError::Registry { .. } | WorkerError::Listen { .. } => {
            Failure::input(error.to_string())
        }
        _ => Failure::infra(error.to_string()),
    }
}
