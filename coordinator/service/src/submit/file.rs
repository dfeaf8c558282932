//! Plans a pipeline file on the coordinator and submits it. The planner sees only the archive that came with the file.

use std::io;
use std::sync::Arc;

use longshore_core::view::RunSummary;
use longshore_documents::accounts::Usage;
use longshore_inputs::sources::{Archive, Packed, Sources, Uploaded};
use longshore_pipeline::{Git, Pipeline, Planned, Submission, locate, normalized, parse_for, validate};
use longshore_protocol::process::blocking;
use longshore_protocol::{BlobHash, RunId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::{Ticket, check_reserved, hash};
use crate::error::ServiceError;
use crate::service::Service;
use crate::warnings::Warnings;

/// The name that error messages use for the submitted file.
const FILE_NAME: &str = "pipeline.yaml";

/// The settings that `longshore submit` takes from its flags or from the file's directory.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Options {
    /// The run's id, a UUID v7. By default the coordinator generates one.
    pub run: Option<RunId>,
    /// The run's name. The default is the pipeline's name.
    name: Option<String>,
    /// Run cached steps and build images again.
    #[serde(default)]
    no_cache: bool,
    /// The hash that `postArchive` returned for the project's files. It is required if the pipeline uses `sources`,
    /// `build`, `cache.files`, `hash()` or a `for_each` file.
    archive: Option<BlobHash>,
    /// The directory in the archive to which the pipeline's paths are relative. The default is the archive's root.
    directory: Option<String>,
    /// The value of `git.commit`.
    git_commit: Option<String>,
    /// The value of `git.branch`.
    git_branch: Option<String>,
    /// The value of `git.tag`.
    git_tag: Option<String>,
}

/// The query parameters that may be repeated.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct Lists {
    /// `NAME=VALUE` for each parameter of the pipeline.
    #[serde(default)]
    pub parameter: Vec<String>,
    /// `KEY=VALUE` for each label of the run.
    #[serde(default)]
    pub label: Vec<String>,
}

/// A pipeline file, with the settings for planning it.
#[derive(Debug, Default, Serialize)]
pub struct PipelineFile {
    /// The YAML text.
    pub text: String,
    /// The settings that have a single value.
    pub options: Options,
    /// The parameters and labels.
    pub lists: Lists,
}

/// A pipeline file that the coordinator has planned.
pub struct PlannedFile<'a> {
    /// The planned pipeline.
    pub pipeline: Pipeline,
    /// The packed sources, which are not in the blob store yet.
    pub sources: Sources,
    /// The file's name, for error messages.
    pub name: &'a str,
    /// The file's text, so that error messages can quote its lines.
    pub text: &'a str,
}

impl Service {
    /// Plans a pipeline file and [submits](Self::submit) it. A repeated request is recognised by hashing the request
    /// instead of the planned pipeline. The planned pipeline can contain `run.id`, and so can differ each time.
    pub async fn submit_file(
        &self,
        ticket: Ticket,
        file: PipelineFile,
        warnings: &Warnings,
    ) -> Result<(bool, RunSummary), ServiceError> {
        let request_hash = hash(&file)?;
        let run = ticket.run;
        if let Some(known) = self.repeated(&ticket).await? {
            return Ok((false, self.summary_if_same(&ticket, known, request_hash).await?));
        }
        self.live.as_ref().ok_or(ServiceError::ReadOnly)?;
        let text = file.text.clone();
        let named = file.options.archive.clone();
        let base = file.options.directory.clone().unwrap_or_default();
        let (planned, sources) =
            self.in_archive(&ticket.tenant, named.as_ref(), base, move |archive| file.plan(run, archive)).await?;
        check_reserved(&planned.pipeline)?;
        planned
            .warnings
            .into_iter()
            .chain(sources.warnings())
            .chain(planned.pipeline.row_assumptions())
            .for_each(|warning| warnings.add(warning));
        let tenant = ticket.tenant.clone();
        let planned = PlannedFile { pipeline: planned.pipeline, sources, name: FILE_NAME, text: &text };
        let submitted = self.submit_planned(ticket, planned, request_hash).await;
        submitted.inspect(|_| self.uploads.release(&tenant, &named))
    }

    /// Unpacks a tenant's archive, if there is one, and runs blocking `work` on it. `base` is a directory in it.
    pub async fn in_archive<T: Send + 'static>(
        &self,
        tenant: &str,
        archive: Option<&BlobHash>,
        base: String,
        work: impl FnOnce(Option<Archive>) -> Result<T, ServiceError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let turn = Arc::clone(&self.planning).acquire_owned().await;
        let archive = match archive {
            Some(hash) => {
                self.renew_blob(tenant, hash).await?.ok_or(ServiceError::NotFound("archive"))?;
                let (pieces, _) = self.blobs.read(hash).await?.ok_or(ServiceError::NotFound("archive"))?;
                Some(SyncIoBridge::new(StreamReader::new(pieces)))
            }
            None => None,
        };
        let scratch = self.blobs.scratch();
        let bytes_max = self.blobs.bytes_max();
        blocking(move || {
            // Hold the semaphore permit inside this blocking task, because the task keeps running even if the client
            // disconnects.
            let _turn = turn;
            let archive = archive.map(|tar| Archive::unpack(tar, &base, &scratch, bytes_max));
            work(archive.transpose().map_err(|error| unusable(&error))?)
        })
        .await
    }

    /// Stores a blob that the coordinator has packed for a tenant.
    pub async fn store_packed(&self, tenant: &str, packed: Packed) -> Result<(), ServiceError> {
        self.blobs.check_size(packed.bytes)?;
        self.blobs.put_file(&packed.hash, packed.file).await?;
        self.give_blob(tenant, &packed.hash).await
    }

    /// Stores the packed sources of a planned file, and [submits](Self::submit) its pipeline.
    pub async fn submit_planned(
        &self,
        ticket: Ticket,
        PlannedFile { pipeline, sources, name, text }: PlannedFile<'_>,
        request_hash: String,
    ) -> Result<(bool, RunSummary), ServiceError> {
        // Check the pipeline before its source archives take up space in the blob store.
        validate(&pipeline).map_err(ServiceError::InvalidPipeline)?;
        self.admit(&ticket.tenant, Usage::of(&pipeline))?;
        let at_lines = |breaches: &[_]| format!("{:#}", locate(name, text, breaches));
        self.check_policy(&ticket.tenant, &pipeline, at_lines).await?;
        for packed in sources.into_packs() {
            self.store_packed(&ticket.tenant, packed).await?;
        }
        self.submit(ticket, pipeline, request_hash).await
    }
}

impl PipelineFile {
    /// A pipeline file without an archive or parameters.
    pub fn alone(text: String) -> Self {
        Self { text, ..Self::default() }
    }

    fn plan(self, run: RunId, archive: Option<Archive>) -> Result<(Planned, Sources), ServiceError> {
        let Options { name, no_cache, git_commit: commit, git_branch: branch, git_tag: tag, .. } = self.options;
        let has_git = commit.is_some() || branch.is_some() || tag.is_some();
        let [commit, branch, tag] = [commit, branch, tag].map(Option::unwrap_or_default);
        let uploaded = Arc::new(Uploaded { archive, git: has_git.then_some(Git { commit, branch, tag }) });
        let submission = Submission {
            run: Some(run),
            name: name.map(|name| normalized(&name).into_owned()),
            parameters: pairs("parameter", &self.lists.parameter)?,
            parameter_flag: Some("parameter="),
            checkout: Some(Arc::<Uploaded>::clone(&uploaded)),
            ..Submission::default()
        };
        let Planned { pipeline, warnings, paths } = parse_for(&submission, FILE_NAME, &self.text)
            .map_err(|errors| ServiceError::InvalidFile(format!("{errors:#}")))?;
        let name = submission.name.unwrap_or(pipeline.name);
        let labels = pairs("label", &self.lists.label)?;
        let mut pipeline = Pipeline { name, labels: labels.into_iter().collect(), no_cache, ..pipeline };
        let sources = uploaded.pack(&mut pipeline)?;
        Ok((Planned { pipeline, warnings, paths }, sources))
    }
}

fn pairs(what: &str, texts: &[String]) -> Result<Vec<(String, String)>, ServiceError> {
    let pair = |text: &String| match text.split_once('=') {
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => Err(ServiceError::BadRequest(format!("`{what}={text}` lacks a value: write `{what}=NAME=VALUE`"))),
    };
    texts.iter().map(pair).collect()
}

fn unusable(error: &io::Error) -> ServiceError {
    let message = format!("the archive cannot be used: {error}");
    match error.kind() {
        io::ErrorKind::StorageFull => ServiceError::DiskFull(message),
        _ => ServiceError::InvalidArchive(message),
    }
}
