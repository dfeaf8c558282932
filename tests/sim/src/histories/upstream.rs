//! One coordinator's view of the [`GitHost`]: a mirror that is as old as its last fetch, and a checkout on the disk.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::future::BoxFuture;
use longshore_ci::upstream::{Answer, Description, Upstream};
use longshore_documents::repositories::Status;
use longshore_pipeline::Triggers;
use longshore_repositories::forges::{ForgeError, PullRequest};
use longshore_repositories::git::{CheckedOut, Commit, Refs, Size};
use longshore_wire::repositories::trigger::Trigger;
use parking_lot::Mutex;
use serde_json::json;

use super::host::{GitHost, commit_id, commit_index};
use super::project::Project;
use crate::plan::Image;
use crate::world::{World, lock};

/// The latency of each call, which lets pushes and faults happen between two calls.
const LATENCY: Duration = Duration::from_millis(15);

pub struct SimUpstream {
    host: Arc<Mutex<GitHost>>,
    world: World,
    image: Image,
    checkout: PathBuf,
    mirror: Mutex<Mirror>,
}

#[derive(Default)]
struct Mirror {
    refs: Refs,
    commits: BTreeSet<usize>,
}

impl SimUpstream {
    pub fn new(host: Arc<Mutex<GitHost>>, world: World, image: Image, checkout: PathBuf) -> Self {
        Self { host, world, image, checkout, mirror: Mutex::default() }
    }

    /// Executes a request on the host. Fault injection may lose the response after the request has taken effect.
    fn ask<'a, T: Send>(&'a self, question: impl FnOnce(&mut GitHost) -> T + Send + 'a) -> Answer<'a, T> {
        Box::pin(async move {
            let answer = question(&mut lock(&self.host));
            tokio::time::sleep(LATENCY).await;
            if self.world.strikes("answer of the Git host lost", |noise| noise.confirm_lost) {
                return Err(ForgeError::Unavailable("the connection broke".to_owned()).into());
            }
            Ok(answer)
        })
    }

    /// The commit of a ref or an id, if the mirror has it.
    fn find(&self, name: &str) -> Option<usize> {
        let mirror = lock(&self.mirror);
        commit_index(mirror.refs.get(name).map_or(name, String::as_str)).filter(|it| mirror.commits.contains(it))
    }

    fn common_ancestor(&self, host: &GitHost, one: &str, other: &str) -> Option<usize> {
        let others: Vec<_> = host.ancestors(self.find(other)?).collect();
        host.ancestors(self.find(one)?).find(|commit| others.contains(commit))
    }

    /// Writes the checkout. All files get the same modification time, so that a seed always gives the same archives.
    fn write(&self, project: &Project) -> io::Result<()> {
        if self.checkout.exists() {
            fs::remove_dir_all(&self.checkout)?;
        }
        for (path, content) in &project.0 {
            let path = self.checkout.join(path);
            fs::create_dir_all(path.parent().unwrap_or(&path))?;
            fs::write(&path, content)?;
            for written in path.ancestors().take_while(|it| it.starts_with(&self.checkout)) {
                File::open(written)?.set_modified(UNIX_EPOCH + Duration::from_hours(24))?;
            }
        }
        Ok(())
    }
}

fn project<'h>(host: &'h GitHost, commit: &str) -> &'h Project {
    &host.commits[commit_index(commit).expect("the host has named this commit")].project
}

fn pull_request(host: &GitHost, number: usize) -> Option<PullRequest> {
    let pull = host.pulls.get(number)?;
    let end = |branch: &str, repo: u8| json!({ "ref": branch, "sha": commit_id(host.branches[branch]), "repo": { "id": repo } });
    let described = json!({
        "number": number, "title": "A change", "state": "open", "user": { "id": 1, "login": "author" },
        "head": end(&pull.branch, pull.is_fork.into()), "base": end(pull.base, 0),
    });
    Some(serde_json::from_value(described).expect("a pull request as forges describe it"))
}

impl Upstream for SimUpstream {
    fn describe(&self, _fresh: bool) -> Answer<'_, Description> {
        self.ask(|_| Description { default_branch: "main".to_owned(), is_private: false })
    }

    fn fetch(&self) -> Answer<'_, Refs> {
        self.ask(|host| {
            let mut mirror = lock(&self.mirror);
            mirror.commits.extend(host.branches.values().flat_map(|commit| host.ancestors(*commit)));
            mirror.refs =
                host.branches.iter().map(|(name, at)| (format!("refs/heads/{name}"), commit_id(*at))).collect();
            mirror.refs.clone()
        })
    }

    fn fetch_commit<'a>(&'a self, id: &'a str) -> Answer<'a, ()> {
        self.ask(|host| {
            lock(&self.mirror).commits.extend(commit_index(id).into_iter().flat_map(|it| host.ancestors(it)));
        })
    }

    fn collect_garbage(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn commit<'a>(&'a self, id: &'a str) -> Answer<'a, Option<Commit>> {
        self.ask(|_| self.find(id).map(|_| Commit { id: id.into(), author: "author".into(), message: "Change".into() }))
    }

    fn leads_to<'a>(&'a self, old: &'a str, new: &'a str) -> Answer<'a, bool> {
        self.ask(move |host| self.common_ancestor(host, old, new).is_some_and(|common| commit_id(common) == old))
    }

    fn merge_base<'a>(&'a self, one: &'a str, other: &'a str) -> Answer<'a, Option<String>> {
        self.ask(|host| self.common_ancestor(host, one, other).map(commit_id))
    }

    fn changed<'a>(&'a self, range: &'a str) -> Answer<'a, Option<Vec<String>>> {
        self.ask(|host| {
            let (old, new) = range.split_once("..")?;
            let ends = match new.strip_prefix('.') {
                Some(new) => [self.common_ancestor(host, old, new)?, self.find(new)?],
                None => [self.find(old)?, self.find(new)?],
            };
            let [old, new] = ends.map(|commit| &host.commits[commit].project.0);
            Some(old.keys().chain(new.keys()).filter(|path| old.get(*path) != new.get(*path)).cloned().collect())
        })
    }

    fn files_in<'a>(&'a self, commit: &'a str, _dir: &'a str) -> Answer<'a, Vec<(String, Option<String>)>> {
        self.ask(|_| vec![("ci.yaml".to_owned(), Some(commit.to_owned()))])
    }

    fn text<'a>(&'a self, id: &'a str) -> Answer<'a, Result<String, String>> {
        self.ask(|host| Ok(project(host, id).pipeline(self.image.reference())))
    }

    fn check_out<'a>(&'a self, trigger: &'a Trigger, _on: &'a Triggers) -> Answer<'a, CheckedOut> {
        self.ask(|host| {
            self.write(project(host, &trigger.commit)).expect("the schedule's directory is writable");
            CheckedOut {
                root: self.checkout.clone(),
                size: Size { entries: 100, bytes: 1 << 20 },
                unfetched: [].into(),
                log: None,
            }
        })
    }

    fn open_pulls(&self) -> Answer<'_, Vec<PullRequest>> {
        self.ask(|host| (0..host.pulls.len()).filter_map(|number| pull_request(host, number)).collect())
    }

    fn pull(&self, number: u64) -> Answer<'_, Option<PullRequest>> {
        self.ask(move |host| pull_request(host, number.try_into().ok()?))
    }

    fn author_may_write<'a>(&'a self, _pull: &'a PullRequest) -> Answer<'a, bool> {
        self.ask(|_| true)
    }

    fn knows_author<'a>(&'a self, _pull: &'a PullRequest) -> Answer<'a, bool> {
        self.ask(|_| true)
    }

    fn shows_summaries(&self) -> bool {
        false
    }

    fn report<'a>(&'a self, status: &'a Status, _link: &'a str, _summaries: &'a str) -> Answer<'a, bool> {
        self.ask(|host| {
            host.receive(status, &self.world);
            true
        })
    }

    fn poll_interval(&self, wanted: Duration, _requests: u32) -> Duration {
        wanted
    }
}
