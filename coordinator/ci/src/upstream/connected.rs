//! Implements `Upstream` for a real repository, using a mirror and a checkout on the coordinator's disk, and the API of
//! the Git host.

use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_documents::repositories::{RepositoryConfig, Status};
use longshore_pipeline::Triggers;
use longshore_repositories::Repositories;
use longshore_repositories::forges::{Connection, Forge, ForgeError, PullRequest};
use longshore_repositories::git::{self, CheckedOut, Commit, History, Mirror, Refs, Remote, Tree, Wanted};
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::trigger::Trigger;
use parking_lot::Mutex;

use super::submodule_access::TenantAccess;
use super::{Answer, Description, Upstream, UpstreamError};

pub(crate) struct Connected<'c> {
    repositories: &'c Repositories,
    repository: &'c Repository,
    connection: &'c Connection,
    mirror: Mirror,
    tree: tokio::sync::Mutex<Tree>,
    /// The refs from the last fetch after which the repository's identity was verified. The verification rules out that
    /// another repository has taken over the name.
    confirmed_refs: Mutex<Option<Refs>>,
}

impl<'c> Connected<'c> {
    pub(crate) fn new(
        repositories: &'c Repositories,
        config: &RepositoryConfig,
        repository: &'c Repository,
        connection: &'c Connection,
    ) -> Self {
        let home = config.dir.join(&repository.id);
        let mirror = Mirror::new(home.join("mirror"), config.bytes_max);
        Self {
            repositories,
            repository,
            connection,
            mirror,
            tree: Tree::new(home).into(),
            confirmed_refs: Mutex::default(),
        }
    }

    /// Fetches the repository and verifies its identity. Git knows a repository only by name, so changed refs are
    /// accepted only after the Git host confirms that the name still belongs to this repository.
    async fn fetch_confirmed(&self, forge: &Forge) -> Result<Refs, UpstreamError> {
        // Fetch nothing unless the name is known to belong to this repository. This check sends a request only if no
        // result of an earlier identity check can be reused.
        forge.about_within(Duration::MAX).await?;
        let remote = self.connection.remote().await?;
        let fetched = async {
            self.mirror.fetch(&remote).await?;
            self.mirror.refs().await
        };
        let fetched = fetched.await;
        if fetched.as_ref().is_ok_and(|refs| self.confirmed_refs.lock().as_ref() == Some(refs)) {
            forge.about_within(forge.idle_about_age()).await?;
            return Ok(fetched?);
        }
        if let Err(error) = forge.confirm(&remote.address).await {
            if fetched.is_ok() && matches!(error, ForgeError::Replaced) {
                self.mirror.discard().await;
            }
            return Err(error.into());
        }
        let refs = fetched?;
        *self.confirmed_refs.lock() = Some(refs.clone());
        Ok(refs)
    }

    async fn write_tree(&self, trigger: &Trigger, on: &Triggers) -> Result<CheckedOut, UpstreamError> {
        let mut tree = self.tree.lock().await;
        let remote = self.connection.remote().await?;
        let Self { repositories, repository, connection, .. } = self;
        let for_submodules = TenantAccess { repositories, repository, connection, is_fork: trigger.is_fork() };
        let branch = trigger.branch().filter(|_| !trigger.is_fork());
        let base = trigger.pull.as_ref().map(|pull| pull.base.as_str());
        let wanted = Wanted {
            remote: &remote,
            lfs_fork: None,
            submodules: on.submodules.then_some(&for_submodules),
            history: on.history.then_some(History { branch, base }),
        };
        let mut checked_out = Box::pin(tree.check_out(&self.mirror, &trigger.commit, wanted)).await?;
        // Try to download missing Git LFS objects from the pull request's fork. Gitea keeps new objects there until the
        // pull request is merged.
        if !checked_out.unfetched.is_empty()
            && let Some((forge, pull)) = self.connection.forge.as_ref().zip(trigger.pull.as_ref())
            && let Some(address) = forge.fork_of(pull.number).await?
        {
            let fork = Remote { address, ..remote.clone() };
            let wanted = Wanted { lfs_fork: Some(&fork), ..wanted };
            checked_out = Box::pin(tree.check_out(&self.mirror, &trigger.commit, wanted)).await?;
        }
        Ok(checked_out)
    }

    /// Calls the Git host's API. A plain Git remote has no API, so the result is then `T::default()`.
    fn ask_forge<'a, T: Default, F>(&'a self, question: impl FnOnce(&'a Forge) -> F) -> Answer<'a, T>
    where
        F: Future<Output = Result<T, ForgeError>> + Send + 'a,
    {
        let asked = self.connection.forge.as_ref().map(question);
        Box::pin(async { Ok(if let Some(asked) = asked { asked.await? } else { T::default() }) })
    }
}

impl Upstream for Connected<'_> {
    fn describe(&self, fresh: bool) -> Answer<'_, Description> {
        Box::pin(async move {
            let Some(forge) = &self.connection.forge else {
                let default_branch = git::default_branch(&self.connection.remote().await?).await?;
                return Ok(Description { default_branch, is_private: false });
            };
            let about = forge.about_within(if fresh { Duration::ZERO } else { forge.idle_about_age() }).await?;
            Ok(Description { is_private: about.is_private(), default_branch: about.default_branch })
        })
    }

    fn fetch(&self) -> Answer<'_, Refs> {
        Box::pin(async {
            let Some(forge) = &self.connection.forge else {
                self.mirror.fetch(&self.connection.remote().await?).await?;
                return Ok(self.mirror.refs().await?);
            };
            match self.fetch_confirmed(forge).await {
                // The repository was renamed, so fetch again. That replaces any refs that came from the old address.
                Err(UpstreamError::Forge(ForgeError::Moved)) => self.fetch_confirmed(forge).await,
                fetched => fetched,
            }
        })
    }

    fn fetch_commit<'a>(&'a self, id: &'a str) -> Answer<'a, ()> {
        Box::pin(async { Ok(self.mirror.fetch_commit(&self.connection.remote().await?, id).await.map(drop)?) })
    }

    fn collect_garbage(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.mirror.collect_garbage())
    }

    fn commit<'a>(&'a self, id: &'a str) -> Answer<'a, Option<Commit>> {
        Box::pin(async { Ok(self.mirror.commit(id).await?) })
    }

    fn leads_to<'a>(&'a self, old: &'a str, new: &'a str) -> Answer<'a, bool> {
        Box::pin(async { Ok(self.mirror.leads_to(old, new).await?) })
    }

    fn merge_base<'a>(&'a self, one: &'a str, other: &'a str) -> Answer<'a, Option<String>> {
        Box::pin(async { Ok(self.mirror.merge_base(one, other).await?) })
    }

    fn changed<'a>(&'a self, range: &'a str) -> Answer<'a, Option<Vec<String>>> {
        Box::pin(async { Ok(self.mirror.changed(range).await?) })
    }

    fn files_in<'a>(&'a self, commit: &'a str, dir: &'a str) -> Answer<'a, Vec<(String, Option<String>)>> {
        Box::pin(async { Ok(self.mirror.files_in(commit, dir).await?) })
    }

    fn text<'a>(&'a self, id: &'a str) -> Answer<'a, Result<String, String>> {
        Box::pin(async { Ok(self.mirror.text(id).await?) })
    }

    fn check_out<'a>(&'a self, trigger: &'a Trigger, on: &'a Triggers) -> Answer<'a, CheckedOut> {
        Box::pin(self.write_tree(trigger, on))
    }

    fn open_pulls(&self) -> Answer<'_, Vec<PullRequest>> {
        self.ask_forge(Forge::open_pulls)
    }

    fn pull(&self, number: u64) -> Answer<'_, Option<PullRequest>> {
        self.ask_forge(|forge| forge.pull(number))
    }

    fn author_may_write<'a>(&'a self, pull: &'a PullRequest) -> Answer<'a, bool> {
        self.ask_forge(|forge| forge.author_may_write(pull))
    }

    fn knows_author<'a>(&'a self, pull: &'a PullRequest) -> Answer<'a, bool> {
        self.ask_forge(|forge| forge.knows_author(pull))
    }

    fn shows_summaries(&self) -> bool {
        self.connection.forge.as_ref().is_some_and(Forge::shows_summaries)
    }

    fn report<'a>(&'a self, status: &'a Status, link: &'a str, summaries: &'a str) -> Answer<'a, bool> {
        self.ask_forge(|forge| forge.report(status, link, summaries))
    }

    fn poll_interval(&self, wanted: Duration, requests: u32) -> Duration {
        self.connection
            .forge
            .as_ref()
            .map_or(wanted, |forge| forge.poll_interval(wanted, requests).max(forge.poll_pause()))
    }
}
