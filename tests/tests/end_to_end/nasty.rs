//! Steps that refuse to end or use too many resources: each ends within its timeout and grace period, with the outcome
//! that the kernel reports, and leaves nothing behind.

use std::collections::BTreeMap;
use std::time::Duration;

use longshore_core::view::{RunOutcome, StepView};
use longshore_protocol::Outcome;
use longshore_tests::Fleet;
use longshore_tests::actor::{self, Flavour};
use longshore_tests::host::{no_process_left, processes_of};

/// The worker's time from SIGTERM to SIGKILL.
const GRACE: Duration = Duration::from_secs(10);

/// More time for a machine whose two cores compile something else.
const SLACK: Duration = Duration::from_secs(10);

/// A nasty step and its expected outcome.
struct Case {
    name: &'static str,
    settings: &'static str,
    command: &'static str,
    outcome: Outcome,
    timeout: Duration,
}

fn case(name: &'static str, settings: &'static str, command: &'static str, outcome: Outcome, timeout: u64) -> Case {
    Case { name, settings, command, outcome, timeout: Duration::from_secs(timeout) }
}

fn cases() -> Vec<Case> {
    let failed = |exit: u8| Outcome::Failed { exit };
    vec![
        // Leaves daemons behind that hold its pipes, a port and a socket name.
        case("daemons", "", "actor daemon left; sleep 1000 & actor stubborn & echo done", Outcome::Passed, 60),
        case("daemons-and-failure", "", "actor daemon left; actor stubborn & exit 9", failed(9), 60),
        // Ignores TERM: alone, with children in other sessions, stopped, or while it prints.
        case("ignores-term", "", "trap '' TERM; while true; do sleep 1; done", Outcome::TimedOut, 2),
        case("stubborn-tree", "", "exec actor stubborn", Outcome::TimedOut, 2),
        case("stopped", "", "exec actor stop-yourself", Outcome::TimedOut, 2),
        case("talks-on", "", "trap '' TERM; while true; do echo on; usleep 5000; done", Outcome::TimedOut, 2),
        case("ends-on-term", "", "trap 'exit 3' TERM; while true; do sleep 0.1; done", Outcome::TimedOut, 2),
        // These steps exceed their memory limit, so the kernel counts an oom_kill. The step may or may not exit with 0.
        case("fills-memory", "resources: {memory: 32MiB}", "exec actor fill", Outcome::OomKilled, 60),
        case("child-fills-memory", "resources: {memory: 32MiB}", "exec actor fill-in-child 1", Outcome::OomKilled, 60),
        case("survives-its-child", "resources: {memory: 32MiB}", "exec actor fill-in-child 0", Outcome::Passed, 60),
        case("says-137", "resources: {memory: 32MiB}", "exit 137", failed(137), 60),
        // Exceeds its pid limit: nothing more can be started, and the step must be ended all the same.
        case("fills-pids", "resources: {pids: 40}", "exec actor fork-until-refused 3", failed(3), 60),
        case("bomb", "resources: {pids: 40}", "exec actor bomb", Outcome::TimedOut, 3),
        // Closes its output early: the exit counts, not the end of the output.
        case("closes-stdout", "", "exec >&- 2>&-; sleep 2; exit 5", failed(5), 60),
        case("closes-stdout-and-passes", "", "exec >&- 2>&-; sleep 1", Outcome::Passed, 60),
        // Kills everybody, PID 1 included.
        case("kills-everything", "", "actor kill-everything", Outcome::Signaled { signal: 9 }, 60),
        case("kills-init", "", "exec actor kill-init 6", failed(6), 60),
        case("kills-itself", "", "kill -SEGV $$", Outcome::Signaled { signal: 11 }, 60),
        // Removes all files; prints much right before it exits.
        case("removes-everything", "", "rm -rf / 2>/dev/null || true; exit 7", failed(7), 60),
        case("last-words", "", "i=0; while [ $i -lt 20000 ]; do echo line $i; i=$((i + 1)); done", Outcome::Passed, 60),
    ]
}

#[tokio::test]
#[ignore = "long: waits for steps that resist their end"]
async fn every_nasty_step_ends_in_time_and_leaves_nothing() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let image = actor::image(fleet.engine_of("one"), Flavour::Plain);
    let cases = cases();
    let run = fleet.submit(&pipeline(&cases, &image)).await;
    let view = run.settles_within(Duration::from_mins(5), RunOutcome::Failed).await;
    // Check without waiting, because a step is over only when none of its processes is left.
    assert_eq!(processes_of(&[run.id]), Vec::<u32>::new());

    let steps: BTreeMap<&str, &StepView> = view.steps.iter().map(|step| (step.step.as_str(), step)).collect();
    let mut wrong: Vec<String> = cases.iter().flat_map(|case| case.problems(steps[case.name])).collect();
    for case in &cases {
        let child = format!("after-{}", case.name);
        if case.outcome == Outcome::Passed {
            let log = run.log(&child).await;
            let no_sleep = log.lines().filter(|line| line.starts_with("processes")).all(|line| !line.contains("sleep"));
            if !(no_sleep && log.contains("\nport free\n") && log.contains("\nabstract free\n")) {
                wrong.push(format!("{child} found something: {log}"));
            }
        } else {
            assert!(steps[child.as_str()].attempts.is_empty(), "{child} ran");
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let lines: Vec<_> = (0..20_000).map(|n| format!("line {n}\n")).collect();
    assert!(run.log("last-words").await == lines.concat(), "everything printed before the exit is in the log");
    assert_eq!(run.log("kills-init").await, "sent\n", "the kernel accepts the signal, and PID 1 survives it");
    fleet.check_and_stop().await;
}

impl Case {
    /// What is wrong with the step's outcome, attempts and time.
    fn problems(&self, step: &StepView) -> Vec<String> {
        let mut problems = Vec::new();
        if step.outcome.as_ref() != Some(&self.outcome) || step.attempts.len() != 1 {
            let found = &step.outcome;
            let wanted = &self.outcome;
            problems.push(format!("{}: {found:?} instead of {wanted}, {:#?}", self.name, step.attempts));
        }
        let attempt = step.attempts.last().expect("it was started");
        let ran_ms = attempt.ended_at_ms.zip(attempt.started_at_ms).map(|(end, start)| end.saturating_sub(start));
        let ran = Duration::from_millis(ran_ms.unwrap_or_default());
        if ran > self.timeout + GRACE + SLACK {
            problems.push(format!("{}: ended only after {ran:?}", self.name));
        }
        problems
    }
}

/// Each case with a child. The child looks for what the step left in their container.
fn pipeline(cases: &[Case], image: &str) -> String {
    let steps = cases.iter().map(|case| {
        let Case { name, settings, command, timeout, .. } = case;
        let timeout = timeout.as_secs();
        format!(
            r#"
  - name: {name}
    image: "{image}"
    timeout: {timeout}s
    {settings}
    run: |
      {command}
  - name: after-{name}
    from: {name}
    run: actor look
"#
        )
    });
    format!("name: nasty\ndefaults: {{keep_going: true}}\nsteps:{}", steps.collect::<String>())
}

/// How much is printed, unless `LONGSHORE_POUR_MIB` says otherwise.
const POUR_MIB: u64 = 1024;

#[tokio::test]
#[ignore = "long: a gigabyte of output"]
async fn a_gigabyte_without_a_newline_is_stored_in_marked_pieces() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let image = actor::image(fleet.engine_of("one"), Flavour::Plain);
    let mib: u64 = std::env::var("LONGSHORE_POUR_MIB").map_or(POUR_MIB, |text| text.parse().expect("a number"));
    let bytes = mib << 20;
    let steps = format!("[{{name: pours, image: '{image}', command: [actor, pour, '{bytes}']}}]");
    let run = fleet.submit(&format!("{{name: pours, steps: {steps}}}")).await;
    run.settles_within(Duration::from_mins(15), RunOutcome::Passed).await;
    let step = run.step("pours").await;
    assert_eq!(step.attempts[0].output.map(|output| output.total()), Some(bytes), "{step:#?}");
    // When the log is read line by line, the API splits the long line into pieces of at most 64 KiB, each marked as
    // split.
    let lines = run.log_lines("pours", 100).await;
    assert_eq!(lines.len(), 100);
    assert!(lines.iter().all(|line| line.ending == longshore_protocol::output::Ending::Split), "{:?}", lines[0].ending);
    assert!(lines.iter().all(|line| line.data.0.iter().all(|byte| *byte == b'x')));
    // The checker compares the bytes in the store.
    fleet.check_and_stop().await;
}

#[tokio::test]
#[ignore = "long: waits for steps that resist their end"]
async fn cancelling_a_stubborn_step_ends_all_its_processes() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let image = actor::image(fleet.engine_of("one"), Flavour::Plain);
    let run = fleet
        .submit(&format!(
            r#"
name: cancelled
steps:
  - name: stays
    image: "{image}"
    run: |
      trap '' TERM
      actor daemon stays
      exec actor stubborn
"#
        ))
        .await;
    run.prints("stays", "stubborn").await;
    run.cancel().await;
    run.settles(RunOutcome::Cancelled).await;
    no_process_left(&[run.id]).await;
    fleet.check_and_stop().await;
}
