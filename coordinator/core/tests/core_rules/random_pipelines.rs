//! Random pipelines with conditions, values, computed matrices, approvals and rows, under failures, lost files, cancels,
//! retries and new leaders. Whatever happens, a run settles, the journal replays, and no snapshot stays
//! unless its row has no score.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use longshore_core::journal::{Input, NotPassed, Verdict};
use longshore_core::view::RowView;
use longshore_pipeline::RowId;
use longshore_protocol::job::Base;
use longshore_protocol::outcome::{CancelledBy, InfraCause};
use longshore_protocol::output::Offsets;
use longshore_protocol::{InfraStage, Outcome, RunId, SnapshotId};

use crate::harness::{Batch, FAILED, TestCore, claim_of, engine_failure, outputs, parsed};

/// `RANDOM_PIPELINES=20000` tries more.
const SEEDS: u64 = 400;

struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.0 >> 33).unwrap() % limit
    }
}

fn file(dice: &mut Dice) -> String {
    // The steps that have values and files of their own: no matrices.
    let mut file = "steps:\n- {name: s0, outputs: [out]}\n".to_owned();
    let mut single = vec![0];
    for step in 1..3 + dice.below(5) {
        let one = single[dice.below(single.len())];
        let other = single[dice.below(single.len())];
        let any = dice.below(step);
        let keys = [
            if dice.below(2) == 0 { format!("from: s{one}") } else { format!("needs: [s{one}]") },
            match dice.below(7) {
                0 => "when: failed".to_owned(),
                1 => "when: always".to_owned(),
                2 => format!("when: outcome('s{any}') != 'skipped'"),
                3 => format!("when: steps.s{other}.list | length > 2"),
                _ => format!("keep_going: {}", dice.below(2) == 0),
            },
            match dice.below(5) {
                0 | 1 => format!("inputs: [{{from: s{any}, target: /in}}]"),
                2 => "cache: true".to_owned(),
                _ => "retry: 1".to_owned(),
            },
            ["allow_failure: true", "approval: true", "fresh: false", "fresh: false"][dice.below(4)].to_owned(),
            if dice.below(3) == 0 {
                format!("matrix: {{v: '${{{{ steps.s{other}.list }}}}'}}")
            } else {
                single.push(step);
                "priority: 0".to_owned()
            },
        ];
        writeln!(file, "- {{name: s{step}, outputs: [out], {}}}", keys.join(", ")).unwrap();
    }
    file
}

/// Steps to append: one with rows, some that continue them, and one that waits for them.
fn rows(dice: &mut Dice) -> String {
    let when = ["keep_going: true", "when: always", "cache: true", "retry: 1", "priority: 0"];
    let count = 1 + dice.below(4);
    let repeat = 1 + dice.below(2);
    let parallel = 1 + dice.below(4);
    let mut file = format!(
        "- {{name: r0, from: s0, outputs: [out], for_each: {{range: {count}, repeat: {repeat}, parallel: {parallel}}}, {}}}\n",
        when[dice.below(5)]
    );
    let members = 1 + dice.below(3);
    for step in 1..members {
        let from = dice.below(step);
        let input = dice.below(step);
        let when = when[dice.below(5)];
        writeln!(
            file,
            "- {{name: r{step}, from: r{from}, outputs: [out], inputs: [{{from: r{input}, target: /in}}], {when}}}"
        )
        .unwrap();
    }
    file + &format!("- {{name: last, needs: [r{}], {}}}\n", dice.below(members), when[dice.below(5)])
}

/// A core with one worker, and the dice that decide what happens to them.
struct World {
    batch: Batch,
    dice: Dice,
    /// The snapshots that steps have had whenever the run was settled.
    made: Vec<SnapshotId>,
}

impl World {
    fn rows(&self) -> BTreeMap<RowId, Vec<RowView>> {
        let mut rows = BTreeMap::<_, Vec<_>>::new();
        for view in self.batch.core.rows.results.values() {
            rows.entry(view.id).or_default().push(view.clone());
        }
        rows
    }

    /// Retries the run without its failures, and checks that a row without a score keeps its answer or is restarted.
    fn score_again(&mut self, run: RunId, file: &str) {
        let before = self.rows();
        let has_parent_passed = self.batch.core.outcome(run, "s0") == Some(Outcome::Passed);
        self.batch.does(|core| core.retry(run, &[NotPassed::Infra]));
        self.settle(run, file);
        let after = self.rows();
        for (id, steps) in before.iter().filter(|_| has_parent_passed) {
            let lacks_score = steps.iter().any(|it| it.verdict == Some(Verdict::Infra));
            if lacks_score && steps[0].verdict == Some(Verdict::Passed) && !after[id][0].restarted {
                assert_eq!(after[id][0], steps[0], "{file}");
            }
        }
    }

    fn end_a_job(&mut self) {
        let job = self.batch.jobs.swap_remove_back(self.dice.below(self.batch.jobs.len())).unwrap();
        let values = outputs("out", &[("list", ["[]", "[1]", "[1, 2]", "[1, 2]", "no list"][self.dice.below(5)])]);
        self.batch.does(|core| core.accept("a", &claim_of(&job)));
        let outcome = match (self.dice.below(12), &job.base) {
            (0, Base::Parent { snapshot, .. }) => {
                self.batch.removed.extend(snapshot.clone());
                return self.batch.does(|core| core.files_not_found("a", &claim_of(&job)));
            }
            (1, _) => engine_failure(),
            (5, _) if self.batch.core.run_summary(job.run).unwrap().cancelling && !job.hands_over_failed => {
                Outcome::Cancelled { by: CancelledBy::User }
            }
            (2..=4, _) => FAILED,
            // The fleet does not retry this fault.
            (6 | 7, _) if job.spec.features.row.is_some() => {
                Outcome::infra(InfraStage::Exec, InfraCause::InvalidValues)
            }
            _ => Outcome::Passed,
        };
        self.batch.does(|core| core.hand_out(&job, outcome, values));
    }

    /// Returns whether a log was closed.
    fn copy_a_log(&mut self) -> bool {
        self.batch.core.logs_to_copy().into_iter().any(|(claim, _)| {
            let decision = self.batch.core.input(&Input::LogCopied { claim, stored: Offsets::default(), whole: true });
            self.batch.follow(&decision);
            !decision.entries.is_empty()
        })
    }

    fn settle(&mut self, run: RunId, file: &str) {
        while self.batch.core.run_outcome(run).is_none() {
            let steps = self.batch.core.run_view(run).unwrap().steps;
            let asking: Vec<_> =
                steps.iter().filter(|it| it.awaits_approval.is_some()).map(|it| it.execution).collect();
            match self.dice.below(40) {
                0 => self.batch.does(|core| core.input(&Input::Cancel { run, by: CancelledBy::User })),
                1 => self.batch.does(TestCore::restart),
                2 => {
                    let steps = vec![steps[self.dice.below(steps.len())].execution];
                    self.batch.does(|core| core.input(&Input::CancelSteps { run, steps }));
                }
                _ if !self.batch.jobs.is_empty() => self.end_a_job(),
                _ if !asking.is_empty() => {
                    self.batch.does(|core| core.input(&Input::Approve { run, steps: asking, by: String::new() }));
                }
                // A row cannot close until the driver has copied the logs for its followers (steps that reuse an
                // identical step's result).
                _ if self.copy_a_log() => {}
                // P7: a new leader may be waiting for the worker's list of snapshots.
                _ if self.batch.core.snapshots_named(&[]).is_none() => {
                    self.batch.does(|core| core.heartbeat("a", Vec::new()));
                }
                _ => {
                    assert!(
                        self.batch.core.next_wakeup().is_some(),
                        "stuck: {file}{:#?}",
                        self.batch.core.run_view(run)
                    );
                    self.batch.does(TestCore::wake);
                }
            }
        }
        let steps = self.batch.core.run_view(run).unwrap().steps;
        let of_rows = self.batch.core.rows.results.values();
        assert!(of_rows.clone().all(|row| row.verdict.is_some()), "a row is open: {file}");
        let counted: u64 = steps.iter().filter_map(|step| Some(step.rows.as_ref()?.counts.results())).sum();
        assert_eq!(counted, of_rows.len() as u64, "{file}");
        let attempts = steps
            .iter()
            .chain(of_rows.map(|row| &row.view))
            .flat_map(|step| step.rebuilds.iter().flat_map(|it| &it.attempts).chain(&step.attempts));
        self.made.extend(attempts.filter_map(|attempt| attempt.snapshot.clone()));
        let lacks_score = |view: &RowView| matches!(view.verdict, Some(Verdict::Infra | Verdict::Cancelled));
        let waiting = self.rows().into_values().filter(|steps| steps.iter().any(lacks_score)).flatten();
        let kept: Vec<_> = waiting.filter_map(|mut step| step.view.attempts.pop()?.snapshot).collect();
        for snapshot in &self.made {
            assert!(
                snapshot.is_cached() || self.batch.removed.contains(snapshot) || kept.contains(snapshot),
                "{snapshot} stays: {file}{steps:#?}"
            );
        }
    }
}

#[test]
#[ignore = "long: many random pipelines"]
fn every_run_settles_and_leaves_no_snapshot() {
    for seed in 0..std::env::var("RANDOM_PIPELINES").map_or(SEEDS, |count| count.parse().unwrap()) {
        let mut dice = Dice(seed);
        let mut file = file(&mut dice);
        let mut core = TestCore::with_current_worker();
        if seed % 4 == 3 {
            file += &rows(&mut dice);
            core = TestCore::new();
            core.join_newest("a", 50);
        }
        println!("seed {seed}\n{file}");
        let mut world = World { batch: Batch::of(core), dice, made: Vec::new() };
        // A run's id decides the jitter of its backoffs.
        let run = format!("{seed:032x}").parse().unwrap();
        world.batch.does(|core| core.submit_pipeline(run, "t", parsed(&file)));
        world.settle(run, &file);
        if seed % 4 == 3 {
            world.score_again(run, &file);
        }
        for only in [&[NotPassed::Failed][..], &[NotPassed::NotRun], &[]] {
            world.batch.does(|core| core.retry(run, only));
            world.settle(run, &file);
        }
        let steps = world.batch.core.run_view(run).unwrap().steps;
        let named = vec![steps[world.dice.below(steps.len())].execution];
        world.batch.does(|core| core.input(&Input::Retry { run, only: Vec::new(), named }));
        world.settle(run, &file);
    }
}
