//! A connection that is reopened whenever it is lost.

use std::sync::Arc;
use std::time::Duration;

use backon::BackoffBuilder;
use lapin::uri::AMQPUri;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::address;
use super::declare::Declared;
use super::session::Session;
use crate::broker::BrokerError;

/// The longest pause between two attempts to connect (P8).
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(3);
/// The first pause between two attempts to connect. It is short, because a broker that only dropped the connection
/// accepts a new one at once.
const BACKOFF_MIN: Duration = Duration::from_millis(100);

/// Gives access to the current connection.
#[derive(Clone)]
pub(super) struct Link {
    state: watch::Receiver<LinkState>,
}

/// The task that keeps a [`Link`] connected.
pub(super) struct Keeper {
    uri: AMQPUri,
    name: String,
    declared: Arc<Declared>,
    state: watch::Sender<LinkState>,
}

#[derive(Clone)]
enum LinkState {
    /// The link is not connected, and keeps retrying. This state also covers refused credentials, because the missing
    /// user, vhost or authentication service may be added later. [`AmqpBroker::probe`](super::AmqpBroker::probe) tells
    /// an unreachable broker from refused credentials.
    Down,
    Up(Arc<Session>),
    Closed,
}

impl Link {
    /// Creates a link, and the task that must run to keep it connected.
    pub(super) fn new(uri: AMQPUri, name: String, declared: Arc<Declared>) -> (Self, Keeper) {
        let (sender, receiver) = watch::channel(LinkState::Down);
        (Self { state: receiver }, Keeper { uri, name, declared, state: sender })
    }

    /// Waits for a connection.
    pub(super) async fn session(&self) -> Result<Arc<Session>, BrokerError> {
        let mut state = self.state.clone();
        let state = state.wait_for(|state| !matches!(state, LinkState::Down)).await;
        match state.as_deref() {
            Ok(LinkState::Up(session)) => Ok(Arc::clone(session)),
            Ok(LinkState::Closed | LinkState::Down) | Err(_) => Err(BrokerError::Closed),
        }
    }

    pub(super) fn is_up(&self) -> bool {
        matches!(&*self.state.borrow(), LinkState::Up(_))
    }
}

impl Keeper {
    /// Keeps the link connected until `stop`, then closes the connection.
    pub(super) async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(self.keep_connected()).await;
        let last = self.state.send_replace(LinkState::Closed);
        if let LinkState::Up(session) = last {
            session.ended.cancel();
            session.close().await;
        }
    }

    async fn keep_connected(&self) {
        let mut number = 0;
        loop {
            number += 1;
            let session = self.connect(number).await;
            if number > 1 {
                tracing::info!(connection = self.name, "reconnected to the broker");
            }
            self.state.send_replace(LinkState::Up(Arc::clone(&session)));
            let reason = session.until_lost().await;
            session.ended.cancel();
            self.state.send_replace(LinkState::Down);
            tracing::warn!(connection = self.name, reason, "lost the connection to the broker");
        }
    }

    /// Tries to connect until it succeeds. Warns once.
    async fn connect(&self, number: u64) -> Arc<Session> {
        let mut pauses = backoff();
        let mut warned = number > 1; // Losing the last connection was logged.
        loop {
            let error = match self.open(number).await {
                Ok(session) => return session,
                Err(error) => error,
            };
            if !warned {
                warned = true;
                let connection = &self.name;
                let broker = address::shown(&self.uri);
                let reason = error.reason();
                tracing::warn!(connection, broker, reason, "cannot connect to the broker; retrying until it works");
            }
            tokio::time::sleep(pauses.next().unwrap_or(BACKOFF_MAX)).await;
        }
    }

    /// Opens a connection and declares again everything that was declared before.
    async fn open(&self, number: u64) -> Result<Arc<Session>, BrokerError> {
        let session = Arc::new(Session::open(&self.uri, &self.name, number).await?);
        let restored = tokio::select! {
            restored = self.declared.restore(&session) => restored,
            // Also stop waiting if the connection is lost. `keep_connected` is not monitoring this connection yet, so
            // we could otherwise wait for a response forever.
            reason = session.until_lost() => Err(BrokerError::Lost { reason }),
        };
        match restored {
            Ok(()) => Ok(session),
            Err(error) => {
                session.close().await;
                Err(error)
            }
        }
    }
}

/// The pauses between attempts.
pub(super) fn backoff() -> impl Iterator<Item = Duration> {
    backon::ExponentialBuilder::default()
        .with_min_delay(BACKOFF_MIN)
        .with_max_delay(BACKOFF_MAX)
        .without_max_times()
        .with_jitter()
        .build()
        // Cap the pause again, because the builder also adds jitter to the maximum delay.
        .map(|pause| pause.min(BACKOFF_MAX))
}
