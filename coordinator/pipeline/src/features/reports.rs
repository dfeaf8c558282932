//! `reports`: the files in which a step's test runner says how each test ended.

use schemars::JsonSchema;
use serde::Deserialize;

use super::outputs;
use crate::matrix::Values;
use crate::reader::Reader;
use crate::syntax::scalars::Either;
use crate::syntax::tree::Node;

/// The step's test reports, by format.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [{"junit": "junit.xml"}]))]
pub(crate) struct RawReports {
    /// JUnit XML files: one pattern or a list of patterns, written as under `outputs`.
    junit: Either<String, Vec<String>>,
}

pub(crate) fn read(
    reader: &mut impl Reader,
    written: Option<&RawReports>,
    place: Option<&Node>,
    values: &Values,
) -> Option<Vec<String>> {
    let place = place.and_then(|reports| reports.get("junit"));
    match written.map(|reports| &reports.junit) {
        None => Some(Vec::new()),
        Some(Either::Short(one)) => Some(vec![reader.checked(one, place, values, outputs::written_output)?]),
        Some(Either::Long(list)) => outputs::read(reader, "junit", list, place, values),
    }
}
