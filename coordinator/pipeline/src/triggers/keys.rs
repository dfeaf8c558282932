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
#[schemars(extend("examples" = ["push", ["push", "pull_request"]]))]
pub(crate) struct RawEvents {
    /// A branch or a tag has a new commit.
    #[schemars(extend("examples" = [{"branches": ["main"]}]))]
    pub(super) push: Option<Switch<RawPush>>,
    /// A pull request was opened, or has a new commit.
    #[schemars(extend("examples" = [{"branches": ["main"]}]))]
    pub(super) pull_request: Option<Switch<RawPullRequest>>,
    /// Times at which the pipeline runs on the default branch.
    #[serde(default)]
    pub(super) schedule: Vec<RawSchedule>,
    /// Lets users start the pipeline manually, in the web UI or with `longshore repo run`.
    pub(super) manual: Option<Switch<RawManual>>,
}

/// Selects the pushes that start the pipeline.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "patterns are read with their places")]
pub(crate) struct RawPush {
    /// Branch patterns. By default all branches match, unless `tags` is set.
    branches: Option<Vec<Scalar>>,
    /// Tag patterns. By default all tags match, unless `branches` is set.
    tags: Option<Vec<Scalar>>,
    /// File patterns. A push to a branch must change at least one matching file.
    paths: Option<Vec<Scalar>>,
}

/// Selects the pull requests that start the pipeline.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "patterns are read with their places")]
pub(crate) struct RawPullRequest {
    /// Patterns for the pull request's target branch. By default all branches match.
    branches: Option<Vec<Scalar>>,
    /// File patterns. The pull request must change at least one matching file.
    paths: Option<Vec<Scalar>>,
}

/// The `manual` trigger, which has no settings. The form for starting the pipeline in the web UI is built from the
/// pipeline's `parameters`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("properties" = {}))]
pub(crate) struct RawManual {}

/// A time at which the pipeline runs.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [{"cron": "30 2 * * 1-5"}]))]
pub(crate) struct RawSchedule {
    /// Minute, hour, day of the month, month and day of the week, as in `30 2 * * 1-5`.
    #[schemars(extend("examples" = ["30 2 * * 1-5"]))]
    pub(super) cron: String,
    /// A name such as `Europe/Berlin`; `UTC` by default.
    #[schemars(extend("examples" = ["Europe/Berlin"]))]
    pub(super) timezone: Option<String>,
}

/// What the checkout of the commit includes.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [{"history": true}]))]
pub(crate) struct RawCheckout {
    /// Whether there is a `.git` with the commit's history and its tags; `false` by default.
    pub(super) history: Option<bool>,
    /// Whether submodules are checked out; `true` by default.
    pub(super) submodules: Option<bool>,
}

/// Whether the commit gets a status only for the run, or also for each step.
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
        schema.insert("items".to_owned(), json!({ "type": "string", "examples": ["push", "pull_request", "manual"] }));
        schema
    }
}
