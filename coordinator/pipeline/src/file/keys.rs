//! The keys of a pipeline file. These types define the JSON schema; [`shape`](super::shape) checks each file against
//! it, and then the file is read into them. Only keys that are implemented are listed here.
//!
//! A key whose value has its own syntax needs `examples`, which editors and [hints](super::wrong_kind) show.

use std::borrow::Cow;
use std::iter;
use std::sync::LazyLock;

use indexmap::IndexMap;
use schemars::generate::SchemaSettings;
use schemars::transform::{Transform, transform_subschemas};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Deserialize;
use serde_json::json;

use super::nested_keys::{RawMatrix, RawParameter, RawRunGroup};
use crate::features::builds::RawImage;
use crate::features::caches::RawCacheDir;
use crate::features::datasets::RawDataset;
use crate::features::docker::RawDocker;
use crate::features::for_each::RawForEach;
use crate::features::network::RawNetwork;
use crate::features::outputs::RawInput;
use crate::features::push::RawPush;
use crate::features::reports::RawReports;
use crate::features::secrets::RawSecret;
use crate::features::services::RawService;
use crate::features::shape::RawResources;
use crate::features::split::RawSplit;
use crate::model::{SnapshotRule, SourceFiles};
use crate::normalize::normalized;
use crate::syntax::scalars::{DurationText, Either, MAY_BE_EMPTY, Scalar, SizeText, Templated};
use crate::triggers::keys::{RawCheckout, RawOn, RawStatuses};

/// A Longshore pipeline: steps that run in containers, and can continue with the files of other steps.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "Longshore pipeline", extend("patternProperties" = {"^x-": {"description": "For anchors and `extends`."}}))]
pub(crate) struct RawPipeline {
    /// The pipeline's name: up to 100 characters in any language, except `/ \ [ ] * ? ~ | $`.
    pub(crate) name: String,
    /// The repository events that start the pipeline: `push`, `pull_request`, `schedule`, `manual`. With this key, all
    /// paths in the file are relative to the repository's root.
    pub(crate) on: Option<RawOn>,
    /// What the checkout of the commit includes.
    #[serde(default)]
    pub(crate) checkout: RawCheckout,
    /// `run` (the default): the commit gets one status. `steps`: the commit also gets one status for each step.
    pub(crate) statuses: Option<RawStatuses>,
    /// Files whose `steps`, `defaults`, `env` and `x-` keys are treated as if they were written in this file.
    #[expect(dead_code, reason = "they are joined before the keys are read")]
    include: Option<Either<String, Vec<String>>>,
    /// Values that the submitter gives with `--set NAME=VALUE`. Templates refer to them as `parameters.NAME`.
    #[serde(default)]
    #[schemars(extend("examples" = [{"version": {"default": "dev"}}]))]
    pub(crate) parameters: IndexMap<String, RawParameter>,
    /// The name of a concurrency group. Only one of your runs in the group runs at a time. A mapping can name the group
    /// and say whether this run cancels the older ones.
    pub(crate) concurrency: Option<Either<String, RawRunGroup>>,
    /// Environment variables of every step.
    #[serde(default)]
    #[schemars(extend("examples" = [{"NAME": "value"}]))]
    pub(crate) env: RawEnv,
    /// Settings of every step, unless the step has its own.
    #[serde(default)]
    pub(crate) defaults: RawDefaults,
    /// How long the whole run may take after its submission; no limit by default.
    pub(crate) timeout: Option<Templated<DurationText>>,
    /// How long a step may wait for a worker, unless the step or `defaults` say otherwise.
    pub(crate) queue_timeout: Option<Templated<DurationText>>,
    /// The priority of steps that do not set one: -100 to 100, 0 by default. Among a tenant's steps that are waiting
    /// for the same pool, those with the highest priority go first.
    #[schemars(range(min = -100, max = 100))]
    pub(crate) priority: Option<i32>,
    /// The steps, in any order.
    pub(crate) steps: Vec<RawStep>,
}

impl RawPipeline {
    /// Normalizes the names of the pipeline and its steps.
    pub(crate) fn with_normalized_names(mut self) -> Self {
        for name in iter::once(&mut self.name).chain(self.steps.iter_mut().map(|step| &mut step.name)) {
            *name = normalized(name).into_owned();
        }
        self
    }
}

/// Names and values of environment variables, in order.
pub(crate) type RawEnv = IndexMap<String, Scalar>;

/// Settings of every step, unless the step has its own.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawDefaults {
    /// Image of steps that have neither `image` nor `from`.
    pub(crate) image: Option<RawImage>,
    /// Environment variables of every step. A step's own `env` overrides them one by one.
    #[serde(default)]
    #[schemars(extend("examples" = [{"NAME": "value"}]))]
    pub(crate) env: RawEnv,
    /// Working directory of the command.
    #[schemars(extend("examples" = ["/src"]))]
    pub(crate) workdir: Option<String>,
    /// User who runs the command.
    pub(crate) user: Option<Scalar>,
    /// How long a command may run.
    pub(crate) timeout: Option<Templated<DurationText>>,
    /// How long a step may wait for a worker.
    pub(crate) queue_timeout: Option<Templated<DurationText>>,
    /// Limits how many steps of a group run at the same time.
    pub(crate) concurrency: Option<RawConcurrency>,
    /// Retries after the command failed.
    pub(crate) retry: Option<RawRetry>,
    /// How much of a step's output is kept.
    pub(crate) output_max: Option<Templated<SizeText>>,
    /// Limits of every step's container. A step's own `resources` override them one by one.
    #[serde(default)]
    pub(crate) resources: RawResources,
    /// The network that steps can use.
    pub(crate) network: Option<RawNetwork>,
    /// The pool of workers that runs steps.
    pub(crate) pool: Option<String>,
    /// The shell for `run`, with its flags but without `-c`.
    #[schemars(extend("examples" = [["bash", "-e"]]))]
    pub(crate) shell: Option<Vec<String>>,
    /// Whether steps run even if another step failed.
    pub(crate) keep_going: Option<bool>,
    /// Whether `sudo` and other set-user-id programs work in steps.
    pub(crate) sudo: Option<bool>,
    /// When images are pulled: `missing`, `always`, or an age such as `12h`.
    #[schemars(extend("examples" = ["missing", "always", "12h"]))]
    pub(crate) pull: Option<String>,
    /// Whether steps always get a new container.
    pub(crate) fresh: Option<bool>,
    /// Local directories for the steps that start from an image.
    pub(crate) sources: Option<Vec<RawSource>>,
    /// Directories that stay on the host between runs.
    pub(crate) caches: Option<Vec<RawCacheDir>>,
    /// Shared data sets that every step can read.
    pub(crate) datasets: Option<Vec<Either<String, RawDataset>>>,
    /// Secrets of every step.
    pub(crate) secrets: Option<Vec<Either<String, RawSecret>>>,
    /// Containers beside every step. Each step gets its own.
    pub(crate) services: Option<Vec<RawService>>,
    /// Whether every step gets its own Docker Engine.
    pub(crate) docker: Option<Either<bool, RawDocker>>,
}

/// One command in one container.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [{"name": "test", "image": "gcc", "run": "make test"}]))]
pub(crate) struct RawStep {
    /// The step's name, unique in the file: up to 100 characters in any language, except `/ \ [ ] * ? ~ | $`.
    pub(crate) name: String,
    /// The steps, or top-level keys beginning with `x-`, that this step inherits keys from. The step's own keys
    /// override inherited ones.
    #[expect(dead_code, reason = "they are joined before the keys are read")]
    extends: Option<Either<String, Vec<String>>>,
    /// Image that the step starts from, or how to build it. Cannot be combined with `from`.
    pub(crate) image: Option<RawImage>,
    /// The parent step. Once the parent has passed, this step continues with its files. Cannot be combined with
    /// `image`.
    pub(crate) from: Option<String>,
    /// Steps that must pass before this one starts. This step does not get their files.
    #[serde(default)]
    pub(crate) needs: Vec<String>,
    /// Shell script. Cannot be combined with `command`.
    pub(crate) run: Option<String>,
    /// Program and arguments, without a shell. Cannot be combined with `run`.
    pub(crate) command: Option<Vec<Scalar>>,
    /// Environment variables of this step. They override those of the pipeline and of `defaults`.
    #[serde(default)]
    #[schemars(extend("examples" = [{"NAME": "value"}]))]
    pub(crate) env: RawEnv,
    /// Working directory of the command: absolute, created if missing; the image's by default.
    #[schemars(extend("examples" = ["/src"]))]
    pub(crate) workdir: Option<String>,
    /// User who runs the command: a name or an id, optionally with `:group`; the image's by default.
    pub(crate) user: Option<Scalar>,
    /// Local directories that are copied into the container before the command runs.
    pub(crate) sources: Option<Vec<RawSource>>,
    /// Outputs of other steps that are copied into the container, after the sources. The step waits for those steps.
    #[serde(default)]
    pub(crate) inputs: Vec<RawInput>,
    /// Files and directories that are collected from the step, even if it fails: paths or patterns, relative to
    /// `workdir`.
    #[serde(default)]
    #[schemars(extend("examples" = [["dist/", "*.log"]]))]
    pub(crate) outputs: Vec<String>,
    /// Files that say how each test ended. They are read even if the step fails.
    pub(crate) reports: Option<RawReports>,
    /// Runs the step as several parts, each with a share of its tests that takes about as long as the others.
    pub(crate) split: Option<RawSplit>,
    /// `true`, or a question: the step waits until a person approves it.
    #[schemars(extend("examples" = [true, "Deploy to production?"]))]
    pub(crate) approval: Option<Either<bool, String>>,
    /// Whether the run continues and can pass even if the step fails; `false` by default.
    pub(crate) allow_failure: Option<Templated<bool>>,
    /// When the step runs: `passed` (the default), `failed`, `always`, or an expression over outcomes, values and
    /// parameters.
    #[schemars(extend("examples" = ["always", "git.branch == 'main'"]))]
    pub(crate) when: Option<Scalar>,
    /// Patterns of files. The step is skipped for a push or a pull request that changes none of them.
    #[expect(dead_code, reason = "patterns are read with their places")]
    paths: Option<Vec<Scalar>>,
    /// Secrets that the command gets. Each entry is a secret's name, which becomes an environment variable, or a
    /// mapping with a name and a file.
    pub(crate) secrets: Option<Vec<Either<String, RawSecret>>>,
    /// Containers that run beside the step, which reaches them by their names.
    pub(crate) services: Option<Vec<RawService>>,
    /// `true`: the step gets its own Docker Engine, which sees the step's files and shares its network. This makes the
    /// step root on its host, so the worker needs `--allow-privileged`.
    pub(crate) docker: Option<Either<bool, RawDocker>>,
    /// Pushes the step's `image`, or the files of the step in `from`, to a registry. The step runs no command, and has
    /// the values `digest` and `image`.
    pub(crate) push: Option<RawPush>,
    /// Directories that stay on the host between runs and are not included in snapshots.
    pub(crate) caches: Option<Vec<RawCacheDir>>,
    /// Shared data sets that the step can read, by the names that the operator has given them. The step runs only on a
    /// host that has them.
    pub(crate) datasets: Option<Vec<Either<String, RawDataset>>>,
    /// Whether the image's own entrypoint runs, with `command` as its arguments; `false` by default.
    pub(crate) entrypoint: Option<bool>,
    /// Runs the step once for each combination of these values. Each key has a list, a template that evaluates to a
    /// list, or named cases with values of their own. `exclude` removes combinations, and `include` extends or adds
    /// combinations.
    #[schemars(extend("examples" = [{"cc": ["gcc", "clang"]}]))]
    pub(crate) matrix: Option<RawMatrix>,
    /// Runs the step, and those that continue from it, once for each row of a file, of a range or of another step's
    /// output. A failed row cancels nothing.
    pub(crate) for_each: Option<RawForEach>,
    /// How long the command may run; `1h` by default.
    pub(crate) timeout: Option<Templated<DurationText>>,
    /// How long the step may wait for a worker once the steps it needs have passed; no limit by default.
    pub(crate) queue_timeout: Option<Templated<DurationText>>,
    /// Priority, -100 to 100; the pipeline's by default.
    #[schemars(range(min = -100, max = 100))]
    pub(crate) priority: Option<i32>,
    /// The name of a concurrency group. Only one of your steps in the group runs at a time, across all runs. A mapping
    /// can name the group and say how many steps may run at a time.
    pub(crate) concurrency: Option<RawConcurrency>,
    /// How many times a failed command is retried, 0 to 10; 0 by default. Infrastructure failures are retried
    /// regardless. A mapping can say how many retries there are, after which failures, and how long to wait.
    pub(crate) retry: Option<RawRetry>,
    /// `true`: the step does not run if an identical step has passed or is running. A mapping says what counts as
    /// identical, and how long a result stays valid.
    pub(crate) cache: Option<RawCache>,
    /// When the step's files are saved as a snapshot; `auto` by default.
    pub(crate) snapshot: Option<SnapshotRule>,
    /// How much of the step's output is kept, both streams together: 64KiB to 1024GiB; 4GiB by default. The rest is
    /// dropped, and the last line of the log says how much that was.
    pub(crate) output_max: Option<Templated<SizeText>>,
    /// Limits of the container.
    #[serde(default)]
    pub(crate) resources: RawResources,
    /// The network that the step can use; `none` by default.
    pub(crate) network: Option<RawNetwork>,
    /// The pool of workers that runs the step; `default` by default.
    pub(crate) pool: Option<String>,
    /// The shell for `run`, with its flags but without `-c`; `[/bin/sh, -e]` by default.
    #[schemars(extend("examples" = [["bash", "-e"]]))]
    pub(crate) shell: Option<Vec<String>>,
    /// Whether the step runs even if another one failed; `false` by default.
    pub(crate) keep_going: Option<bool>,
    /// Whether two attempts must never run at the same time, as for a deployment; `false` by default. If its worker is
    /// lost, the attempt ends before the next one starts.
    pub(crate) exclusive: Option<bool>,
    /// Whether `sudo` and other set-user-id programs work; `false` by default.
    pub(crate) sudo: Option<bool>,
    /// When the step's image, the images of its services and the base images of its builds are pulled: `missing`,
    /// `always`, or an age such as `12h`. The default is the worker's `--pull`.
    #[schemars(extend("examples" = ["missing", "always", "12h"]))]
    pub(crate) pull: Option<String>,
    /// Whether the step always gets a new container, and never one that another step or row has used; `false` by
    /// default.
    pub(crate) fresh: Option<bool>,
}

impl RawStep {
    /// The name of the step that writes this step's rows.
    pub(crate) fn source_of_rows(&self) -> Option<&str> {
        if let Some(Either::Long(rows)) = &self.for_each { rows.step.as_deref() } else { None }
    }
}

/// A local directory for the container.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [{"path": ".", "target": "/src"}]))]
pub(crate) struct RawSource {
    /// The directory, relative to the pipeline file.
    pub(crate) path: String,
    /// The absolute path in the container that receives the directory's content. It is created if it is missing.
    #[schemars(extend("examples" = ["/src"]))]
    pub(crate) target: String,
    /// Which files are copied: `all`, the default, or with `git` those that Git tracks or would add.
    pub(crate) files: Option<SourceFiles>,
}

/// The value of `cache`: a boolean, or detailed settings.
pub(crate) type RawCache = Either<bool, RawCacheRule>;

/// How a step is cached.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [true, {"files": ["Cargo.lock"]}]))]
pub(crate) struct RawCacheRule {
    /// A string that replaces the content of the step's sources in the cache key. Each step needs a different one.
    pub(crate) key: Option<String>,
    /// File patterns, relative to the pipeline file. The content of the matching files replaces the content of the
    /// step's sources in the cache key.
    pub(crate) files: Option<Vec<String>>,
    /// Whether the step gets only the source files that match `files`. The steps that continue with its files get the
    /// remaining sources.
    pub(crate) only_files: Option<bool>,
    /// How old a cached result may be; no limit by default.
    pub(crate) ttl: Option<DurationText>,
}

/// Retries of a failed command: a number, or a rule.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum RawRetry {
    Times(u32),
    Rule(RawRetryRule),
}

/// When a failed command is retried.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = [2, {"max": 2, "backoff": "10s"}]))]
pub(crate) struct RawRetryRule {
    /// How many retries, 0 to 10.
    #[schemars(range(max = 10))]
    pub(crate) max: u32,
    /// The failures that are retried: exit statuses, `failed` (any exit status), `signaled`, `timed_out`, `oom_killed`;
    /// all by default.
    #[schemars(extend("examples" = [[75, "oom_killed"]]))]
    pub(crate) on: Option<Vec<Scalar>>,
    /// How long to wait before the first retry; no wait by default. The wait doubles with each further retry.
    #[schemars(extend("examples" = ["10s", "5m"]))]
    pub(crate) backoff: Option<DurationText>,
}

impl JsonSchema for RawRetry {
    fn schema_name() -> Cow<'static, str> {
        "Retry".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = RawRetryRule::json_schema(generator);
        schema.insert("type".to_owned(), json!(["integer", "object"]));
        schema.insert("minimum".to_owned(), json!(0));
        schema.insert("maximum".to_owned(), json!(10));
        schema
    }
}

/// A concurrency group: a name, or a name and a limit.
pub(crate) type RawConcurrency = Either<String, RawGroup>;

/// A concurrency group with its limit.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("examples" = ["deploy", {"group": "deploy", "max": 3}]))]
pub(crate) struct RawGroup {
    /// The group's name: up to 200 characters. Each tenant has its own groups.
    pub(crate) group: String,
    /// How many steps of the group may run at a time, including this one; 1 by default.
    #[schemars(range(min = 1, max = 10_000))]
    pub(crate) max: Option<u32>,
}

/// Removes `null` and `default: null` from the schema: a key without a value is an error, not a way to leave the key
/// out. Only the events under `on` may be written without a value.
#[derive(Clone)]
struct NoNull;

impl Transform for NoNull {
    fn transform(&mut self, schema: &mut Schema) {
        let null = json!("null");
        let may_be_empty = schema.remove(MAY_BE_EMPTY).is_some();
        if let Some(types) = schema.get_mut("type").and_then(|types| types.as_array_mut()) {
            types.retain(|kind| *kind != null);
            types.extend(may_be_empty.then(|| null.clone()));
            if let [only] = types.as_slice() {
                let only = only.clone();
                schema.insert("type".to_owned(), only);
            }
        }
        if let Some(choices) = schema.get_mut("anyOf").and_then(|choices| choices.as_array_mut()) {
            choices.retain(|choice| choice.get("type") != Some(&null));
            if let [only] = choices.as_slice() {
                let only = only.as_object().cloned().unwrap_or_default();
                schema.remove("anyOf");
                for (key, value) in only {
                    // Do not overwrite what the field's schema already has. A field's description is more specific than
                    // its type's.
                    if schema.get(&key).is_none() {
                        schema.insert(key, value);
                    }
                }
            }
        }
        if let Some(words) = schema.get_mut("enum").and_then(|words| words.as_array_mut()) {
            words.retain(|word| !word.is_null());
        }
        schema.remove("default");
        transform_subschemas(self, schema);
    }
}

static SCHEMA: LazyLock<serde_json::Value> = LazyLock::new(schema_of::<RawPipeline>);

/// Generates a schema without `$ref`. The types are not recursive, and editors show inlined definitions on hover.
pub(crate) fn schema_of<T: JsonSchema>() -> serde_json::Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
    settings.with_transform(NoNull).into_generator().into_root_schema_for::<T>().to_value()
}

/// The schema of a pipeline file, for editors and for [`parse`](crate::parse) itself.
pub fn json_schema() -> serde_json::Value {
    SCHEMA.clone()
}

pub(super) fn schema() -> &'static serde_json::Value {
    &SCHEMA
}
