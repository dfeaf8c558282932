//! The types of the nested mappings in a pipeline file's [keys](super::keys), except those that a
//! [feature](crate::features) module defines.

use indexmap::IndexMap;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::syntax::scalars::{Either, Scalar};

/// Maps each matrix key to a template, named cases or a list. The entries of `include` and `exclude` are mappings.
pub(crate) type RawMatrix = IndexMap<String, Either<Either<String, RawCases>, Vec<Either<Scalar, RawValues>>>>;
type RawCases = IndexMap<String, RawValues>;
type RawValues = IndexMap<String, Scalar>;

/// A value that the submitter gives.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [{"default": "dev"}]))]
pub(crate) struct RawParameter {
    /// The parameter's type: `boolean` if the default is `true` or `false`, else `string`.
    #[serde(rename = "type")]
    pub(crate) kind: Option<ParameterKind>,
    /// The value that is used unless `--set` gives one. A parameter without a default must be set.
    pub(crate) default: Option<Scalar>,
    /// The values that the parameter may have; any by default.
    pub(crate) options: Option<Vec<Scalar>>,
    /// What the parameter means. The description is shown if the parameter's value is missing.
    pub(crate) description: Option<String>,
}

/// The type of a parameter.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ParameterKind {
    String,
    Number,
    Boolean,
}

/// A concurrency group of runs.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = ["deploy", {"group": "ci", "cancel": true}]))]
pub(crate) struct RawRunGroup {
    /// The group's name: up to 200 characters. Each tenant has its own groups.
    pub(crate) group: String,
    /// Whether this run cancels the group's older runs; `false` by default. This run starts when the older runs have
    /// ended.
    pub(crate) cancel: Option<bool>,
}
