//! Plans a pipeline file on the coordinator and submits it. The planner sees only the archive that came with the file.

use std::io;
use std::sync::Arc;

use longshore_core::view::RunSummary;
use longshore_documents::accounts::Usage;
use longshore_inputs::sources::{Archive, Sources, Uploaded};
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

/// What messages call the file.
const FILE_NAME: &str = "pipeline.yaml";

/// What `longshore submit` has as flags, or finds beside the file.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Options {
    /// A UUID v7 that the client chooses. Without it, the coordinator does.
    pub run: Option<RunId>,
    /// The run's name, if that is not the pipeline's.
    name: Option<String>,
    /// Run cached steps and build images again.
    #[serde(default)]
    no_cache: bool,
    /// The project, as `postArchive` named it. `sources`, `build`, `cache.files`, `hash()` and the file of `for_each` need it.
    archive: Option<BlobHash>,
    /// The directory of the archive to which the file's paths are relative; by default its top.
    directory: Option<String>,
    /// The value of `git.commit`.
    git_commit: Option<String>,
    /// The value of `git.branch`.
    git_branch: Option<String>,
    /// The value of `git.tag`.
    git_tag: Option<String>,
}

/// The parameters of the query that may come several times.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct Lists {
    /// `NAME=VALUE` for each parameter of the pipeline.
    #[serde(default)]
    pub parameter: Vec<String>,
    /// `KEY=VALUE` for each label of the run.
    #[serde(default)]
    pub label: Vec<String>,
}

/// A file, and how to plan it.
#[derive(Debug, Default, Serialize)]
pub struct PipelineFile {
    pub text: String,
    pub options: Options,
    pub lists: Lists,
}

impl Service {
    /// As [`submit`](Self::submit). A repeat is known by what was sent: planned again, it might differ in `run.id`.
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
        let turn = Arc::clone(&self.planning).acquire_owned().await;
        let archive = match &file.options.archive {
            Some(hash) => {
                self.renew_blob(&ticket.tenant, hash).await?.ok_or(ServiceError::NotFound("archive"))?;
                let (pieces, _) = self.blobs.read(hash).await?.ok_or(ServiceError::NotFound("archive"))?;
                Some(SyncIoBridge::new(StreamReader::new(pieces)))
            }
            None => None,
        };
        let scratch = self.blobs.scratch();
        let text = file.text.clone();
        let named = file.options.archive.clone();
        let bytes_max = self.blobs.bytes_max();
        let (planned, sources) = blocking(move || {
            // The work goes on if the client goes away.
            let _turn = turn;
            let base = file.options.directory.as_deref().unwrap_or_default();
            let archive = archive.map(|tar| Archive::unpack(tar, base, &scratch, bytes_max));
            file.plan(run, archive.transpose().map_err(|error| unusable(&error))?)
        })
        .await?;
        check_reserved(&planned.pipeline)?;
        planned
            .warnings
            .into_iter()
            .chain(planned.pipeline.row_assumptions())
            .for_each(|warning| warnings.add(warning));
        let tenant = ticket.tenant.clone();
        let submitted =
            self.submit_planned(ticket, (planned.pipeline, sources), (FILE_NAME, &text), request_hash).await;
        submitted.inspect(|_| self.uploads.release(&tenant, &named))
    }

    /// Stores the packs of a pipeline that was planned here, from the file with this name and text, and submits it.
    pub async fn submit_planned(
        &self,
        ticket: Ticket,
        (pipeline, sources): (Pipeline, Sources),
        (file_name, text): (&str, &str),
        request_hash: String,
    ) -> Result<(bool, RunSummary), ServiceError> {
        // Before its packs take room.
        validate(&pipeline).map_err(ServiceError::InvalidPipeline)?;
        self.admit(&ticket.tenant, Usage::of(&pipeline))?;
        let at_lines = |breaches: &[_]| format!("{:#}", locate(file_name, text, breaches));
        self.check_policy(&ticket.tenant, &pipeline, at_lines).await?;
        for packed in sources.into_packs() {
            self.blobs.check_size(packed.bytes)?;
            self.blobs.put_file(&packed.hash, packed.file).await?;
            self.give_blob(&ticket.tenant, &packed.hash).await?;
        }
        self.submit(ticket, pipeline, request_hash).await
    }
}

impl PipelineFile {
    /// One without files and parameters.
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
