//! Submits a thousand runs at once for a tenant whose limit of open runs is half that.

use std::time::Instant;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use longshore_core::view::RunView;
use longshore_protocol::RunId;
use longshore_tests::Fleet;
use reqwest::{Client, StatusCode};

use crate::client::{self, Request};
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal};
use crate::measure::Row;
use crate::testbed::Testbed;

const RUNS: usize = 1000;
const OPEN_MAX: usize = RUNS / 2;

const PIPELINE: &str = "{name: many, defaults: {image: none}, steps: [{name: a, run: x}, {name: b, from: a, run: x}, {name: c, from: b, run: x}]}";
const STEPS: usize = 3;

pub(crate) struct Submits {
    fleet: Fleet,
}

impl Row for Submits {
    const FIGURES: &'static [Figure] = &[
        Figure {
            name: "submits-whole",
            title: "runs, out of 1,000 submitted at once, that are stored completely or cleanly refused with 429",
            unit: "runs",
            baseline: "submitting the runs one after another",
            goal: Goal::AtLeast(RUNS as f64),
            limit: None,
        },
        Figure {
            name: "submits",
            title: "time until all of 1,000 simultaneous submissions have a response",
            unit: "s",
            baseline: "submitting the runs one after another",
            goal: Goal::Shown,
            limit: None,
        },
    ];

    async fn set_up(testbed: &Testbed) -> Result<Self> {
        let limit = format!("runs={OPEN_MAX}");
        Ok(Self { fleet: testbed.coordinator().coordinator_args(&["--limit", &limit]).start().await })
    }

    async fn ours(&mut self) -> Result<Vec<f64>> {
        self.submit(RUNS).await
    }

    async fn baseline(&mut self) -> Result<Vec<f64>> {
        self.submit(1).await
    }

    fn settings(&self) -> String {
        format!(
            "Each run has {STEPS} steps, and no worker is running. The number of unfinished runs is limited with \
             `--limit runs={OPEN_MAX}`, and the benchmark checks that exactly that many runs are accepted."
        )
    }

    async fn finish(mut self) -> Result<()> {
        self.fleet.kill_coordinator().await;
        Ok(())
    }
}

impl Submits {
    async fn submit(&self, at_once: usize) -> Result<Vec<f64>> {
        let requests: Vec<Request> = (0..RUNS).map(|_| client::prepare(PIPELINE)).collect::<Result<_>>()?;
        let http = client::http()?;
        let began = Instant::now();
        let send = async |request: Request| {
            let run = request.run;
            let answer = request.post(&http, &self.fleet).await?;
            Ok::<_, Failure>((run, answer.status(), answer.headers().contains_key("retry-after")))
        };
        let answers: Vec<_> = stream::iter(requests).map(send).buffer_unordered(at_once).try_collect().await?;
        let seconds = began.elapsed().as_secs_f64();
        let accepted = answers.iter().filter(|(_, status, _)| *status == StatusCode::CREATED).count();
        if accepted != OPEN_MAX {
            return Err(Failure::new(format!("{accepted} runs were accepted, not {OPEN_MAX}")));
        }
        let mut whole = 0;
        for (run, status, says_when) in answers {
            let expected = match status {
                StatusCode::CREATED => Some(STEPS),
                StatusCode::TOO_MANY_REQUESTS if says_when => None,
                _ => continue,
            };
            whole += u32::from(self.take_back(&http, run).await? == expected);
        }
        Ok(vec![whole.into(), seconds])
    }

    /// Cancels a run. Returns how many steps the cancellation settled, or `None` if the run does not exist.
    async fn take_back(&self, http: &Client, run: RunId) -> Result<Option<usize>> {
        let url = self.fleet.url(&format!("/v1/runs/{run}"));
        if http.post(format!("{url}/cancel")).send().await?.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let view: RunView = http.get(url).send().await?.error_for_status()?.json().await?;
        Ok(Some(view.steps.iter().filter(|step| step.outcome.is_some()).count()))
    }
}
