//! A Postgres database that behaves like one on another host. A proxy delays each request, and counts the statements.
//!
//! The proxy uses threads and blocking sockets, because tokio's timer cannot wait for less than a millisecond.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::ops::Sub;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::{Duration, Instant};

use longshore_tests::postgres::Database;

use crate::failure::Result;
use crate::figure::median;

/// What the proxy adds to each request: a round trip between two hosts of one data centre.
const DELAY: Duration = Duration::from_micros(500);

/// How many requests are timed on each path to calibrate the delay. They take a tenth of a second.
const PROBES: usize = 200;

/// Larger than most requests and responses, so that each is forwarded with one write.
const BUFFER_BYTES: usize = 256 * 1024;

/// A database behind the proxy, which accepts connections until it is dropped.
pub(crate) struct RemotePostgres {
    /// The database without the proxy, for what the benchmark itself reads and writes.
    pub(crate) direct: Database,
    /// The database through the proxy, for coordinators.
    pub(crate) remote: Database,
    listens_at: SocketAddr,
    shared: Arc<Shared>,
    /// The delay that was measured after the calibration.
    added: Duration,
}

/// What has passed through the proxy.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    /// Statements that Postgres has answered, including `BEGIN` and `COMMIT`.
    pub(crate) statements: f64,
    /// Round trips. They include the preparation of statements, and a pool's checks of its connections.
    pub(crate) requests: f64,
}

#[derive(Default)]
struct Shared {
    sleep_nanos: AtomicU64,
    statements: AtomicU64,
    requests: AtomicU64,
    is_stopped: AtomicBool,
}

impl RemotePostgres {
    /// Creates an empty database.
    pub(crate) async fn create() -> Result<Self> {
        Self::before(Database::create().await).await
    }

    /// Puts the proxy in front of an existing database.
    pub(crate) async fn before(direct: Database) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let listens_at = listener.local_addr()?;
        let shared = Arc::<Shared>::default();
        let (server, for_thread) = (direct.server().to_owned(), Arc::clone(&shared));
        thread::Builder::new()
            .name("postgres-proxy".to_owned())
            .spawn(move || accept(&listener, &server, &for_thread))?;
        let remote = direct.through(&listens_at.to_string());
        let mut postgres = Self { direct, remote, listens_at, shared, added: Duration::ZERO };
        postgres.calibrate().await?;
        Ok(postgres)
    }

    /// The totals so far. Subtract an earlier value to get the counts of a period.
    pub(crate) fn counts(&self) -> Counts {
        let Shared { statements, requests, .. } = &*self.shared;
        Counts { statements: statements.load(Relaxed) as f64, requests: requests.load(Relaxed) as f64 }
    }

    /// A sentence for a benchmark's settings.
    pub(crate) fn describe(&self) -> String {
        format!(
            "A proxy adds {:.2} ms to each request to Postgres, as measured on the idle machine, and counts the \
             statements, including `BEGIN` and `COMMIT`.",
            self.added.as_secs_f64() * 1e3
        )
    }

    /// Shortens the sleep by what forwarding costs and by how long the kernel oversleeps.
    async fn calibrate(&mut self) -> Result<()> {
        let direct = round_trip(&self.direct).await?;
        self.sleep_for(DELAY);
        let excess = round_trip(&self.remote).await?.saturating_sub(direct + DELAY);
        // A larger excess is caused by other work on the machine, which may have ended when the benchmark runs.
        self.sleep_for(DELAY.saturating_sub(excess.min(DELAY / 2)));
        self.added = round_trip(&self.remote).await?.saturating_sub(direct);
        Ok(())
    }

    fn sleep_for(&self, sleep: Duration) {
        self.shared.sleep_nanos.store(sleep.subsec_nanos().into(), Relaxed);
    }
}

impl Drop for RemotePostgres {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Relaxed);
        // Wakes the thread that waits in `accept`. The other threads end with their connections.
        drop(TcpStream::connect(self.listens_at));
    }
}

impl Sub for Counts {
    type Output = Self;

    fn sub(self, earlier: Self) -> Self {
        Self { statements: self.statements - earlier.statements, requests: self.requests - earlier.requests }
    }
}

async fn round_trip(database: &Database) -> Result<Duration> {
    let mut connection = database.connect().await;
    let mut seconds = Vec::new();
    for _ in 0..PROBES {
        let began = Instant::now();
        sqlx::query("SELECT 1").execute(&mut connection).await?;
        seconds.push(began.elapsed().as_secs_f64());
    }
    Ok(Duration::from_secs_f64(median(seconds)))
}

fn accept(listener: &TcpListener, server: &str, shared: &Arc<Shared>) {
    for client in listener.incoming().flatten().take_while(|_| !shared.is_stopped.load(Relaxed)) {
        // While Postgres is down, the client sees its connection close, and reports that.
        let _ = serve(client, server, shared);
    }
}

fn serve(client: TcpStream, server: &str, shared: &Arc<Shared>) -> io::Result<()> {
    let server = TcpStream::connect(server)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (for_requests, for_responses) = (Arc::clone(shared), Arc::clone(shared));
    let mut requests = Framer::of_client();
    let delay = move |bytes: &[u8]| {
        // The rest of a large request travels right behind its beginning.
        if requests.is_between_messages() {
            thread::sleep(Duration::from_nanos(for_requests.sleep_nanos.load(Relaxed)));
        }
        requests.read(bytes, drop);
    };
    let mut responses = Framer::default();
    let count = move |bytes: &[u8]| {
        responses.read(bytes, |kind| match kind {
            // A statement ends with CommandComplete, PortalSuspended or ErrorResponse.
            b'C' | b's' | b'E' => _ = for_responses.statements.fetch_add(1, Relaxed),
            // A request ends with ReadyForQuery.
            b'Z' => _ = for_responses.requests.fetch_add(1, Relaxed),
            _ => {}
        });
    };
    forward(client.try_clone()?, server.try_clone()?, delay)?;
    forward(server, client, count)
}

/// Starts a thread that copies one direction of a connection, and shows each piece to `inspect` first.
fn forward(mut from: TcpStream, mut to: TcpStream, mut inspect: impl FnMut(&[u8]) + Send + 'static) -> io::Result<()> {
    let copy = move || {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            inspect(&buffer[..count]);
            if to.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        // Also ends the thread of the other direction.
        let _ = to.shutdown(Shutdown::Both);
    };
    thread::Builder::new().name("postgres-proxy".to_owned()).spawn(copy).map(drop)
}

/// Finds the messages in one direction of a connection. Each has a type byte, and a length that includes itself.
#[derive(Default)]
struct Framer {
    header: [u8; 5],
    /// How many bytes of the next header have arrived.
    filled: usize,
    /// How many bytes of the current message's body have not arrived yet.
    missing: usize,
}

impl Framer {
    /// A client's first message has no type byte.
    fn of_client() -> Self {
        Self { filled: 1, ..Self::default() }
    }

    fn is_between_messages(&self) -> bool {
        self.filled == 0 && self.missing == 0
    }

    /// Calls `found` with the type of each message that begins in `bytes`.
    fn read(&mut self, mut bytes: &[u8], mut found: impl FnMut(u8)) {
        loop {
            let body = self.missing.min(bytes.len());
            self.missing -= body;
            let Some((byte, rest)) = bytes[body..].split_first() else { return };
            bytes = rest;
            self.header[self.filled] = *byte;
            self.filled = (self.filled + 1) % self.header.len();
            if self.filled == 0 {
                let [kind, length @ ..] = self.header;
                self.missing = (u32::from_be_bytes(length) as usize).saturating_sub(length.len());
                found(kind);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_found_wherever_the_stream_is_cut() {
        let stream = b"\0\0\0\x08\0\x03\0\0Q\0\0\0\x0aBEGIN\0S\0\0\0\x04";
        for size in 1..=stream.len() {
            let mut framer = Framer::of_client();
            let mut kinds = Vec::new();
            stream.chunks(size).for_each(|piece| framer.read(piece, |kind| kinds.push(kind)));
            assert_eq!(kinds, b"\0QS");
            assert!(framer.is_between_messages());
        }
    }
}
