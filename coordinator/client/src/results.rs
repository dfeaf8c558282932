//! The API requests about the data rows of `for_each` steps and their results.

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt as _};
use longshore_core::view::Verdict;
use longshore_protocol::http::percent_encoded;
use longshore_protocol::{RunId, StepName};
use longshore_wire::results::record::Record;
use longshore_wire::results::summary::{Summaries, Summary};
use longshore_wire::results::{ChangeList, RowList};

use crate::api::{Client, path_segment};
use crate::error::ClientError;
use crate::transport::Request;

/// The API's largest page size. If a data row is run several times, all its results fit on one page.
const PAGE: u32 = 1_000;

impl Client {
    /// Returns the result summaries of the steps that match `step`, or by default of all steps with rows. `by` names a
    /// field by which the rows are grouped.
    pub async fn summaries(
        &self,
        run: RunId,
        step: Option<&str>,
        by: Option<&str>,
    ) -> Result<Vec<Summary>, ClientError> {
        let Summaries { steps } =
            self.get(format!("/v1/runs/{run}/results/summary?{}", query(&[("step", step), ("by", by)]))).await?;
        Ok(steps)
    }

    /// Streams the per-row results of the selected steps in the requested format.
    pub async fn records(
        &self,
        run: RunId,
        step: Option<&str>,
        format: &str,
    ) -> Result<impl Stream<Item = Result<Bytes, ClientError>> + use<>, ClientError> {
        let path = format!("/v1/runs/{run}/results?{}", query(&[("step", step), ("format", Some(format))]));
        Ok(self.send(Request::get(path)).await?.body.map_err(|reason| ClientError::BadResponse { reason }))
    }

    /// Returns the results of the data row with this key. A row can be run several times, and each repetition that has
    /// started has one record.
    pub async fn repeats(&self, run: RunId, step: &StepName, key: &str) -> Result<Vec<Record>, ClientError> {
        self.rows(run, step, "key", key, PAGE).await
    }

    /// Returns the results of the first `limit` data rows of a step that have this verdict.
    pub async fn first_rows(
        &self,
        run: RunId,
        step: &StepName,
        verdict: Verdict,
        limit: u32,
    ) -> Result<Vec<Record>, ClientError> {
        self.rows(run, step, "verdict", verdict.word(), limit).await
    }

    /// Compares a step's results with those of another run, and returns one page of the differences.
    pub async fn changes(
        &self,
        run: RunId,
        step: &StepName,
        against: RunId,
        cursor: Option<&str>,
    ) -> Result<ChangeList, ClientError> {
        let step = path_segment(step.as_str())?;
        let against = against.to_string();
        let query = query(&[("against", Some(&against)), ("cursor", cursor)]);
        self.get(format!("/v1/runs/{run}/steps/{step}/changes?limit={PAGE}&{query}")).await
    }

    async fn rows(
        &self,
        run: RunId,
        step: &StepName,
        filter: &str,
        value: &str,
        limit: u32,
    ) -> Result<Vec<Record>, ClientError> {
        let step = path_segment(step.as_str())?;
        let query = query(&[(filter, Some(value))]);
        let RowList { rows, .. } = self.get(format!("/v1/runs/{run}/steps/{step}/rows?limit={limit}&{query}")).await?;
        Ok(rows)
    }
}

fn query(parameters: &[(&str, Option<&str>)]) -> String {
    let given = parameters.iter().filter_map(|(name, value)| Some(format!("{name}={}", percent_encoded((*value)?))));
    given.collect::<Vec<_>>().join("&")
}
