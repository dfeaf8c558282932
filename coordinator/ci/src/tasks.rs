//! Runs two tasks for each connected repository while this coordinator is the leader: a watcher, which starts runs, and
//! a reporter, which sends commit statuses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_documents::repositories::{RepositoryConfig, StoredRepositories, StoredRepository, note_changes};
use longshore_driver::feed::Subject;
use longshore_driver::leadership::{Term, while_leading};
use longshore_driver::queue::{self, Consumer, NextPass};
use longshore_repositories::Repositories;
use longshore_repositories::git::remove_directory;
use longshore_service::{Service, ServiceError};
use longshore_wire::repositories::note::Topic;
use longshore_wire::repositories::{ForgeKind, Repository};
use tokio::task::JoinHandle;

use crate::reporter::Reporter;
use crate::upstream::Upstream;
use crate::upstream::connected::Connected;
use crate::watcher::Watcher;

/// The tasks are checked this often, to recover from a failure of the store or a panic.
const LOOK_AGAIN: Duration = Duration::from_secs(10);

/// Serves the repositories whenever this coordinator is the leader. If `upstream` is given, it replaces git and the Git
/// host.
pub async fn run(repositories: Arc<Repositories>, upstream: Option<Arc<dyn Upstream>>) {
    let Some(live) = &repositories.service.live else { return };
    let Some(config) = &repositories.config else { return };
    while_leading(live.leading.clone(), |term| {
        let mut tasks = RepositoryTasks {
            term,
            repositories: &repositories,
            config,
            upstream: upstream.clone(),
            served: BTreeMap::new(),
        };
        async move { queue::serve(&live.feed, Subject::Repositories, &mut tasks).await }
    })
    .await;
}

/// The tasks of all repositories during one term of leadership.
struct RepositoryTasks<'a> {
    term: Term,
    repositories: &'a Arc<Repositories>,
    config: &'a Arc<RepositoryConfig>,
    upstream: Option<Arc<dyn Upstream>>,
    served: BTreeMap<String, Served>,
}

/// The task that serves a repository, and the repository's stored settings at the time when the task started.
struct Served {
    stored: StoredRepository,
    task: JoinHandle<Option<()>>,
}

impl Consumer for RepositoryTasks<'_> {
    fn pass(&mut self) -> BoxFuture<'_, NextPass> {
        Box::pin(async {
            if let Err(error) = self.catch_up().await {
                tracing::warn!(%error, "cannot read the repositories");
            }
            NextPass::within(LOOK_AGAIN)
        })
    }
}

impl RepositoryTasks<'_> {
    /// Stops the tasks of changed and removed repositories, and starts a task for each repository that has none.
    async fn catch_up(&mut self) -> Result<(), ServiceError> {
        let all = self.repositories.service.store.list::<StoredRepositories>("").await?;
        let all: BTreeMap<_, _> = all.into_iter().map(|stored| (stored.repository.id.clone(), stored)).collect();
        let is_over =
            |id: &String, served: &mut Served| served.task.is_finished() || all.get(id) != Some(&served.stored);
        for (id, Served { stored, task }) in self.served.extract_if(.., is_over).collect::<Vec<_>>() {
            task.abort();
            if let Err(error) = task.await
                && error.is_panic()
            {
                tracing::warn!(%error, repository = stored.repository.name, "the task of a repository panicked");
            }
            if !all.contains_key(&id) {
                remove_directory(&self.config.dir.join(id)).await;
            }
        }
        for (id, stored) in all {
            self.served.entry(id).or_insert_with(|| {
                let task = self.term.spawn(serve(
                    Arc::clone(self.repositories),
                    Arc::clone(self.config),
                    stored.clone(),
                    self.upstream.clone(),
                ));
                Served { stored, task }
            });
        }
        Ok(())
    }
}

async fn serve(
    repositories: Arc<Repositories>,
    config: Arc<RepositoryConfig>,
    stored: StoredRepository,
    upstream: Option<Arc<dyn Upstream>>,
) {
    let service = &*repositories.service;
    let repository = &stored.repository;
    let served = async {
        // The repository's previous task may have left writes in the queue. Save an empty set of changes, which returns
        // only after those writes are saved.
        service.save([].into()).await?;
        if let Some(upstream) = upstream {
            return watch_and_report(service, repository, &*upstream).await;
        }
        let connection = match repositories.connection(&stored) {
            Ok(connection) => connection,
            Err(reason) => {
                service.save(note_changes(Topic::Fetch, &repository.id, Some(&reason))).await?;
                return std::future::pending().await;
            }
        };
        let upstream = Connected::new(&repositories, &config, repository, &connection);
        // Save the repository's record when the Git host reports a new address or identity. Once the record is saved,
        // `catch_up` restarts this task with the new record.
        let follow_renames = async {
            if let Some(forge) = &connection.forge {
                forge.outdates(repository).await;
                repositories.save_location(&stored, forge).await?;
            }
            Ok::<_, ServiceError>(())
        };
        tokio::try_join!(follow_renames, watch_and_report(service, repository, &upstream)).map(drop)
    };
    if let Err(error) = served.await {
        tracing::warn!(%error, repository = repository.name, "cannot serve a repository; retrying");
    }
}

async fn watch_and_report(
    service: &Service,
    repository: &Repository,
    upstream: &dyn Upstream,
) -> Result<(), ServiceError> {
    let Some(live) = &service.live else { return Ok(()) };
    let mut watcher = Watcher::load(service, repository, upstream).await?;
    let watching = queue::serve(&live.feed, Subject::Events(repository.id.clone()), &mut watcher);
    let reporting = async {
        if repository.forge != ForgeKind::Git {
            let mut reporter = Reporter::new(service, repository, upstream);
            queue::serve(&live.feed, Subject::Statuses(repository.id.clone()), &mut reporter).await;
        }
    };
    tokio::join!(watching, reporting);
    Ok(())
}
