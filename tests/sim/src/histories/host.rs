//! The Git host: commits, branches, pull requests, and the statuses that it was sent.

use std::collections::BTreeMap;

use longshore_documents::repositories::{CommitState, Status};

use super::project::Project;
use crate::rng::Rng;
use crate::world::World;

/// The state of the simulated Git host. A commit is identified by its index in `commits`.
#[derive(Debug)]
pub struct GitHost {
    pub commits: Vec<HostedCommit>,
    pub branches: BTreeMap<String, usize>,
    /// The number of a pull request is its index.
    pub pulls: Vec<HostedPull>,
    /// The last state of each commit and context.
    pub statuses: BTreeMap<(usize, String), CommitState>,
}

#[derive(Debug)]
pub struct HostedCommit {
    pub parent: Option<usize>,
    pub project: Project,
}

/// A fork's pull request copies a branch of the repository, so that both have the same commits.
#[derive(Debug)]
pub struct HostedPull {
    pub branch: String,
    pub base: &'static str,
    pub is_fork: bool,
}

pub fn commit_id(index: usize) -> String {
    format!("{index:040x}")
}

pub fn commit_index(id: &str) -> Option<usize> {
    usize::from_str_radix(id, 16).ok()
}

impl Default for GitHost {
    fn default() -> Self {
        Self {
            commits: vec![HostedCommit { parent: None, project: Project::first() }],
            branches: [("main".to_owned(), 0)].into(),
            pulls: Vec::new(),
            statuses: BTreeMap::new(),
        }
    }
}

impl GitHost {
    /// Adds a random commit to a branch, and returns its kind.
    pub fn commit(&mut self, branch: &str, rng: &mut Rng) -> &'static str {
        let parent = self.branches[branch];
        let mut project = self.commits[parent].project.clone();
        let kind = project.change(self.commits.len(), rng);
        self.branches.insert(branch.to_owned(), self.commits.len());
        self.commits.push(HostedCommit { parent: Some(parent), project });
        kind
    }

    /// A commit, its parent, and so on.
    pub fn ancestors(&self, commit: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(commit), |commit| self.commits[*commit].parent)
    }

    /// Records a status, and immediately checks it against the result of a fresh clone, because somebody could merge at
    /// this moment.
    pub fn receive(&mut self, status: &Status, world: &World) {
        let Status { context, state, description, .. } = status;
        let commit = commit_index(&status.commit).expect("the host has named this commit");
        let project = &self.commits[commit].project;
        world.note("status", commit as u64, || format!("commit {commit}: {context} is {state:?}: {description}"));
        let is_true = match state {
            CommitState::Passed | CommitState::Skipped => {
                world.count("status green");
                project.passes()
            }
            CommitState::Failed => {
                world.count("status red");
                !project.passes() || project.is_draft()
            }
            CommitState::Waiting | CommitState::Running | CommitState::Infra | CommitState::Cancelled => true,
        };
        if !is_true {
            world.violated(format!("commit {commit} is {state:?} ({description}), but a clone has {project:?}"));
        }
        self.statuses.insert((commit, context.clone()), *state);
    }
}
