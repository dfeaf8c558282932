//! The requests about rows and their results.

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

/// The API's largest page size. All repeats of a row fit on one page.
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

    /// Streams the records of the selected steps in this format.
    pub async fn records(
        &self,
        run: RunId,
        step: Option<&str>,
        format: &str,
    ) -> Result<impl Stream<Item = Result<Bytes, ClientError>> + use<>, ClientError> {
        let path = format!("/v1/runs/{run}/results?{}", query(&[("step", step), ("format", Some(format))]));
        Ok(self.send(Request::get(path)).await?.body.map_err(|reason| ClientError::BadResponse { reason }))
    }

    /// Returns a record for each started repeat of the row with this key.
    pub async fn repeats(&self, run: RunId, step: &StepName, key: &str) -> Result<Vec<Record>, ClientError> {
        self.rows(run, step, "key", key, PAGE).await
    }

    /// The first rows with this verdict.
    pub async fn first_rows(
        &self,
        run: RunId,
        step: &StepName,
        verdict: Verdict,
        limit: u32,
    ) -> Result<Vec<Record>, ClientError> {
        self.rows(run, step, "verdict", verdict.word(), limit).await
    }

    /// One page of what has changed in a step since another run.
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
