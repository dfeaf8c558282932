//! One connection to RabbitMQ, from its handshake to its end, and what its errors mean.

use std::time::Duration;

use futures_util::StreamExt;
use lapin::uri::AMQPUri;
use lapin::{Channel, Connection, ConnectionProperties, Event};
use tokio_util::sync::CancellationToken;

use super::hint::Account;
use super::probe::{self, ServerInfo};
use super::stream;
use crate::broker::BrokerError;

/// The timeout for one attempt to connect, the handshake included. RabbitMQ's own handshake timeout is 10 s.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for closing a connection, a channel or a consumer. If it expires, we stop waiting, and the broker
/// notices the close only when the socket closes.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the connection's state is checked: lapin sends an event for most ways in which a connection can end, but
/// not for all.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The pause before a failed request is repeated on a connection that may still be open.
const PAUSE: Duration = Duration::from_millis(100);

/// AMQP's reply codes that we distinguish.
pub(super) const NOT_FOUND: u16 = 404;
pub(super) const PRECONDITION_FAILED: u16 = 406;
const ACCESS_REFUSED: u16 = 403;
const NOT_ALLOWED: u16 = 530;

/// One connection.
pub(super) struct Session {
    connection: Connection,
    /// The sequence number of this connection within its link.
    pub(super) number: u64,
    /// The server's name and version.
    pub(super) server: ServerInfo,
    /// The user and virtual host of the connection.
    pub(super) account: Account,
    /// Cancelled when the connection has ended. Lapin fails most pending requests then, but not all of them.
    pub(super) ended: CancellationToken,
}

impl Session {
    pub(super) async fn open(uri: &AMQPUri, name: &str, number: u64) -> Result<Self, BrokerError> {
        let opening = async {
            let server = probe::ask(uri).await.map_err(|error| BrokerError::Lost { reason: error.to_string() })?;
            let properties = ConnectionProperties::default()
                .with_connection_name(name.into())
                .with_client_property("product".into(), "Longshore".into())
                .with_client_property("version".into(), crate::version::full().into());
            let connection =
                stream::connect(uri.clone(), properties).await.map_err(|error| match reply_code(&error) {
                    Some(ACCESS_REFUSED | NOT_ALLOWED) => {
                        let hint = "check user, password and vhost of the broker's address, and the user's permissions";
                        BrokerError::Refused { reason: format!("{error}; {hint}") }
                    }
                    _ => lost(&error),
                })?;
            Ok(Self { connection, number, server, account: Account::of(uri), ended: CancellationToken::new() })
        };
        tokio::time::timeout(CONNECT_TIMEOUT, opening)
            .await
            .unwrap_or_else(|_| Err(BrokerError::Lost { reason: format!("no answer in {CONNECT_TIMEOUT:?}") }))
    }

    /// Waits until the connection has ended. Returns the reason.
    pub(super) async fn until_lost(&self) -> String {
        let mut events = std::pin::pin!(self.connection.events_listener());
        let mut check = tokio::time::interval(CHECK_EVERY);
        loop {
            let mut reason = None;
            tokio::select! {
                event = events.next() => match event {
                    Some(Event::Error(error)) => reason = Some(error.to_string()),
                    Some(Event::ConnectionBlocked(alarm)) => {
                        tracing::warn!(alarm, "the broker has an alarm and accepts no messages");
                    }
                    Some(Event::ConnectionUnblocked) => tracing::info!("the broker accepts messages again"),
                    _ => {}
                },
                _ = check.tick() => {}
            }
            // Check the connection's status, because an error event might concern only one channel.
            if !self.connection.status().connected() {
                return reason.unwrap_or_else(|| "closed".to_owned());
            }
        }
    }

    pub(super) async fn close(&self) {
        let closing = self.connection.close(200, "goodbye".into());
        if let Ok(Err(error)) = tokio::time::timeout(CLOSE_TIMEOUT, closing).await {
            tracing::debug!(%error, "the connection to the broker was closed already");
        }
    }

    /// Waits for the response to a request. Also fails when the connection ends and lapin does not fail the request.
    pub(super) async fn answer<T>(&self, request: impl Future<Output = lapin::Result<T>>) -> lapin::Result<T> {
        tokio::select! {
            biased;
            answer = request => answer,
            () = self.ended.cancelled() => {
                Err(lapin::ErrorKind::InvalidConnectionState(lapin::ConnectionState::Error).into())
            }
        }
    }

    pub(super) async fn channel(&self) -> lapin::Result<Channel> {
        self.answer(self.connection.create_channel()).await
    }

    /// Makes a request on a channel of its own, because the broker closes the channel if it refuses the request.
    pub(super) async fn on_own_channel<T>(
        &self,
        request: impl AsyncFnOnce(&Channel) -> lapin::Result<T>,
    ) -> lapin::Result<T> {
        let channel = self.channel().await?;
        let answer = self.answer(request(&channel)).await;
        if answer.is_ok() {
            // Closed here and not on drop, so that a caller in a loop does not open channels faster than they close.
            self.answer(channel.close(200, "done".into())).await?;
        }
        answer
    }

    /// Handles the error of a request that can be retried. Returns the error if a retry is pointless, and pauses
    /// otherwise. `exchange` is the exchange that the failed request used.
    pub(super) async fn pause_or_fail(&self, error: &lapin::Error, exchange: &str) -> Result<(), BrokerError> {
        match self.explain(error, exchange) {
            BrokerError::Lost { .. } => {
                self.pause().await;
                Ok(())
            }
            error => Err(error),
        }
    }

    /// Pauses before a retry, until the connection ends or a short time has passed. The pause keeps a retry loop from
    /// spinning if only a channel was lost and the connection stays open.
    pub(super) async fn pause(&self) {
        let _ = tokio::time::timeout(PAUSE, self.ended.cancelled()).await;
    }

    /// Converts lapin's error to a `BrokerError`. An error that a retry cannot fix becomes `Refused`, with a hint for
    /// the operator.
    pub(super) fn explain(&self, error: &lapin::Error, exchange: &str) -> BrokerError {
        match reply_code(error) {
            Some(ACCESS_REFUSED) => BrokerError::Refused {
                reason: format!(
                    "{error}; this command grants the user what Longshore needs, and replaces its other permissions on \
                     this virtual host: {}",
                    self.account.permit(exchange)
                ),
            },
            Some(PRECONDITION_FAILED | NOT_ALLOWED) => BrokerError::Refused { reason: error.to_string() },
            _ => lost(error),
        }
    }
}

/// The code with which the broker closed a channel or connection.
pub(super) fn reply_code(error: &lapin::Error) -> Option<u16> {
    match error.kind() {
        lapin::ErrorKind::ProtocolError(error) => Some(error.get_id()),
        _ => None,
    }
}

/// Converts the error of a request that can only fail when its connection or channel is lost.
pub(super) fn lost(error: &lapin::Error) -> BrokerError {
    BrokerError::Lost { reason: error.to_string() }
}
