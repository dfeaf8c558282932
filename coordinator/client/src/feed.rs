//! Follows a run: merges its events and its output into one bounded channel.

use longshore_core::view::RunView;
use longshore_protocol::RunId;
use longshore_wire::runs::RunEvent;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::api::{Client, LogQuery};
use crate::error::ClientError;
use crate::logs::LogItem;
use crate::stream::Next;

/// The capacity of the feed's channel. It is small because an update may hold a megabyte of output. A slow terminal
/// puts backpressure on the coordinator's streams, and delays nothing else.
const UPDATES_MAX: usize = 32;

/// One item of a [`Feed`].
#[derive(Debug)]
pub enum Update {
    /// The run or one of its steps has changed.
    Run(Box<RunEvent>),
    /// The next item of the run's log.
    Log(LogItem),
}

impl Update {
    /// Whether this update is the last of its stream. The log stream can continue after the event stream has ended.
    fn is_end(&self) -> bool {
        match self {
            Self::Run(event) => matches!(**event, RunEvent::End),
            Self::Log(item) => matches!(item, LogItem::End),
        }
    }
}

/// Follows one run until both streams have ended.
pub struct Feed {
    updates: mpsc::Receiver<Result<Update, ClientError>>,
    open_streams: u8,
    /// The tasks that read the two streams. They are aborted when the feed is dropped.
    _tasks: JoinSet<()>,
}

impl Feed {
    /// Starts following a run. Skips the log up to [`Baseline::log_id`], if given.
    pub fn open(client: &Client, run: RunId, log_after: Option<String>) -> Self {
        let (sender, updates) = mpsc::channel(UPDATES_MAX);
        let mut tasks = JoinSet::new();
        let mut events = client.events(run);
        let to = sender.clone();
        tasks.spawn(async move { while send(events.next_event().await.map(Update::Run), &to).await {} });
        let query = LogQuery { follow: true, ..LogQuery::default() };
        let mut log = client.logs(run, &query).after(log_after);
        tasks.spawn(async move { while send(log.next_item().await.map(Update::Log), &sender).await {} });
        Self { updates, open_streams: 2, _tasks: tasks }
    }

    /// Waits for the next updates, in order. Returns an empty list once both streams have ended. Cancel-safe.
    pub async fn next(&mut self) -> Result<Vec<Update>, ClientError> {
        if self.open_streams == 0 {
            return Ok(Vec::new());
        }
        let mut batch = Vec::new();
        self.updates.recv_many(&mut batch, UPDATES_MAX).await;
        let updates = batch.into_iter().collect::<Result<Vec<_>, _>>()?;
        let ended = updates.iter().filter(|update| update.is_end()).count();
        self.open_streams -= u8::try_from(ended).expect("there are two streams, and each ends once");
        Ok(updates)
    }
}

/// Sends an update to the feed's channel. Returns whether the caller should keep reading its stream.
async fn send(update: Result<Update, ClientError>, to: &mpsc::Sender<Result<Update, ClientError>>) -> bool {
    let has_next = update.as_ref().is_ok_and(|update| !update.is_end());
    to.send(update).await.is_ok() && has_next
}

/// The state of a run before it was retried or resumed. A client that follows the run reports only what has changed
/// since this state.
#[derive(Clone, Debug)]
pub struct Baseline {
    /// The run with its steps.
    pub run: RunView,
    /// The stream position at which the run's log ended.
    pub log_id: String,
}

impl Baseline {
    /// Fetches the current state of a run as a baseline.
    pub async fn now(client: &Client, run: RunId) -> Result<Self, ClientError> {
        let mut events = client.events(run);
        loop {
            let Next::Item(event) = events.next().await? else { continue };
            let (RunEvent::View { view }, Some(change)) = (event.json()?, event.id) else {
                let reason = "the first event does not hold the whole run".to_owned();
                return Err(ClientError::BadResponse { reason });
            };
            // A position in the log stream has the format `CHANGE-LINE`. This change to the run contains no log line,
            // so the line number is 0.
            return Ok(Self { run: view, log_id: format!("{change}-0") });
        }
    }

    /// Forgets the outcomes of steps that run again, so that their next outcomes are reported.
    #[must_use]
    pub fn without_retried(mut self, now: &RunView) -> Self {
        for (known, now) in self.run.steps.iter_mut().zip(&now.steps) {
            // A step is running again if any of these fields has changed. A passed step that is only run again to
            // rebuild its snapshot (P20) changes none of them, and keeps its outcome.
            if (&known.outcome, known.attempts.len(), &known.rows) != (&now.outcome, now.attempts.len(), &now.rows) {
                known.outcome = None;
            }
        }
        self
    }
}
