//! Hosts that resolve images, run jobs as they are told, and move snapshots.

use longshore_core::Decision;
use longshore_pipeline::PlannedStep;
use longshore_protocol::control::Control;
use longshore_protocol::event::{AttemptId, AttemptResult, Event, Finished};
use longshore_protocol::job::{Handover, Job};
use longshore_protocol::transfer::{Location, Transfer, TransferEnd, TransferFault};
use longshore_protocol::{BlobHash, Fence, ImageHash, Outcome, RunId, SnapshotId};

use super::{ReadDecision, TestCore, worker_id};

/// The content of the image that all steps name.
pub(crate) fn image() -> ImageHash {
    ImageHash::of(b"base")
}

pub(crate) fn location() -> Location {
    Location::Blobs { manifest: BlobHash::of(b"manifest"), parts: vec![BlobHash::of(b"layer")], exchanged: false }
}

/// The decision's commands about images and snapshots, formatted like `a: push`.
pub(crate) fn orders(decision: &Decision) -> Vec<String> {
    let word = |control: &Control| match control {
        Control::Push(push) => Some(if push.whole { "push whole" } else { "push" }),
        Control::Fetch(_) => Some("fetch"),
        Control::Resolve { pull, .. } => Some(if *pull { "pull" } else { "look" }),
        Control::RemoveSnapshot { .. } => Some("remove"),
        _ => None,
    };
    decision.commands().iter().filter_map(|(worker, control)| Some(format!("{worker}: {}", word(control)?))).collect()
}

impl TestCore {
    /// A core with the hosts `a` and `b`, each with the given number of slots.
    pub(crate) fn with_two_hosts(slots: u32) -> Self {
        let mut core = Self::new();
        core.join_host("a", slots, "default");
        core.join_host("b", slots, "default");
        core
    }

    pub(crate) fn resolve(&mut self, worker: &'static str, run: RunId, image: Option<ImageHash>) -> Decision {
        self.resolve_name(worker, run, "base", image)
    }

    pub(crate) fn resolve_name(
        &mut self,
        worker: &'static str,
        run: RunId,
        name: &str,
        image: Option<ImageHash>,
    ) -> Decision {
        let reference = name.to_owned();
        self.event(
            worker,
            Event::Resolved {
                run,
                reference,
                image,
                digest: None,
                id: None,
                layers: Vec::new(),
                pulled: false,
                rate_limited: false,
            },
        )
    }

    /// Submits a run a moment later, and lets worker `a` resolve its image. Returns the run and the core's decision.
    pub(crate) fn submit_resolved(&mut self, steps: Vec<PlannedStep>) -> (RunId, Decision) {
        self.now += 1;
        let (run, _) = self.submit(steps);
        (run, self.resolve("a", run, Some(image())))
    }

    /// Runs a job, and commits a layer of the given size if it passed and the job asks for files.
    pub(crate) fn run_job(&mut self, worker: &'static str, job: &Job, outcome: Outcome, bytes: u64) -> Decision {
        let claim = AttemptId { run: job.run, execution: job.execution, attempt: job.attempt };
        let snapshot = match &job.handover {
            Handover::Nothing => None,
            Handover::Cached { id } => Some(id.on_image(image())),
            _ => Some(SnapshotId::ephemeral(&Fence {
                execution: job.execution,
                attempt: job.attempt,
                owner: worker_id(worker),
            })),
        };
        let snapshot = snapshot.filter(|_| outcome.is_passed());
        let result = AttemptResult {
            snapshot,
            snapshot_bytes: Some(bytes),
            image: Some(image()),
            ..AttemptResult::bare(outcome)
        };
        self.accept(worker, &claim);
        self.event(worker, Event::Finished(Finished { claim, result }))
    }

    /// Passes the first job of a decision.
    pub(crate) fn pass_first(&mut self, worker: &'static str, of: &Decision) -> Decision {
        self.run_job(worker, &of.first_job(), Outcome::Passed, 0)
    }

    pub(crate) fn snapshot_of(&self, run: RunId, step: &str) -> SnapshotId {
        self.view(run, step).attempts.pop().unwrap().snapshot.unwrap()
    }

    pub(crate) fn pushed(&mut self, worker: &'static str, snapshot: &SnapshotId) -> Decision {
        self.transfer(worker, snapshot, TransferEnd::Pushed { to: location() })
    }

    pub(crate) fn fetched(&mut self, worker: &'static str, snapshot: &SnapshotId) -> Decision {
        self.transfer(worker, snapshot, TransferEnd::Fetched)
    }

    pub(crate) fn transfer_failed(
        &mut self,
        worker: &'static str,
        snapshot: &SnapshotId,
        fault: TransferFault,
    ) -> Decision {
        self.transfer(worker, snapshot, TransferEnd::Failed { fault, reason: "it broke".to_owned() })
    }

    pub(crate) fn transfer(&mut self, worker: &'static str, snapshot: &SnapshotId, end: TransferEnd) -> Decision {
        let transfer = Transfer { snapshot: snapshot.clone(), end, bytes: 0, took_ms: 1, retried: Vec::new() };
        self.event(worker, Event::Transfer(transfer))
    }
}
