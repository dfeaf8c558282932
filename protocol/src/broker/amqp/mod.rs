//! The broker of a fleet: RabbitMQ over AMQP 0-9-1.
//!
//! From the bottom up:
//!
//! - `address` parses the broker's URI, `stream` connects to its port, with TLS for `amqps://`;
//! - `probe` reads the server's name and version, `hint` has commands for the operator;
//! - `session` is one connection, `declare` creates queues on it;
//! - `link` reconnects, and declares the queues again;
//! - `publish` sends batches and waits for their confirms, `count` asks how many messages wait;
//! - `connections` holds the links of one broker (P2);
//! - `consume` receives messages: a `subscriber` makes a `subscription` on each new connection, which fills the
//!   `inbox`. `unsettled` lets one ack cover many messages.

mod address;
mod connections;
mod consume;
mod count;
mod declare;
mod hint;
mod inbox;
mod link;
mod probe;
mod publish;
mod session;
mod stream;
mod subscriber;
mod subscription;
mod unsettled;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use std::sync::Arc;

use lapin::options::QueueDeleteOptions;

pub use address::shown_address;
pub use probe::ServerInfo;

use super::{Broker, BrokerError, Consumer, Outgoing, PublishError};
use crate::topology::Queue;
use connections::Connections;
use consume::AmqpConsumer;
use session::{NOT_FOUND, Session, reply_code};

/// The RabbitMQ client. Clones share the connections.
///
/// Does not use lapin's own recovery, which restores only what was declared on *open* channels, does not restore a
/// consumer that the server cancelled, and waits for ever for a server that accepts connections but does not answer.
#[derive(Clone)]
pub struct AmqpBroker {
    connections: Arc<Connections>,
}

impl AmqpBroker {
    /// Creates a client, which connects in the background. Retries for ever, also if the broker refuses the
    /// credentials.
    ///
    /// `uri` is `amqp://user:password@host:port/vhost` (`%2f` is the vhost `/`), or `amqps://`. An invalid URI fails
    /// with `Refused`. The broker shows `connection_name` in its list of connections. Must be called within a tokio
    /// runtime.
    pub fn new(uri: &str, connection_name: &str) -> Result<Self, BrokerError> {
        let uri = address::parse(uri)?;
        Ok(Self { connections: Arc::new(Connections::open(&uri, connection_name)) })
    }

    /// Connects once, for `longshore doctor`. Fails with `Lost` if no broker answers, and with `Refused` if the URI or
    /// the credentials are wrong. Boxed, so that the callers' crates do not compile lapin again.
    pub fn probe(uri: &str) -> BoxFuture<'_, Result<ServerInfo, BrokerError>> {
        async {
            let uri = address::parse(uri)?;
            let session = Session::open(&uri, "longshore probe", 0).await?;
            let info = session.server.clone();
            session.close().await;
            Ok(info)
        }
        .boxed()
    }
}

impl std::fmt::Debug for AmqpBroker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Omit the URI, which contains the password.
        f.debug_struct("AmqpBroker").field("connected", &self.connected()).finish_non_exhaustive()
    }
}

impl Broker for AmqpBroker {
    fn declare<'a>(&'a self, queues: &'a [Queue]) -> BoxFuture<'a, Result<(), BrokerError>> {
        async move {
            loop {
                let session = self.connections.consuming.session().await?;
                match self.connections.declared.declare(&session, queues).await {
                    // Declaring is idempotent, so retry without telling the caller.
                    Err(BrokerError::Lost { .. }) => session.pause().await,
                    done => return done,
                }
            }
        }
        .boxed()
    }

    fn publish(&self, messages: Vec<Outgoing>) -> BoxFuture<'_, Result<(), PublishError>> {
        async move { self.connections.publisher.publish(&messages).await }.boxed()
    }

    fn consume<'a>(&'a self, queue: &'a Queue, prefetch: u16) -> BoxFuture<'a, Result<Consumer, BrokerError>> {
        async move {
            let connections = Arc::clone(&self.connections);
            Ok(Consumer::new(AmqpConsumer::start(connections, queue.clone(), prefetch.max(1)).await?))
        }
        .boxed()
    }

    fn message_count<'a>(&'a self, queue: &'a Queue) -> BoxFuture<'a, Result<u32, BrokerError>> {
        async move { count::waiting(&self.connections.consuming, queue).await }.boxed()
    }

    fn delete<'a>(&'a self, queue: &'a Queue) -> BoxFuture<'a, Result<(), BrokerError>> {
        async move {
            let name = address::name(&queue.name)?;
            // Remove the queue from the set of declared queues before deleting it. Our own consumers of the queue then
            // end instead of declaring it again.
            self.connections.declared.forget(&queue.name);
            loop {
                let session = self.connections.consuming.session().await?;
                let answer = session
                    .on_own_channel(async |channel| {
                        channel.queue_delete(name.clone(), QueueDeleteOptions::default()).await
                    })
                    .await;
                match answer {
                    Ok(_) => return Ok(()),
                    Err(error) if reply_code(&error) == Some(NOT_FOUND) => return Ok(()),
                    Err(error) => session.pause_or_fail(&error, &queue.exchange).await?,
                }
            }
        }
        .boxed()
    }

    fn connected(&self) -> bool {
        self.connections.are_up()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        self.connections.close().boxed()
    }
}
