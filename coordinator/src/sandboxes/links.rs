//! The [links](longshore_protocol::link) that workers have opened to this leader.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::join_all;
use longshore_protocol::WorkerId;
use longshore_protocol::link::Opener;
use longshore_protocol::process::watch;
use longshore_supervisor::calls::Call;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};

use super::{SandboxError, Sandboxes};

#[derive(Default)]
pub(super) struct Links {
    /// Oldest first, each with its number: a worker may open a new one before the end of the last shows here.
    all: Mutex<HashMap<WorkerId, Vec<(u64, Opener)>>>,
    last: AtomicU64,
    opened: watch::Sender<()>,
}

impl Links {
    /// Waits until a worker has one.
    pub(super) async fn of(&self, worker: &WorkerId) -> Opener {
        let mut opened = self.opened.subscribe();
        loop {
            let found = self.all.lock().get(worker).and_then(|own| own.last()).map(|(_, opener)| opener.clone());
            match found {
                Some(opener) => return opener,
                // Cannot fail: `self` holds the sender.
                None => drop(opened.changed().await),
            }
        }
    }
}

impl Sandboxes {
    /// Refuses a link unless this coordinator leads.
    pub(crate) async fn may_link(&self) -> Result<(), SandboxError> {
        Ok(self.table.loaded().await?)
    }

    /// Carries a worker's link until it breaks, or the term ends. The worker then finds the next leader.
    pub(crate) async fn carry_link(&self, worker: WorkerId, io: impl AsyncRead + AsyncWrite + Unpin) {
        let Ok((opener, carried)) = Opener::new(io).await else { return };
        let (links, number) = (&self.links, self.links.last.fetch_add(1, Ordering::Relaxed));
        links.all.lock().entry(worker.clone()).or_default().push((number, opener));
        links.opened.send_replace(());
        let greeted = async {
            self.greet(&worker).await;
            self.table.unloaded().await;
        };
        tokio::select! {
            error = carried => tracing::debug!(%worker, %error, "the link of a worker has ended"),
            () = greeted => {}
        }
        links.all.lock().retain(|_, own| {
            own.retain(|(its, _)| *its != number);
            !own.is_empty()
        });
    }

    /// Any call tells a restarted worker what a sandbox may reach.
    async fn greet(&self, worker: &WorkerId) {
        let records: Vec<_> = self.table.all().iter().map(|sandbox| sandbox.record()).collect();
        let calls = records.iter().filter_map(|record| {
            let place = record.place().filter(|place| place.worker == *worker)?;
            Some(self.ask_at(place, &record.reach, &Call::Ping))
        });
        join_all(calls).await;
    }
}
