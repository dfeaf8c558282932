use longshore_core::view::{RebuildView, RowCounts, RowsView, RunOutcome, RunSummary, StepPhase, Verdict};
use longshore_protocol::output::{Ending, LineData, Offsets, Segment, Stream};
use longshore_protocol::{ExecutionId, InfraStage, Outcome, RunId};

use super::*;

const RUN: &str = "018f2a3b-4c5d-7000-8000-000000000001";

fn run() -> RunId {
    RUN.parse().unwrap()
}

fn step(name: &str) -> StepView {
    StepView {
        step: name.into(),
        execution: ExecutionId::of_step(run(), &name.into()),
        phase: StepPhase::Waiting,
        outcome: None,
        cancelling: false,
        awaits_approval: None,
        failure_allowed: false,
        cached: false,
        attempts: Vec::new(),
        rebuilds: Vec::new(),
        rows: None,
        outputs: None,
    }
}

fn attempt(n: u32, outcome: Option<Outcome>, stdout: u64) -> AttemptView {
    AttemptView {
        attempt: Attempt(n),
        worker: Some("east-1".parse().unwrap()),
        container: None,
        dispatched_at_ms: 1_000,
        accepted_at_ms: Some(1_000),
        started_at_ms: Some(1_100),
        ended_at_ms: outcome.as_ref().map(|_| 1_400),
        output: outcome.as_ref().map(|_| Offsets { stdout, stderr: 0 }),
        outcome,
        snapshot: None,
        parked: false,
        phases: None,
        usage: None,
        observed: None,
        log_closed: false,
        origin: None,
        container_use: None,
        tests: None,
    }
}

fn settled(name: &str, outcome: Outcome, stdout: u64) -> StepView {
    let attempts = vec![attempt(1, Some(outcome.clone()), stdout)];
    StepView { phase: StepPhase::Settled, outcome: Some(outcome), attempts, ..step(name) }
}

fn run_view(steps: Vec<StepView>) -> RunView {
    let summary = RunSummary {
        run: run(),
        name: "hello".to_owned(),
        tenant: "default".to_owned(),
        labels: [].into(),
        submitted_at_ms: 900,
        settled_at_ms: None,
        retried_at_ms: None,
        retries: 0,
        outcome: None,
        cancelling: false,
        steps: u32::try_from(steps.len()).unwrap(),
        steps_settled: 0,
        detached: false,
        interrupted: false,
    };
    RunView { summary, steps }
}

fn view(steps: Vec<StepView>) -> Update {
    Update::Run(Box::new(RunEvent::View { view: run_view(steps) }))
}

fn changed(step: StepView) -> Update {
    Update::Run(Box::new(RunEvent::Step { step }))
}

fn line(step: &str, text: &str) -> Update {
    let bytes = format!("{text}\n").into_bytes();
    let run = Segment { stream: Stream::Stdout, offset: 0, at_ms: 1, ending: Ending::Newline, bytes };
    Update::Log(LogItem::Lines(LogLines { step: step.into(), attempt: Attempt::FIRST, first: 1, runs: vec![run] }))
}

/// What the updates print into a pipe.
fn printed(progress: &mut Progress, updates: Vec<Update>) -> String {
    let mut out = Vec::new();
    for update in updates {
        progress.take(update, &mut out);
    }
    progress.push_settled(&mut out);
    progress.output.printer.before_flush(&mut out);
    String::from_utf8(out).unwrap()
}

#[test]
fn a_step_settles_after_its_last_line() {
    let mut progress = Progress::new(Style::PLAIN, None);
    let start = printed(&mut progress, vec![view(vec![step("greet"), step("read")])]);
    assert_eq!(start, format!("hello  {RUN}  2 steps\n"));
    let done = changed(settled("greet", Outcome::Passed, 12));
    // The event may overtake the output. 12 bytes are two lines of 5 and their newlines.
    assert_eq!(printed(&mut progress, vec![line("greet", "hello"), done]), "greet | hello\n");
    assert_eq!(printed(&mut progress, vec![line("greet", "again")]), "greet | again\n✓ greet  0.4 s\n");
}

#[test]
fn a_step_prints_after_the_step_that_it_waited_for_has_settled() {
    let begun = |name| changed(StepView { attempts: vec![attempt(1, None, 0)], ..step(name) });
    let done = || changed(settled("greet", Outcome::Passed, 6));
    let mut progress = Progress::new(Style::PLAIN, None);
    printed(&mut progress, vec![view(vec![step("greet"), step("read")]), begun("greet")]);
    assert_eq!(printed(&mut progress, vec![line("greet", "hello"), line("read", "words")]), "greet | hello\n");
    assert_eq!(printed(&mut progress, vec![done(), begun("read")]), "✓ greet  0.4 s\nread | words\n");

    let mut progress = Progress::new(Style::PLAIN, None);
    printed(&mut progress, vec![view(vec![step("greet"), step("read")]), begun("greet")]);
    let all = vec![done(), begun("read"), line("greet", "hello"), line("read", "words")];
    assert_eq!(printed(&mut progress, all), "greet | hello\n✓ greet  0.4 s\nread | words\n");
}

#[test]
fn a_computed_matrix_settles_after_the_instances_that_joined_the_run() {
    let mut progress = Progress::new(Style::PLAIN, None);
    printed(&mut progress, vec![view(vec![step("each")])]);
    let all = StepView { phase: StepPhase::Settled, outcome: Some(Outcome::Passed), ..step("each") };
    assert_eq!(printed(&mut progress, vec![changed(settled("each[n=1]", Outcome::Passed, 3)), changed(all)]), "");
    assert_eq!(printed(&mut progress, vec![line("each[n=1]", "hi")]), "each[n=1] | hi\n✓ each[n=1]  0.4 s\n✓ each\n");
}

#[test]
fn the_reason_of_an_error_is_shown_and_cannot_control_the_terminal() {
    let error = Outcome::Error { reason: "no \x1b[2Jlist".to_owned() };
    let text = printed(&mut Progress::new(Style::PLAIN, None), vec![view(vec![settled("a", error, 0)])]);
    assert!(text.ends_with("✗ a  error: no list  0.4 s\n"), "{text}");
}

/// The beginning of a line of `greet`.
fn partial(text: &str) -> Update {
    let step = "greet".into();
    let attempt = Attempt::FIRST;
    let data = LineData(text.into());
    Update::Log(LogItem::Partial(PartialLine { step, attempt, stream: Stream::Stdout, at_ms: 1, data }))
}

#[test]
fn early_lines_wait_until_their_attempt_is_known() {
    let mut progress = Progress::new(Style::PLAIN, None);
    assert_eq!(printed(&mut progress, vec![line("greet", "first"), partial("wait"), partial("waiting")]), "");
    let begun = StepView { attempts: vec![attempt(1, None, 0)], ..step("greet") };
    let out = printed(&mut progress, vec![view(vec![begun])]);
    assert!(out.ends_with("\ngreet | first\ngreet | waiting"), "{out}");
    assert_eq!(printed(&mut progress, vec![line("greet", "waiting.")]), ".\n");
}

#[test]
fn a_partial_line_continues_in_place_unless_another_step_prints() {
    let mut progress = Progress::new(Style::PLAIN, None);
    let begun = |name| StepView { attempts: vec![attempt(1, None, 0)], ..step(name) };
    printed(&mut progress, vec![view(vec![begun("greet"), begun("read")])]);
    assert_eq!(printed(&mut progress, vec![partial("wait")]), "greet | wait");
    assert_eq!(printed(&mut progress, vec![partial("waiting")]), "ing");
    assert_eq!(printed(&mut progress, vec![line("greet", "waiting.")]), ".\n");
    assert_eq!(printed(&mut progress, vec![partial("again")]), "greet | again");
    let done = changed(settled("read", Outcome::Passed, 0));
    assert_eq!(printed(&mut progress, vec![done]), "\n✓ read  0.4 s\n");
    assert_eq!(printed(&mut progress, vec![line("greet", "again!")]), "greet | !\n");
}

#[test]
fn a_step_without_output_settles_at_once_and_one_with_a_gap_when_the_log_ends() {
    let mut progress = Progress::new(Style::PLAIN, None);
    let quiet = changed(settled("greet", Outcome::Failed { exit: 3 }, 0));
    let out = printed(&mut progress, vec![view(vec![step("greet"), step("read")]), quiet]);
    assert!(out.ends_with("✗ greet  exit code 3  0.4 s\n"), "{out}");
    let lossy = changed(settled("read", Outcome::Passed, 100));
    assert_eq!(printed(&mut progress, vec![lossy]), "");
    assert_eq!(printed(&mut progress, vec![Update::Log(LogItem::End)]), "✓ read  0.4 s\n");
}

#[test]
fn a_retry_says_how_the_previous_attempt_ended() {
    let mut progress = Progress::new(Style::PLAIN, None);
    let lost = Outcome::infra(InfraStage::Lease, "the worker was lost");
    let attempts = vec![attempt(1, Some(lost), 0), attempt(2, None, 0)];
    let again = StepView { phase: StepPhase::Running, attempts, ..step("greet") };
    let out = printed(&mut progress, vec![view(vec![step("greet")]), changed(again)]);
    assert!(out.ends_with("↻ greet  attempt 2: infra (lease): the worker was lost\n"), "{out}");
}

#[test]
fn p20_a_rebuild_is_printed_once_and_the_step_keeps_its_outcome() {
    let mut progress = Progress::new(Style::PLAIN, None);
    let built = settled("build", Outcome::Passed, 0);
    printed(&mut progress, vec![view(vec![built.clone(), step("test")])]);
    let rebuild = RebuildView {
        name: "build~1".into(),
        execution: ExecutionId::of_rebuild(built.execution, 1),
        because: Some("test did not find it".to_owned()),
        phase: StepPhase::Running,
        outcome: None,
        attempts: vec![attempt(1, None, 0)],
    };
    let rebuilding = || changed(StepView { rebuilds: vec![rebuild.clone()], ..built.clone() });
    let out = printed(&mut progress, vec![rebuilding(), line("build~1", "compiling"), rebuilding()]);
    let reason = "rebuilt as build~1, its files were lost: test did not find it";
    assert_eq!(out, format!("↻ build  {reason}\nbuild~1 | compiling\n"));
}

#[test]
fn a_run_ends_with_a_table_and_its_outcome() {
    let mut cached = settled("prepare", Outcome::Passed, 0);
    cached.cached = true;
    let skipped = Outcome::Skipped { because: "test".to_owned() };
    let last = StepView { phase: StepPhase::Settled, outcome: Some(skipped), ..step("package") };
    let steps = vec![cached, settled("test", Outcome::Failed { exit: 1 }, 0), last];
    let mut view = run_view(steps);
    view.summary.outcome = Some(RunOutcome::Failed);
    view.summary.settled_at_ms = Some(13_200);
    let expected = "\
step     outcome                    attempts  worker  duration
prepare  ✓ cached                          1  east-1     0.4 s
test     ✗ exit code 1                     1  east-1     0.4 s
package  - skipped because of test         0
";
    assert_eq!(steps_table(&view, &Hosts::default(), Style::PLAIN), expected);
    assert_eq!(last_line(&view, Style::PLAIN), format!("{RUN} failed in 12.3 s\n"));
}

#[test]
fn a_failed_step_repeats_the_end_of_its_log() {
    let mut progress = Progress::new(Style::PLAIN, None);
    printed(&mut progress, vec![view(vec![step("test")])]);
    let lines = (0..20).map(|n| line("test", &format!("line {n}"))).collect();
    printed(&mut progress, lines);
    printed(&mut progress, vec![changed(settled("test", Outcome::Failed { exit: 2 }, 150))]);
    let text = progress.failures(progress.run().unwrap(), &Causes::new());
    let expected_tail = (10..20).map(|n| format!("    line {n}")).collect::<Vec<_>>().join("\n");
    let short = &RUN[RUN.len() - 8..];
    assert_eq!(text, format!("\n✗ test: exit code 2\n{expected_tail}\n  full log: longshore logs {short} 'test'\n"));
}

#[test]
fn a_pipe_gets_counts_rate_and_time_left_now_and_then() {
    let solve = |passed: u64| {
        let counts = RowCounts { verdicts: [(Verdict::Passed, passed), (Verdict::Infra, 2)].into(), ..<_>::default() };
        let rows = RowsView {
            head: "solve".into(),
            repeat: 1,
            min_passed_percent: 100.0,
            total: Some(10_000),
            data: None,
            counts,
            open: 4,
            began_at_ms: Some(1_000),
            done: passed + 2,
            left: 10_000 - passed - 2,
        };
        StepView { phase: StepPhase::Running, rows: Some(Box::new(rows)), ..step("solve") }
    };
    let mut progress = Progress::new(Style::PLAIN, None);
    printed(&mut progress, vec![view(vec![step("solve")])]);
    let mut at = |now, passed| {
        let mut out = printed(&mut progress, vec![changed(solve(passed))]).into_bytes();
        progress.push_rows(now, &mut out);
        String::from_utf8(out).unwrap()
    };
    assert_eq!(at(1_500, 8), "… solve  10/10,000 rows · 8 passed · 2 infra\n");
    assert_eq!(at(5_000, 198), "");
    assert_eq!(at(21_000, 998), "… solve  1,000/10,000 rows · 998 passed · 2 infra · 50/s · 3 min 00 s left\n");

    let by = longshore_protocol::outcome::CancelledBy::User;
    let cancelled = StepView { outcome: Some(Outcome::Cancelled { by }), ..solve(998) };
    let last = printed(&mut progress, vec![changed(cancelled)]);
    assert_eq!(last, "- solve  10,000 rows: 998 passed, 2 infra, 9,000 cancelled\n");
}
