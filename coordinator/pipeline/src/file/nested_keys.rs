//! The mappings below the [keys](super::keys) for what a step has beside its command.

use indexmap::IndexMap;
use schemars::JsonSchema;
use serde::Deserialize;

use super::scalars::{DurationText, Either, Scalar, SizeText};

/// An image's name, or how to build it.
pub(crate) type RawImage = Either<String, RawBuild>;

/// Names with a template or a list. The entries of `include` and `exclude` are mappings.
pub(crate) type RawMatrix = IndexMap<String, Either<String, Vec<Either<Scalar, IndexMap<String, Scalar>>>>>;

/// A value that the submitter gives.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawParameter {
    /// Its type: `boolean` if the default is `true` or `false`, else `string`.
    #[serde(rename = "type")]
    pub(crate) kind: Option<ParameterKind>,
    /// Its value without `--set`. Without a default, it must be set.
    pub(crate) default: Option<Scalar>,
    /// The values that it may have; any by default.
    pub(crate) options: Option<Vec<Scalar>>,
    /// What it means. Shown if it is missing.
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
pub(crate) struct RawRunGroup {
    /// The group's name: up to 200 characters. Each tenant has its own groups.
    pub(crate) group: String,
    /// Whether this run cancels the group's older runs; `false` by default. It starts when they have ended.
    pub(crate) cancel: Option<bool>,
}

/// An image that the worker builds from a Dockerfile.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawBuild {
    /// The directory with the Dockerfile and its files, relative to the pipeline file.
    pub(crate) build: String,
    /// The Dockerfile, relative to that directory; `Dockerfile` by default.
    pub(crate) file: Option<String>,
    /// Values of its `ARG`s.
    #[serde(default)]
    pub(crate) args: IndexMap<String, Scalar>,
    /// The stage to build; the last one by default.
    pub(crate) target: Option<String>,
    /// A name that other steps and services of this file can give as their `image`, and other Dockerfiles after `FROM`.
    pub(crate) name: Option<String>,
}

/// Outputs of another step.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawInput {
    /// The step. Each instance of a matrix gets a directory in `target`, unless this step's own values choose one.
    pub(crate) from: String,
    /// One file or directory among its outputs; all of them by default.
    pub(crate) path: Option<String>,
    /// Where the file, or the content of the directory, goes: absolute, created if missing.
    pub(crate) target: String,
}

/// A secret as a file.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawSecret {
    /// The secret's name.
    pub(crate) name: String,
    /// The absolute path at which the command reads it. Without one, it is a variable.
    pub(crate) file: Option<String>,
}

/// A directory that stays on the host.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawCacheDir {
    /// Where the step sees it: absolute.
    pub(crate) path: String,
    /// Your steps with the same key share the directory; the path by default.
    pub(crate) key: Option<String>,
    /// Whether no other command may run with it meanwhile; `false` by default.
    pub(crate) exclusive: Option<bool>,
}

/// A container beside a step.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawService {
    /// The host name by which the step and the other services reach it.
    pub(crate) name: String,
    /// Its image, or how to build it.
    pub(crate) image: RawImage,
    /// Arguments for the image's entrypoint; the image's own by default.
    #[serde(default)]
    pub(crate) command: Vec<Scalar>,
    /// Its environment variables. It does not get those of the step.
    #[serde(default)]
    pub(crate) env: IndexMap<String, Scalar>,
    /// What must answer before the step's command starts.
    pub(crate) ready: Option<RawReady>,
    /// Limits of its container.
    #[serde(default)]
    pub(crate) resources: RawResources,
    /// Whether it has all rights on its host, as a Docker Engine needs them. Only workers with `--allow-privileged`
    /// start it.
    pub(crate) privileged: Option<bool>,
}

/// How a service shows that it is ready: one of `command`, `port` and `http`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawReady {
    /// A script, or a program and its arguments, that exits with 0 in the service's container.
    pub(crate) command: Option<Either<String, Vec<Scalar>>>,
    /// A TCP port that accepts connections.
    #[schemars(range(min = 1))]
    pub(crate) port: Option<u16>,
    /// An address that answers with a status below 400, such as `http://web:8080/health`.
    pub(crate) http: Option<String>,
    /// How long that may take; `2m` by default.
    pub(crate) timeout: Option<DurationText>,
}

/// Limits of a container; none by default.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawResources {
    /// Processor time in cores: 0.5 is half a core.
    pub(crate) cpus: Option<f64>,
    /// Memory, including swap.
    pub(crate) memory: Option<SizeText>,
    /// Number of processes and threads.
    #[schemars(range(min = 1))]
    pub(crate) pids: Option<u32>,
    /// The size of `/dev/shm`; `64MiB` by default.
    pub(crate) shm: Option<SizeText>,
    /// Directories in memory, each with its size: `/tmp: 1GiB`.
    #[serde(default)]
    pub(crate) tmpfs: IndexMap<String, SizeText>,
    /// Limits of each process, a number or `unlimited`: `nofile: 65536`.
    #[serde(default)]
    pub(crate) ulimits: IndexMap<String, Scalar>,
}
