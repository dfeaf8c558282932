//! Helpers that submit pipelines as YAML, and that run attempts which produce output files and values.

use longshore_core::Decision;
use longshore_pipeline::{Pipeline, parse};
use longshore_protocol::event::{AttemptId, AttemptResult, Event, Finished};
use longshore_protocol::features::{OutputFiles, Outputs};
use longshore_protocol::job::{Handover, Job};
use longshore_protocol::{BlobHash, Fence, Outcome, RunId, SnapshotId};

use super::{ReadDecision, TestCore, image, worker_id};

/// One file with this content, and these values.
pub(crate) fn outputs(content: &str, values: &[(&str, &str)]) -> Outputs {
    Outputs {
        tests: None,
        survey: None,
        summary: None,
        files: Some(OutputFiles { blob: BlobHash::of(content.as_bytes()), bytes: 1024, files: 1 }),
        values: values.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
    }
}

pub(crate) fn claim_of(job: &Job) -> AttemptId {
    AttemptId { run: job.run, execution: job.execution, attempt: job.attempt }
}

/// The steps that a decision dispatches.
pub(crate) fn names(decision: &Decision) -> Vec<String> {
    decision.jobs().iter().map(|(_, job)| job.step.to_string()).collect()
}

/// The pipeline of a file with these keys. Its steps have an image and a command unless they say otherwise.
pub(crate) fn parsed(keys: &str) -> Pipeline {
    let with_command = |line: &str| match line.trim_start().strip_prefix("- {") {
        Some(rest) if !line.contains("run:") => format!("  - {{run: make, {rest}\n"),
        Some(rest) => format!("  - {{{rest}\n"),
        None => format!("{}\n", line.trim_start()),
    };
    let file = format!("name: p\ndefaults: {{image: base}}\n{}", keys.lines().map(with_command).collect::<String>());
    parse("p.yaml", &file).unwrap_or_else(|errors| panic!("{errors}"))
}

impl TestCore {
    /// A core with the worker `a`, which has room for every step.
    pub(crate) fn with_current_worker() -> Self {
        let mut core = Self::new();
        core.join_current("a", "e", 50);
        core
    }

    /// Submits the pipeline that is [`parsed`] from these keys.
    pub(crate) fn submit_file(&mut self, keys: &str) -> (RunId, Decision) {
        let run = RunId::new();
        self.now += 1;
        (run, self.submit_pipeline(run, "t", parsed(keys)))
    }

    /// Runs a job on `a`, which commits the files that the job asks for.
    pub(crate) fn hand_out(&mut self, job: &Job, outcome: Outcome, outputs: Outputs) -> Decision {
        let own =
            SnapshotId::ephemeral(&Fence { execution: job.execution, attempt: job.attempt, owner: worker_id("a") });
        let snapshot = match &job.handover {
            _ if !outcome.is_passed() => (job.hands_over_failed && !outcome.is_infra()).then_some(own),
            Handover::Nothing => None,
            Handover::Cached { id } => Some(id.on_image(image())),
            _ => Some(own),
        };
        let outputs = Some(Box::new(outputs));
        let result = AttemptResult { snapshot, outputs, image: Some(image()), ..AttemptResult::bare(outcome) };
        self.accept("a", &claim_of(job));
        self.event("a", Event::Finished(Finished { claim: claim_of(job), result }))
    }

    /// Like `hand_out`, but the job produces no output files or values.
    pub(crate) fn end(&mut self, job: &Job, outcome: Outcome) -> Decision {
        self.hand_out(job, outcome, Outputs::default())
    }

    /// What `longshore why` says of a step, a sentence on each line.
    pub(crate) fn explained(&self, run: RunId, step: &str) -> String {
        let entries: Vec<_> = self.journal.iter().map(|(entry, at)| (*at, entry.clone())).collect();
        let present = self.present(run, self.view(run, step).execution, self.now);
        let why = longshore_core::why::why(run, &step.into(), &entries, present.as_ref()).unwrap();
        why.timeline.into_iter().map(|entry| entry.text).chain(why.now).collect::<Vec<_>>().join("\n")
    }
}
