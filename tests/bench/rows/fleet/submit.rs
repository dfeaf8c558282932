//! Submits steps as fast as a fleet gets through them.
//!
//! A longer backlog would measure something else. Once the answers of its workers wait for two seconds, version 0.4.0
//! asks hundreds of workers for each run's image, which makes it several times slower.

use std::cell::{Cell, RefCell};
use std::time::Instant;

use futures_util::future::try_join_all;
use longshore_protocol::RunId;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::client;
use crate::cluster::{Cluster, PATIENCE};
use crate::failure::{Failure, Result};
use crate::simulated::{IMAGE, Script};

pub(super) const STEPS_PER_RUN: usize = 100;

/// So many steps may always be on their way, so that one run is submitted while another runs.
const AHEAD_MIN: f64 = 3.0 * STEPS_PER_RUN as f64;

/// One client alone would measure how long a submission waits for the leader's batch.
const CLIENTS: usize = 16;

/// Submits runs, and waits until all their steps are running.
pub(super) async fn start_steps(cluster: &mut Cluster, steps: usize, script: Script) -> Result<Vec<RunId>> {
    let began = cluster.usage().await?;
    let runs = keep_busy(cluster, script, cluster.workers.started(), |submitted| submitted < steps).await?;
    let steps = runs.len() * STEPS_PER_RUN;
    cluster.until_metric("longshore_steps_open{phase=\"running\"}", steps as f64).await?;
    cluster.account(&format!("starting {steps} steps"), &began).await?;
    Ok(runs)
}

/// Submits runs while `wants_more` holds for the number of submitted steps. It stays ahead of the steps that `done`
/// counts by as many as are done in a second.
pub(super) async fn keep_busy(
    cluster: &Cluster,
    script: Script,
    done: watch::Receiver<usize>,
    wants_more: impl Fn(usize) -> bool,
) -> Result<Vec<RunId>> {
    let (http, began) = (client::http()?, Instant::now());
    let text = pipeline(STEPS_PER_RUN, script);
    let (submitted, runs) = (Cell::new(0), RefCell::new(Vec::new()));
    let has_room = |done: &usize| {
        let per_second = *done as f64 / began.elapsed().as_secs_f64().max(1.0);
        ((submitted.get() + STEPS_PER_RUN).saturating_sub(*done) as f64) <= per_second.max(AHEAD_MIN)
    };
    let client = async |mut done: watch::Receiver<usize>| {
        loop {
            timeout(PATIENCE, done.wait_for(has_room)).await.map_err(|_| Failure::new("the steps are stuck"))??;
            if !wants_more(submitted.get()) {
                return Ok::<_, Failure>(());
            }
            submitted.update(|steps| steps + STEPS_PER_RUN);
            let request = client::prepare(&text)?;
            runs.borrow_mut().push(request.run);
            request.post(&http, &cluster.fleet).await?.error_for_status()?;
        }
    };
    try_join_all(vec![done; CLIENTS].into_iter().map(client)).await?;
    Ok(runs.take())
}

pub(super) fn step_name(number: usize) -> String {
    format!("s{number}")
}

/// A pipeline of independent steps.
pub(super) fn pipeline(steps: usize, script: Script) -> String {
    let steps: Vec<_> = (0..steps).map(|number| format!("{{name: {}, run: {script}}}", step_name(number))).collect();
    format!("name: load\ndefaults: {{image: '{IMAGE}', timeout: 1d}}\nsteps: [{}]\n", steps.join(", "))
}
