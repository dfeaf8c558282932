//! The keys `on`, `checkout` and `statuses`.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Deserialize;
use serde_json::json;

use crate::syntax::scalars::{Scalar, Switch};

/// One event, a list of events, or a mapping with their filters.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum RawOn {
    One(String),
    List(Vec<String>),
    Events(Box<RawEvents>),
}

/// The events that start the pipeline.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawEvents {
    /// A branch or a tag has a new commit.
    pub(super) push: Option<Switch<RawPush>>,
    /// A pull request was opened, or has a new commit.
    pub(super) pull_request: Option<Switch<RawPullRequest>>,
    /// Times at which it runs on the default branch.
    #[serde(default)]
    pub(super) schedule: Vec<RawSchedule>,
    /// People may start it, on the page or with `longshore repo run`.
    pub(super) manual: Option<Switch<RawManual>>,
}

/// Which pushes.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "patterns are read with their places")]
pub(crate) struct RawPush {
    /// Patterns of branches; by default all, unless there are `tags`.
    branches: Option<Vec<Scalar>>,
    /// Patterns of tags; by default all, unless there are `branches`.
    tags: Option<Vec<Scalar>>,
    /// Patterns of files, of which the push to a branch must change one.
    paths: Option<Vec<Scalar>>,
}

/// Which pull requests.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "patterns are read with their places")]
pub(crate) struct RawPullRequest {
    /// Patterns of the branches that it is for; by default all.
    branches: Option<Vec<Scalar>>,
    /// Patterns of files, of which it must change one.
    paths: Option<Vec<Scalar>>,
}

/// It has no keys: the form has the pipeline's `parameters`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("properties" = {}))]
pub(crate) struct RawManual {}

/// A time at which the pipeline runs.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawSchedule {
    /// Minute, hour, day of the month, month and day of the week, as in `30 2 * * 1-5`.
    pub(super) cron: String,
    /// A name such as `Europe/Berlin`; `UTC` by default.
    pub(super) timezone: Option<String>,
}

/// What the files of a commit include.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawCheckout {
    /// Whether there is a `.git` with the commit's history and its tags; `false` by default.
    pub(super) history: Option<bool>,
    /// Whether submodules have their files; `true` by default.
    pub(super) submodules: Option<bool>,
}

/// What has a status on the commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawStatuses {
    Run,
    Steps,
}

impl JsonSchema for RawOn {
    fn schema_name() -> Cow<'static, str> {
        "On".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = RawEvents::json_schema(generator);
        schema.insert("type".to_owned(), json!(["string", "array", "object"]));
        schema.insert("items".to_owned(), json!({ "type": "string" }));
        schema
    }
}
