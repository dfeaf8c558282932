//! Turns the events of [repositories](longshore_documents::repositories) into runs, and their outcomes into statuses (P35). Only the
//! leader does that, with two tasks for each repository, so that none waits for another.
//!
//! ```text
//!  forge ─▶ API: verify ─▶ deliveries ─┐
//!                        the next poll ┴▶ watcher: git, forge ─▶ triggers ─▶ watcher: plan ─▶ runs
//!                                       a schedule, a person ────┘                  │          │
//!  forge ◀──────────── reporter ◀──────────────── outbox ◀── a broken file ─────────┴─ writer ─┘
//! ```
//!
//! Each arrow into a queue is one transaction, which also removes what it has come from.
//!
//! | module | what it does |
//! |---|---|
//! | [`rules`] | decides, without I/O; the others gather its facts and save its results |
//! | [`watcher`] | the task that does the following, in turns |
//! | [`polling`] | decides when to look again |
//! | [`refs`], [`pulls`] | make a trigger of each branch, tag and pull request that has moved |
//! | [`overview`] | reads the default branch's files, and makes a trigger of each schedule that is due |
//! | [`start`], [`files`], [`plan`] | find a trigger's files, plan them, and submit their runs |
//! | [`baselines`] | finds the earlier runs that let `paths` skip a step |
//! | [`reporter`], [`claims`] | the task that empties the outbox, and combines the statuses of refs at one commit |
//! | [`problem`] | what holds them up, and when they try again |

mod baselines;
mod claims;
mod files;
mod overview;
mod plan;
mod polling;
mod problem;
mod pulls;
mod refs;
mod reporter;
mod rules;
mod start;
pub mod upstream;
mod watcher;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use longshore_documents::repositories::{RepositoryConfig, StoredRepository, note_changes};
use longshore_protocol::process::{blocking, spawn};
use longshore_repositories::Repositories;
use longshore_service::{Service, ServiceError};
use longshore_storage::store::documents::{DocumentRange, Kind};
use longshore_wire::repositories::note::Topic;
use longshore_wire::repositories::{ForgeKind, Repository};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use self::reporter::Reporter;
use self::upstream::{Connected, Upstream};
use self::watcher::Watcher;

/// After the store has failed, or a task has panicked.
const LOOK_AGAIN: Duration = Duration::from_secs(10);

/// Serves the repositories in each term of this coordinator. `upstream` replaces git and the forge, if it is given.
pub async fn run(repositories: Arc<Repositories>, upstream: Option<Arc<dyn Upstream>>) {
    let (Some(live), Some(config)) = (repositories.service.live.clone(), repositories.config.clone()) else { return };
    let mut leading = live.leading;
    while leading.wait_for(|leading| *leading).await.is_ok() {
        let mut term =
            Term { repositories: &repositories, config: &config, upstream: upstream.clone(), served: BTreeMap::new() };
        let mut changed = live.feed.subscribe_documents(Kind::Repository, "");
        let serve = async {
            loop {
                changed.mark_unchanged();
                if let Err(error) = term.catch_up().await {
                    tracing::warn!(%error, "cannot read the repositories");
                }
                timeout(LOOK_AGAIN, changed.changed()).await.ok();
            }
        };
        tokio::select! {
            biased;
            _ = leading.changed() => {}
            () = serve => {}
        }
        for (_, task) in term.served.values() {
            task.abort();
        }
        for (_, task) in term.served.into_values() {
            task.await.ok();
        }
    }
}

struct Term<'a> {
    repositories: &'a Arc<Repositories>,
    config: &'a Arc<RepositoryConfig>,
    upstream: Option<Arc<dyn Upstream>>,
    served: BTreeMap<String, (StoredRepository, AbortOnDropHandle<()>)>,
}

impl Term<'_> {
    /// Ends the tasks of repositories that have changed, and starts those that are missing.
    async fn catch_up(&mut self) -> Result<(), ServiceError> {
        let all: Vec<StoredRepository> =
            self.repositories.service.store.read_all(DocumentRange::first(Kind::Repository, u32::MAX)).await?;
        let all: BTreeMap<_, _> = all.into_iter().map(|stored| (stored.repository.id.clone(), stored)).collect();
        let is_over = |id: &String, (stored, task): &mut (_, AbortOnDropHandle<()>)| {
            task.is_finished() || all.get(id) != Some(stored)
        };
        for (id, (_, task)) in self.served.extract_if(.., is_over).collect::<Vec<_>>() {
            task.abort();
            task.await.ok();
            if !all.contains_key(&id) {
                let home = self.config.dir.join(id);
                blocking(move || std::fs::remove_dir_all(home)).await.ok();
            }
        }
        for (id, stored) in all {
            self.served.entry(id).or_insert_with(|| {
                let task = spawn(serve(
                    Arc::clone(self.repositories),
                    Arc::clone(self.config),
                    stored.clone(),
                    self.upstream.clone(),
                ));
                (stored, AbortOnDropHandle::new(task))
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
        // What an earlier task has asked the writer for may not be saved yet. After this it is.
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
        // Once the record is saved, the term replaces this task with one that has the new record.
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
        tracing::warn!(%error, repository = repository.name, "cannot serve a repository, and tries again");
    }
}

async fn watch_and_report(
    service: &Service,
    repository: &Repository,
    upstream: &dyn Upstream,
) -> Result<(), ServiceError> {
    let watcher = Watcher::load(service, repository, upstream).await?;
    let reporter = async {
        if repository.forge != ForgeKind::Git {
            Reporter { service, repository, upstream }.run().await;
        }
    };
    tokio::join!(Box::pin(watcher.run()), Box::pin(reporter));
    Ok(())
}
