//! Measures the web UI's page for a run whose steps reported 100,000 tests. The baseline is the same run without
//! `reports`.

use std::time::Instant;

use longshore_protocol::RunId;
use longshore_tests::Fleet;
use longshore_wire::reports::RunTests;
use serde_json::json;

use super::page::browse;
use crate::client;
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal, median};
use crate::measure::Row;
use crate::testbed::{self, IMAGE, Testbed};

/// Each of ten steps has 10,000 tests. One in a hundred fails, with a trace of 30 lines, which the log has too.
const RUNNER: &str = r#"
trace=$(seq 30 | sed 's/.*/    at org.example.app.Parser.parse(Parser.java:&)/')
{
    echo '<testsuite name="app">'
    for n in $(seq 10000); do
        end=''
        case $n in *00) end="<failure message='expected $n'>$trace</failure>"; echo "$trace" >&2 ;; esac
        echo "<testcase classname='org.example.app.ParserTest' name='parses[$n]' time='0.$n'>$end</testcase>"
    done
    echo '</testsuite>'
} >/junit.xml
false
"#;

/// A CSS selector for the last part of the page.
const LAST_PART: &str = "#details section:last-of-type h2";
const ANSWERS: usize = 21;

pub(crate) struct Reports {
    testbed: Testbed,
    fleet: Fleet,
    with: RunId,
    without: RunId,
}

impl Row for Reports {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "reports-page",
            title: "loading the web UI's page for a run with 100,000 tests, of which 1,000 failed",
            unit: "ms",
            baseline: "the same run without `reports`",
            goal: Goal::RatioAtMost(1.5),
            limit: None,
        },
        Figure {
            name: "reports-answer",
            title: "the coordinator's response time for the page of a run with 100,000 tests",
            unit: "ms",
            baseline: "the same run without `reports`",
            goal: Goal::Shown,
            limit: None,
        },
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let fleet = testbed.start_fleet(1).await;
        let shards: Vec<_> = (0..10).collect();
        let mut step =
            json!({ "name": "test", "image": IMAGE, "run": RUNNER, "keep_going": true, "matrix": { "n": shards } });
        let without = settled(&fleet, &step).await?;
        step["reports"] = json!({ "junit": "/junit.xml" });
        let with = settled(&fleet, &step).await?;
        let tests: RunTests =
            client::http()?.get(fleet.url(&format!("/v1/runs/{with}/tests"))).send().await?.json().await?;
        if (tests.counts.failed, tests.counts.passed) != (1_000, 99_000) {
            return Err(Failure::new(format!("the run has these tests: {}", tests.counts)));
        }
        Ok(Self { testbed: testbed.clone(), fleet, with, without })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.open(self.with).await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        self.open(self.without).await
    }

    fn settings(&self) -> String {
        format!(
            "Both runs have ten failed steps and the same logs. Headless Chromium loads the page with an empty cache. \
             The response time is the median of {ANSWERS} responses."
        )
    }

    async fn finish(self) -> Result<()> {
        testbed::stop(self.fleet).await;
        Ok(())
    }
}

impl Reports {
    async fn open(&self, run: RunId) -> Result<Vec<f64>> {
        let url = self.fleet.url(&format!("/runs/{run}"));
        let http = client::http()?;
        let mut answers = Vec::new();
        let page = browse(&self.testbed, ["until", &url, LAST_PART]).await?;
        for _ in 0..ANSWERS {
            let began = Instant::now();
            http.get(&url).send().await?.error_for_status()?.bytes().await?;
            answers.push(began.elapsed().as_secs_f64() * 1e3);
        }
        Ok(vec![page, median(answers)])
    }
}

async fn settled(fleet: &Fleet, step: &serde_json::Value) -> Result<RunId> {
    let run = client::submit(fleet, &json!({ "name": "tests", "steps": [step] }).to_string()).await?;
    let mut events = client::Events::open(&client::http()?, fleet, run).await?;
    while events.next().await?.is_some() {}
    Ok(run)
}
