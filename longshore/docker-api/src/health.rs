//! Runs a container's health check for as long as its program runs, by Docker's rules.

use std::sync::Arc;
use std::time::Duration;

use bollard::models::{Health, HealthConfig, HealthStatusEnum as Status, HealthcheckResult};
use jiff::Timestamp;
use longshore_supervisor::calls::{Health as Check, Start};
use tokio::time::{Instant, sleep};

use crate::container::Container;
use crate::error::{Error, Result};
use crate::fleet::Awake;
use crate::process::{Following, Output};

/// How many results Docker keeps, and how much of each one's output.
const RESULTS_MAX: usize = 5;
const OUTPUT_BYTES_MAX: usize = 4096;

/// Docker's exit code for a check that has timed out or could not start.
const NO_EXIT: i64 = -1;

const NANOS_IN_MS: i64 = 1_000_000;

/// Fills in the request's health check from the image's, and returns what is to be run.
pub(crate) fn complete(
    own: &mut Option<HealthConfig>,
    of_image: Option<HealthConfig>,
    shell: &[String],
) -> Result<Option<Check>> {
    if own.is_none() && of_image.is_none() {
        return Ok(None);
    }
    let own = own.get_or_insert_default();
    let of_image = of_image.unwrap_or_default();
    own.test = own.test.take().filter(|it| !it.is_empty()).or(of_image.test);
    let number = |name, own: &mut Option<i64>, of_image: Option<i64>, unit| {
        *own = own.filter(|it| *it != 0).or(of_image).filter(|it| *it != 0);
        let wrong = || Error::invalid(format!("`{name}` of `Healthcheck` cannot be less than {unit}"));
        own.map_or(Ok(0), |it| u64::try_from(it / unit).ok().filter(|it| *it > 0).ok_or_else(wrong))
    };
    let check = Check {
        test: own.test.clone().unwrap_or_default(),
        interval_ms: number("Interval", &mut own.interval, of_image.interval, NANOS_IN_MS)?,
        timeout_ms: number("Timeout", &mut own.timeout, of_image.timeout, NANOS_IN_MS)?,
        start_period_ms: number("StartPeriod", &mut own.start_period, of_image.start_period, NANOS_IN_MS)?,
        start_interval_ms: number("StartInterval", &mut own.start_interval, of_image.start_interval, NANOS_IN_MS)?,
        retries: number("Retries", &mut own.retries, of_image.retries, 1)?,
    };
    Ok(check.completed(&Check::default(), shell))
}

/// Keeps the results of the container's earlier runs.
pub(crate) fn begin(health: &mut Option<Health>) {
    let health = health.get_or_insert_default();
    health.status = Some(Status::STARTING);
    health.failing_streak = Some(0);
    health.log.get_or_insert_default();
}

/// For Docker, a container that is paused or has stopped is unhealthy.
pub(crate) fn interrupt(health: &mut Option<Health>) {
    if let Some(health) = health {
        health.status = Some(Status::UNHEALTHY);
    }
}

/// Returns only if the container is lost.
pub(crate) async fn monitor(container: Arc<Container>, sandbox: Awake, check: Check) {
    let began = Instant::now();
    let is_starting =
        || began.elapsed() < Duration::from_millis(check.start_period_ms) && status(&container) == Status::STARTING;
    loop {
        container.until(|state| !state.is_paused).await;
        let round = async {
            sleep(Duration::from_millis(if is_starting() { check.start_interval_ms } else { check.interval_ms })).await;
            let counts = !is_starting();
            probe(&container, sandbox.clone(), &check).await.map(|result| (result, counts))
        };
        tokio::select! {
            biased;
            _ = container.until(|state| state.is_paused) => {}
            probed = round => match probed {
                Ok((result, counts)) => record(&container, result, counts, check.retries),
                Err(error) => return container.lose(&error),
            },
        }
    }
}

pub(crate) fn status(container: &Container) -> Status {
    container.state.borrow().health.as_ref().and_then(|health| health.status).unwrap_or(Status::NONE)
}

async fn probe(container: &Container, sandbox: Awake, check: &Check) -> Result<HealthcheckResult> {
    let began = Timestamp::now().to_string();
    let start = Start {
        argv: check.test.clone(),
        env: container.spec.start.env.clone(),
        timeout_ms: Some(check.timeout_ms),
        ..Start::default()
    };
    let (exit_code, output) = match run(sandbox, start).await {
        Err(Error::Inside(failure)) => (NO_EXIT, failure.reason),
        ran => ran?,
    };
    let end = Some(Timestamp::now().to_string());
    Ok(HealthcheckResult { start: Some(began), end, exit_code: Some(exit_code), output: Some(output) })
}

/// Returns the exit code and the output.
async fn run(sandbox: Awake, start: Start) -> Result<(i64, String)> {
    let limit = Duration::from_millis(start.timeout_ms.unwrap_or_default());
    let mut following = Following::start(sandbox, start).await?;
    let mut output = Vec::new();
    loop {
        match following.next().await? {
            Output::Bytes(_, bytes) => output.extend(bytes.into_iter().take(OUTPUT_BYTES_MAX - output.len())),
            Output::Ended(ended) if ended.timed_out => {
                return Ok((NO_EXIT, format!("Health check exceeded timeout ({limit:?})")));
            }
            Output::Ended(ended) => {
                return Ok((ended.status.code().into(), String::from_utf8_lossy(&output).into_owned()));
            }
        }
    }
}

/// A failure `counts` unless the container is in its start period.
fn record(container: &Container, result: HealthcheckResult, counts: bool, retries: u64) {
    let before = status(container);
    container.state.send_modify(|state| {
        let health = state.health.get_or_insert_default();
        let streak = health.failing_streak.get_or_insert(0);
        if result.exit_code == Some(0) {
            *streak = 0;
            health.status = Some(Status::HEALTHY);
        } else if counts {
            *streak += 1;
            if streak.unsigned_abs() >= retries {
                health.status = Some(Status::UNHEALTHY);
            }
        }
        let log = health.log.get_or_insert_default();
        log.push(result);
        log.drain(..log.len().saturating_sub(RESULTS_MAX));
    });
    let after = status(container);
    if after != before {
        container.report(&format!("health_status: {after}"));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn check(own: Value, of_image: Value) -> Result<Option<Check>> {
        complete(&mut serde_json::from_value(own).unwrap(), serde_json::from_value(of_image).unwrap(), &[])
    }

    #[test]
    fn a_zero_or_an_empty_test_leaves_the_field_to_the_image() {
        let own = json!({ "Test": [], "Interval": 0, "Timeout": 7_000_000, "Retries": 1 });
        let of_image = json!({ "Test": ["CMD", "probe"], "Interval": 90_000_000, "Timeout": 1, "StartPeriod": 0 });
        let test = vec!["probe".to_owned()];
        let expected =
            Check { test, interval_ms: 90, timeout_ms: 7, start_period_ms: 0, start_interval_ms: 5000, retries: 1 };
        assert_eq!(check(own, of_image).unwrap(), Some(expected));
    }

    #[test]
    fn either_side_can_have_the_check_and_the_request_can_disable_it() {
        let probe = json!({ "Test": ["CMD", "probe"] });
        assert!(check(probe.clone(), Value::Null).unwrap().is_some());
        assert!(check(Value::Null, probe.clone()).unwrap().is_some());
        assert_eq!(check(json!({ "Test": ["NONE"] }), probe).unwrap(), None);
        assert_eq!(check(Value::Null, Value::Null).unwrap(), None);
    }

    #[test]
    fn a_time_below_a_millisecond_is_refused() {
        for nanos in [999_999, -1_000_000] {
            let error = check(json!({ "Interval": nanos }), Value::Null).unwrap_err();
            assert_eq!(error.to_string(), "`Interval` of `Healthcheck` cannot be less than 1000000");
        }
    }
}
