//! One address for several coordinators: a TCP proxy that forwards to the leader.

use std::sync::Arc;
use std::time::Duration;

use reqwest::Client;
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::{CancellationToken, DropGuard};

/// How often tests ask each coordinator whether it is the leader. This is a tenth of the time that a takeover takes.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The timeout for each request. It is needed because a frozen coordinator never responds.
const TIMEOUT: Duration = Duration::from_millis(500);

/// After this many consecutive timeouts, the leader counts as gone even if it has no successor. A busy machine alone
/// may cause a few timeouts.
const TIMEOUTS_MAX: u32 = 6;

/// The proxy, which forwards connections until it is dropped.
#[derive(Debug)]
pub struct LeaderProxy {
    leader: watch::Receiver<Option<usize>>,
    _stops_tasks: DropGuard,
}

impl LeaderProxy {
    /// Listens at `address` and forwards to whichever of these coordinators leads. Asks them once in `look_every`.
    pub async fn start(address: &str, coordinators: Vec<String>, look_every: Duration) -> Self {
        let listener = TcpListener::bind(address).await.unwrap_or_else(|e| panic!("{address}: {e}"));
        let (sender, leader) = watch::channel(None);
        let stop = CancellationToken::new();
        let coordinators = Arc::new(coordinators);
        tokio::spawn(stop.clone().run_until_cancelled_owned(watch_leader(
            Arc::clone(&coordinators),
            look_every,
            sender,
        )));
        tokio::spawn(stop.clone().run_until_cancelled_owned(accept(listener, coordinators, leader.clone())));
        Self { leader, _stops_tasks: stop.drop_guard() }
    }

    /// The index of the leader, as it changes.
    pub fn leader(&self) -> watch::Receiver<Option<usize>> {
        self.leader.clone()
    }
}

async fn watch_leader(coordinators: Arc<Vec<String>>, look_every: Duration, leader: watch::Sender<Option<usize>>) {
    let client = longshore_protocol::http::plain()
        .no_proxy()
        .pool_max_idle_per_host(0)
        .timeout(TIMEOUT)
        .build()
        .expect("no TLS");
    let mut interval = tokio::time::interval(look_every);
    let mut timeouts = 0;
    loop {
        interval.tick().await;
        let answers = futures_util::future::join_all(coordinators.iter().map(|address| leads(&client, address))).await;
        let is_leading = |index: &usize| matches!(answers[*index], Ok(true));
        let timed_out = |index: &usize| answers[*index].as_ref().is_err_and(reqwest::Error::is_timeout);
        let known = *leader.borrow();
        timeouts = if known.as_ref().is_some_and(timed_out) { timeouts + 1 } else { 0 };
        // Two coordinators may both claim to lead for a moment, because one that was frozen does not know about its
        // successor yet.
        let same = known.filter(is_leading);
        let another = || (0..answers.len()).find(is_leading);
        let silent = || known.filter(|known| timed_out(known) && timeouts < TIMEOUTS_MAX);
        let now = same.or_else(another).or_else(silent);
        leader.send_if_modified(|known| std::mem::replace(known, now) != now);
    }
}

/// Whether this coordinator is the leader. The HTTP status alone does not tell, because a standby also reports that it
/// is ready.
async fn leads(client: &Client, address: &str) -> reqwest::Result<bool> {
    let answer = client.get(format!("http://{address}/readyz")).send().await?;
    let ready = answer.status().is_success();
    let state: Value = answer.json().await?;
    Ok(ready && state["leading"] == true)
}

async fn accept(listener: TcpListener, coordinators: Arc<Vec<String>>, leader: watch::Receiver<Option<usize>>) {
    // The connections end with this task.
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        connections.spawn(forward(client, Arc::clone(&coordinators), leader.clone()));
        while connections.try_join_next().is_some() {}
    }
}

/// Waits for a leader and forwards to it. The connection ends when it no longer leads.
async fn forward(mut client: TcpStream, coordinators: Arc<Vec<String>>, mut leader: watch::Receiver<Option<usize>>) {
    let Ok(Some(chosen)) = leader.wait_for(Option::is_some).await.map(|leader| *leader) else { return };
    let Ok(mut server) = TcpStream::connect(&coordinators[chosen]).await else { return };
    // Nagle's algorithm would hold small messages back. Both calls fail only for a connection that has ended.
    let _ = client.set_nodelay(true).and(server.set_nodelay(true));
    let deposed = leader.wait_for(|now| *now != Some(chosen));
    tokio::select! {
        _ = tokio::io::copy_bidirectional(&mut client, &mut server) => {}
        _ = deposed => {}
    }
}
