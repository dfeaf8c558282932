//! One pass over a bind mount: scans both sides, plans, and copies in both directions.

use std::collections::BTreeSet;
use std::sync::Arc;

use longshore_supervisor::calls::Cause;
use longshore_supervisor::mirror::{Action, Copied, Origin, Problem, RelativePath, Scan, Step, Tree};

use super::conflicts::{self, Kept};
use super::endpoint::Endpoint;
use super::plan::{Plan, Replicas, Side};
use super::replica::Replica;
use crate::error::{Error, Result};

/// The most steps in one call. The supervisor holds them in memory, which counts against the container's limit.
const STEPS_MAX: usize = 10_000;

/// A container's files may fill one in this many of the client's free bytes at a time. They are stored twice meanwhile.
const SHARE_OF_DISK: u64 = 3;

/// What one bind mount keeps between rounds.
#[derive(Default)]
pub(super) struct State {
    pub(super) replicas: Replicas,
    pub(super) hidden: Vec<RelativePath>,
    /// Identifies the volume. Another directory at its path must not look as if all files had been removed.
    pub(super) root: (u32, u32, u64),
    /// The warnings that were printed. Each is printed once.
    warned: BTreeSet<String>,
}

pub(super) struct Round<'a> {
    /// Names the mount in messages.
    pub(super) label: &'a str,
    pub(super) is_read_only: bool,
    /// The client's files.
    pub(super) tree: Arc<Tree>,
    pub(super) state: &'a mut State,
    pub(super) container: Endpoint,
    /// The files that have changed while they were copied.
    pub(super) stale: Vec<RelativePath>,
}

impl Round<'_> {
    pub(super) async fn run(&mut self) -> Result<()> {
        self.stale.clear();
        let client = self.client();
        let State { replicas, hidden, root, .. } = &mut *self.state;
        let (here, there) = tokio::join!(
            scan(&client, &mut replicas.client, hidden, None),
            scan(&self.container, &mut replicas.container, hidden, Some(*root)),
        );
        here.and(there)?;
        let mut plan = Plan::new(replicas, self.is_read_only);
        for (path, warning) in &plan.warnings {
            self.warn(format!("{path} {warning}"));
        }
        if !plan.overruled.is_empty() {
            self.keep_overruled(&mut plan).await?;
        }
        self.copy_from(Side::Container, &plan).await?;
        self.copy_from(Side::Client, &plan).await
    }

    /// A version that cannot be kept is not overwritten.
    async fn keep_overruled(&mut self, plan: &mut Plan) -> Result<()> {
        let paths: Vec<_> = plan.overruled.iter().cloned().collect();
        let kept = conflicts::keep(&paths, &self.client(), &self.container, self.room()?).await?;
        for (path, kept) in paths.iter().zip(kept) {
            match kept {
                Kept::Equal => {}
                Kept::At(copy) => self.warn(format!(
                    "{path} was changed on both sides; yours stays, and the container's version is in {}",
                    copy.display()
                )),
                Kept::Failed(problem) => {
                    plan.winners.remove(path);
                    self.note(path, problem)?;
                }
            }
        }
        Ok(())
    }

    async fn copy_from(&mut self, side: Side, plan: &Plan) -> Result<()> {
        let (source, destination) = self.state.replicas.starting_with(side);
        let mut steps = plan.steps_from(side, source, destination);
        for gone in steps.extract_if(.., |step| step.action == Action::Remove && step.expected.is_none()) {
            record(&gone.path, None, source, destination);
        }
        if side == Side::Client {
            return self.apply(side, &steps).await.map(drop);
        }
        // A rename is a copy and a removal. So the user's files are removed last, and only if no copy was refused.
        let copied: BTreeSet<_> = steps.iter().filter(|it| it.action != Action::Remove).map(|it| &it.path).collect();
        let replaced: BTreeSet<_> = steps
            .iter()
            .filter(|it| it.action == Action::Remove && copied.contains(&it.path))
            .map(|it| it.path.clone())
            .collect();
        let (removals, copies): (Vec<_>, Vec<_>) = steps.into_iter().partition(|step| {
            let makes_way = replaced.contains(&step.path) || step.path.ancestors().any(|it| replaced.contains(&it));
            step.action == Action::Remove && !makes_way
        });
        if self.apply(side, &copies).await? {
            self.apply(side, &removals).await?;
        } else if !removals.is_empty() {
            self.warn("the files that the container has removed are kept, because others were not copied".to_owned());
        }
        Ok(())
    }

    /// Runs steps that bring the versions of `side` to the other side. Returns `false` if one of them was refused.
    async fn apply(&mut self, side: Side, steps: &[Step]) -> Result<bool> {
        let mut is_complete = true;
        for batch in steps.chunks(if side == Side::Client { STEPS_MAX } else { usize::MAX }) {
            let outcomes = match side {
                Side::Client => self.container.apply(batch, &self.client(), u64::MAX).await?,
                Side::Container => self.client().apply(batch, &self.container, self.room()?).await?,
            };
            let mut problems = Vec::new();
            let (source, destination) = self.state.replicas.starting_with(side);
            for (step, outcome) in batch.iter().zip(outcomes) {
                match outcome {
                    Ok(copied) => record(&step.path, copied, source, destination),
                    Err(problem) => problems.push((&step.path, problem)),
                }
            }
            is_complete &= problems.iter().all(|(_, problem)| *problem == Problem::Stale);
            problems.into_iter().try_for_each(|(path, problem)| self.note(path, problem))?;
        }
        Ok(is_complete)
    }

    fn client(&self) -> Endpoint {
        Endpoint::Client(Arc::clone(&self.tree))
    }

    /// How many bytes may come from the container.
    fn room(&self) -> Result<u64> {
        let temporary = Tree::open(&std::env::temp_dir().canonicalize()?, Origin::Container, false)?;
        Ok(temporary.free_bytes()?.min(self.tree.free_bytes()?) / SHARE_OF_DISK)
    }

    fn note(&mut self, path: &RelativePath, problem: Problem) -> Result<()> {
        match problem {
            Problem::Stale => self.stale.push(path.clone()),
            Problem::Other(why) => self.warn(format!("a change to {path} is not copied: {why}")),
            Problem::Disk(why) => return Err(Error::Fleet(format!("{}: cannot copy {path}: {why}", self.label))),
        }
        Ok(())
    }

    pub(super) fn warn(&mut self, text: String) {
        if !self.state.warned.contains(&text) {
            tracing::warn!("{}: {text}", self.label);
            self.state.warned.insert(text);
        }
    }
}

async fn scan(
    endpoint: &Endpoint,
    replica: &mut Replica,
    hidden: &[RelativePath],
    root: Option<(u32, u32, u64)>,
) -> Result<()> {
    for since in [replica.scanned, None] {
        let report = endpoint.scan(Scan { since, hidden: hidden.to_vec() }).await?;
        if root.is_some_and(|root| root != report.root) {
            return Err(Error::Inside(Cause::NotFound.because("the container has moved the mount")));
        }
        if replica.update(&report) || since.is_none() {
            break;
        }
    }
    Ok(())
}

fn record(path: &RelativePath, copied: Option<Copied>, source: &mut Replica, destination: &mut Replica) {
    if let Some(copied) = copied {
        source.set(path, Some(copied.source));
    }
    source.agree(path, copied.map(|it| it.source));
    destination.set(path, copied.map(|it| it.copy));
    destination.agree(path, copied.map(|it| it.copy));
}

#[cfg(test)]
mod tests;
