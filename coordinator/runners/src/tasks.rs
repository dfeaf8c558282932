//! Runs a dispatcher for each repository with runners while this coordinator is the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use longshore_documents::repositories::StoredRepositories;
use longshore_driver::feed::Subject;
use longshore_driver::leadership::while_leading;
use longshore_driver::queue::{self, Consumer, NextPass};
use longshore_repositories::Repositories;
use longshore_sandboxes::Sandboxes;
use longshore_storage::store::documents::Collection as _;
use tokio::task::JoinHandle;

use crate::dispatcher::Dispatcher;
use crate::error::Result;
use crate::fleet::Fleet;
use crate::runner::Records;

/// The dispatchers are checked this often, to recover from a failure of the store or a panic.
const LOOK_AGAIN: Duration = Duration::from_secs(10);

/// Serves the queued jobs of repositories whenever this coordinator is the leader.
pub fn run(repositories: Arc<Repositories>, sandboxes: Arc<Sandboxes>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let Some(live) = repositories.service.live.as_ref().filter(|_| repositories.config.is_some()) else { return };
        while_leading(live.leading.clone(), |term| {
            let fleet = Arc::new(Fleet::new(term, Arc::clone(&repositories), Arc::clone(&sandboxes)));
            let mut tasks = Dispatchers { fleet, has_taken_over: false, running: BTreeMap::new() };
            async move { queue::serve(&live.feed, Subject::Repositories, &mut tasks).await }
        })
        .await;
    })
}

struct Dispatchers {
    fleet: Arc<Fleet>,
    has_taken_over: bool,
    running: BTreeMap<String, JoinHandle<Option<()>>>,
}

impl Consumer for Dispatchers {
    fn pass(&mut self) -> BoxFuture<'_, NextPass> {
        Box::pin(async {
            if let Err(error) = self.catch_up().await {
                tracing::info!(%error, "cannot serve runners yet; retrying");
            }
            NextPass::within(LOOK_AGAIN)
        })
    }
}

impl Dispatchers {
    async fn catch_up(&mut self) -> Result<()> {
        let store = &self.fleet.service.store;
        let mut records = if self.has_taken_over { Vec::new() } else { store.list::<Records>("").await? };
        self.running.retain(|_, task| !task.is_finished());
        let mut new = Vec::new();
        for stored in store.list::<StoredRepositories>("").await? {
            let id = stored.repository.id.clone();
            let is_needed =
                stored.repository.runners.is_some() || records.iter().any(|it| it.profile.repository.id == id);
            // The repository's watcher reports credentials that cannot be used.
            if is_needed
                && !self.running.contains_key(&id)
                && let Ok(dispatcher) = Dispatcher::new(&self.fleet, stored)
            {
                let own: Vec<_> = records.extract_if(.., |it| it.profile.repository.id == id).collect();
                new.push((id, dispatcher, own));
            }
        }
        if !self.has_taken_over {
            let inherited = new.iter().flat_map(|(_, _, own)| own).map(|it| it.sandbox.clone()).collect();
            self.end_sandboxes_except(inherited).await?;
            for orphan in records {
                self.fleet.service.save(Records::delete(&orphan.sandbox)).await?;
            }
            self.has_taken_over = true;
        }
        for (id, dispatcher, own) in new {
            self.running.insert(id, self.fleet.term.spawn(Box::pin(dispatcher.run(own))));
        }
        Ok(())
    }

    /// Ends what the previous leader was preparing, and the runners of repositories that are gone.
    async fn end_sandboxes_except(&self, kept: BTreeSet<String>) -> Result<()> {
        let mut all = self.fleet.sandboxes.all().await?;
        all.retain(|it| it.record().container.equipment.is_internal() && !kept.contains(&it.record().id));
        try_join_all(all.iter().map(|sandbox| self.fleet.sandboxes.conclude(sandbox, None))).await?;
        Ok(())
    }
}
