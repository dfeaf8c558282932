//! The work of a fleet during a fault: one step of each kind, and the output that each must have.

use std::fmt::Write as _;

use longshore_core::view::StepView;
use longshore_protocol::Outcome;

/// The exit code of a step that fails on purpose.
const FAILS_WITH: u8 = 7;

/// How many lines the chatty step prints at once, twice a second.
const BURST: u32 = 100;

/// How many steps the chain has.
const LINKS: u32 = 5;

/// A run that keeps a fleet busy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// Roughly how long the run lasts. Its long step prints ten lines a second for this time.
    pub(crate) secs: u32,
    /// Whether the steps pass files to their children. Steps that write files would themselves fail on a full disk.
    pub(crate) files: bool,
}

impl Load {
    /// The pipeline has five parts: a step that prints numbered lines throughout (with a child), a step that prints
    /// bursts of lines, a chain, a parent with three children, and a step that fails twice.
    pub(crate) fn pipeline(self) -> String {
        let lines = self.secs * 10;
        let bursts = self.secs * 2;
        // The chain and the children run for most of the time, the retries for the first half of it.
        let link = f64::from(self.secs) / 7.0;
        let leaf = f64::from(self.secs) / 2.0;
        let fails = f64::from(self.secs) / 6.0;
        let (make, show) = if self.files { ("echo root > /made", "cat /made") } else { ("'true'", "echo root") };
        let mut text = format!(
            r#"
name: load
defaults: {{image: "longshore-test/busybox:latest"}}
steps:
  - name: long
    run: |
      i=0
      while [ $i -lt {lines} ]; do i=$((i + 1)); echo "line $i"; sleep 0.1; done
  - name: after-long
    from: long
    run: echo after
  - name: chatty
    run: |
      i=0
      while [ $i -lt {bursts} ]; do
        seq $((i * {BURST} + 1)) $((i * {BURST} + {BURST})) | sed 's/^/line /'
        i=$((i + 1))
        sleep 0.5
      done
  - name: root
    run: {make}
  - name: leaf
    from: root
    matrix: {{n: [1, 2, 3]}}
    run: |
      {show}
      sleep {leaf:.1}
  - name: fails-twice
    retry: {{max: 2, on: [{FAILS_WITH}]}}
    run: |
      echo tried
      sleep {fails:.1}
      test "$LONGSHORE_ATTEMPT" -ge 3 || exit {FAILS_WITH}
"#
        );
        for n in 1..=LINKS {
            let from = if n == 1 { String::new() } else { format!("    from: link-{}\n", n - 1) };
            let print = if self.files { format!("echo {n} >> /trail; cat /trail") } else { format!("seq {n}") };
            let _ = write!(text, "  - name: link-{n}\n{from}    run: |\n      {print}\n      sleep {link:.1}\n");
        }
        text
    }

    /// The exact output of the attempt that passed.
    pub(crate) fn output_of(self, step: &str) -> String {
        let numbered = |last: u32| (1..=last).map(|n| format!("line {n}\n")).collect::<Vec<_>>().concat();
        match step {
            "long" => numbered(self.secs * 10),
            "chatty" => numbered(self.secs * 2 * BURST),
            "after-long" => "after\n".to_owned(),
            "root" => String::new(),
            "fails-twice" => "tried\n".to_owned(),
            leaf if leaf.starts_with("leaf") => "root\n".to_owned(),
            link => {
                let last: u32 = link.trim_start_matches("link-").parse().expect("every step is one of these");
                (1..=last).map(|n| format!("{n}\n")).collect::<Vec<_>>().concat()
            }
        }
    }
}

/// Lists a step's rebuilds, and its attempts that the fleet retried after a worker had claimed them. Retries that the
/// pipeline asks for do not count.
pub(crate) fn retries_of_the_fleet(step: &StepView) -> Vec<String> {
    let is_planned =
        |outcome: &Outcome| *outcome == Outcome::Failed { exit: FAILS_WITH } || *outcome == Outcome::Passed;
    let claimed = step.attempts.iter().filter(|attempt| attempt.worker.is_some());
    let lost = claimed.filter(|attempt| !attempt.outcome.as_ref().is_some_and(is_planned));
    let lost = lost.map(|attempt| format!("{} {attempt:?}", step.step));
    lost.chain(step.rebuilds.iter().map(|rebuild| format!("{} {rebuild:?}", step.step))).collect()
}

/// How many of the expected lines are missing.
pub(crate) fn lines_lost(expected: &str, found: &str) -> usize {
    let found: std::collections::HashSet<&str> = found.lines().collect();
    expected.lines().filter(|line| !found.contains(line)).count()
}
