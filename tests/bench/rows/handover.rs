//! Measures the time from the exit of a step to the first instruction of its child: report, journal, plan, dispatch,
//! claim, clean, start.

use std::fmt::Write as _;

use longshore_core::view::RunView;
use longshore_tests::Fleet;

use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal, median};
use crate::measure::Row;
use crate::naive::Naive;
use crate::profile::step_times;
use crate::testbed::{self, IMAGE, Testbed, WORKLOAD};

/// 40 handovers in each run, so that one slow fsync does not change the median.
const STEPS: usize = 41;

/// The baseline runs fewer steps, because each takes half a second.
const NAIVE_STEPS: usize = 6;

pub(crate) struct Handover {
    fleet: Fleet,
    naive: Naive,
    last: Option<RunView>,
}

impl Row for Handover {
    const FIGURES: &'static [Figure] = &[Figure {
        name: "handover",
        title: "from a step's exit to its child's first instruction on the same host, median",
        unit: "ms",
        baseline: "a simple loop that calls the Docker Engine's API directly",
        goal: Goal::AtMost(10.0),
        limit: Some(
            "Several disk writes happen between the end of a step and the start of its child. RabbitMQ saves and \
             confirms three messages (`finished`, the child's job and `accepted`). The coordinator commits a journal \
             transaction with `synchronous=FULL`, and the worker records that it has accepted the job (P3, P4). Each \
             write must reach the disk before the next write begins",
        ),
    }];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        Ok(Self { fleet: testbed.start_fleet(2).await, naive: Naive::connect(testbed)?, last: None })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        let mut text = format!("name: handover\ndefaults: {{image: \"{IMAGE}\"}}\nsteps:\n");
        for n in 1..=STEPS {
            let _ = writeln!(text, "  - name: s{n}\n    command: [{WORKLOAD}, stamp]");
            if n > 1 {
                let _ = writeln!(text, "    from: s{}", n - 1);
            }
        }
        let ran = client::run(&self.fleet, &text).await?;
        let mut stamps = Vec::new();
        for step in &ran.view.steps {
            stamps.push(client::log(&self.fleet, ran.view.summary.run, step.step.as_str()).await?);
        }
        self.last = Some(ran.view);
        Ok(vec![median(gaps_ms(&stamps)?)])
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        let stamps = self.naive.chain(IMAGE, &vec![vec![WORKLOAD, "stamp"]; NAIVE_STEPS]).await?;
        Ok(vec![median(gaps_ms(&stamps)?)])
    }

    fn settings(&self) -> String {
        format!(
            "The loop runs a chain of {NAIVE_STEPS} steps without a network. For each step, it creates and starts a \
             container, waits for it to exit, reads its logs, commits it and removes it."
        )
    }

    fn breakdown(&self) -> String {
        self.last.as_ref().map_or_default(step_times)
    }

    async fn finish(self) -> Result<()> {
        testbed::stop(self.fleet).await;
        Ok(())
    }
}

/// The output of `workload stamp`: the start and the end of a step, in ns since 1970.
pub(crate) fn stamp(text: &str) -> Result<(u64, u64)> {
    let mut numbers = text.split_whitespace().map(str::parse);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(first)), Some(Ok(last))) => Ok((first, last)),
        _ => Err(Failure::new(format!("{text:?} is not a stamp"))),
    }
}

/// The times from the end of each step to the start of the next.
pub(super) fn gaps_ms(stamps: &[String]) -> Result<Vec<f64>> {
    let stamps: Vec<(u64, u64)> = stamps.iter().map(|text| stamp(text)).collect::<Result<_>>()?;
    Ok(stamps.windows(2).map(|pair| pair[1].0.saturating_sub(pair[0].1) as f64 / 1e6).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_from_the_end_of_a_step_to_the_start_of_the_next() {
        let stamps = ["1000000 2000000", "5000000 6000000", "6500000 7000000"].map(str::to_owned);
        assert_eq!(gaps_ms(&stamps).unwrap(), [3.0, 0.5]);
        assert!(stamp("no numbers").is_err() && stamp("1").is_err());
    }
}
