//! Builds a template as a run: announced, given its files, started, and named once it has passed.

use axum::body::Body;
use longshore_core::journal::Millis;
use longshore_core::view::RunOutcome;
use longshore_pipeline::Blob;
use longshore_protocol::process::wall_ms;
use longshore_protocol::{Outcome, RunId};
use longshore_supervisor::calls::Settings;
use serde::{Deserialize, Serialize};

use super::launch::pipeline;
use super::recipe::{LAST_STEP, value_name};
use super::record::{Container, Service};
use super::table::{id_part, read_pages};
use super::templates::{Source, is_base, not_found};
use super::{Recipe, SandboxError, Sandboxes, Template, TemplateName};
use crate::api::ApiError;
use crate::api::auth::Caller;
use crate::blobs::BlobKind;
use crate::logs::event::{LogEvent, LogLine};
use crate::logs::reader::LogReader;
use crate::random;
use crate::store::documents::{Document, DocumentChanges, Kind};
use crate::store::log_rows::Selection;

/// The label of a build's run. Its value is the template.
const LABEL: &str = "longshore.template";

/// How long a build can be asked about, and its files are known. A blob that no run has stays for a day.
const KEEP_MS: Millis = 24 * 60 * 60 * 1000;

/// How long the address for an upload works.
const UPLOAD_MS: Millis = 60 * 60 * 1000;

/// Of one answer.
const LINES_MAX: usize = 1000;

/// What a template is to be, before its recipe is known.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct BuildOrder {
    /// One name with its tags.
    pub(crate) names: Vec<TemplateName>,
    pub(crate) memory_bytes: Option<u64>,
    pub(crate) cpus: Option<f64>,
}

#[derive(Serialize, Deserialize)]
struct Build {
    run: RunId,
    tenant: String,
    order: BuildOrder,
    /// From its start until the template is stored.
    open: Option<Started>,
}

#[derive(Serialize, Deserialize)]
struct Started {
    recipe: Recipe,
    settings: Settings,
    service: Option<Service>,
}

/// The document that allows an upload.
#[derive(Serialize, Deserialize)]
struct Upload {
    tenant: String,
    name: String,
    until_ms: Millis,
}

pub(crate) enum BuildState {
    /// For its recipe.
    Waiting,
    Building,
    Ready,
    /// The step is `base`, `finalize`, or the number of an instruction.
    Failed {
        step: String,
        reason: String,
    },
}

impl Sandboxes {
    /// Returns the build's id.
    pub(crate) async fn announce_build(&self, tenant: String, order: BuildOrder) -> Result<RunId, SandboxError> {
        let build = Build { run: RunId::new(), tenant, order, open: None };
        Ok(self.api.save(document(&build)).await.map(|()| build.run)?)
    }

    /// The files that a tenant has uploaded under a name.
    pub(crate) async fn build_files(&self, tenant: &str, name: &str) -> Result<Option<Blob>, SandboxError> {
        let Some((hash, _)) = self.api.store.read::<Blob>(Kind::BuildFiles, &files_id(tenant, name)).await? else {
            return Ok(None);
        };
        Ok(self.api.renew_blob(tenant, &hash).await?.map(|bytes| (hash, bytes)))
    }

    /// Returns the secret with which such files are uploaded.
    pub(crate) async fn allow_upload(&self, tenant: String, name: String) -> Result<String, SandboxError> {
        let (secret, upload) = (random::hex::<32>(), Upload { tenant, name, until_ms: wall_ms() + UPLOAD_MS });
        let document = Document::of(&upload, Some(upload.until_ms));
        Ok(self.api.save([((Kind::BuildUpload, id_part(&secret)), Some(document))].into()).await.map(|()| secret)?)
    }

    /// Stores a tar, within its tenant's limit.
    pub(crate) async fn upload(&self, secret: &str, tar: Body) -> Result<(), SandboxError> {
        let upload = self.api.store.read::<Upload>(Kind::BuildUpload, &id_part(secret)).await?;
        let Upload { tenant, name, .. } =
            upload.filter(|it| wall_ms() < it.until_ms).ok_or(ApiError::NotFound("upload"))?;
        let hash = self
            .api
            .receive(self.api.limit_of(&Caller::acting_for(&tenant)).await, None, BlobKind::Source, tar)
            .await?;
        self.api.give_blob(&tenant, &hash).await?;
        let files = Document::of(&(hash, 0), Some(wall_ms() + KEEP_MS));
        let changes =
            [((Kind::BuildFiles, files_id(&tenant, &name)), Some(files)), ((Kind::BuildUpload, id_part(secret)), None)];
        Ok(self.api.save(changes.into()).await?)
    }

    /// The recipe that a build from another template continues.
    pub(crate) async fn recipe_of(&self, tenant: &str, name: &str) -> Result<Recipe, SandboxError> {
        match self.stored_template(tenant, name).await?.map(|template| template.source) {
            Some(Source::Build(_, recipe)) => Ok(recipe),
            Some(_) => {
                Err(SandboxError::Invalid(format!("'{name}' is a snapshot, and a build starts from no snapshot")))
            }
            None if is_base(name) => Ok(Recipe { image: self.config.image.clone(), instructions: Vec::new() }),
            None => Err(not_found(name)),
        }
    }

    /// `service` has the template's background command, and the one that says when that is ready.
    pub(crate) async fn start_build(
        &self,
        by: &Caller,
        run: RunId,
        recipe: Recipe,
        service: Option<(String, Option<String>)>,
    ) -> Result<(), SandboxError> {
        let mut build = self.build(&by.own_tenant()?, run).await?;
        if self.api.store.summary(run).await?.is_some() {
            return Err(SandboxError::Invalid(format!("build {run} was started before")));
        }
        recipe.check().map_err(SandboxError::Invalid)?;
        let (mut steps, settings) = self.steps_of(&recipe, self.api.policy().await?.of(&self.config.pool));
        if let Some(wrong) = settings.workdir.iter().find(|path| path.contains('$')) {
            return Err(SandboxError::Invalid(format!(
                "the working directory `{wrong}` has a variable; write its value"
            )));
        }
        for step in &mut steps {
            step.queue_timeout_ms = Some(KEEP_MS / 2);
        }
        let name = build.order.names.first().map(ToString::to_string).unwrap_or_default();
        build.open =
            Some(Started { recipe, settings, service: service.map(|(start, ready)| Service { start, ready }) });
        self.api.save(document(&build)).await?;
        self.submit(by, run, pipeline("template", (LABEL, &name), steps)).await.map(drop)
    }

    pub(crate) async fn build_state(&self, tenant: &str, run: RunId) -> Result<BuildState, SandboxError> {
        self.advance_build(self.build(tenant, run).await?).await
    }

    /// Some lines of all its steps, after the first `skipped`.
    pub(crate) async fn build_log(&self, run: RunId, skipped: usize) -> Result<Vec<LogLine>, SandboxError> {
        let selection = Selection { run, execution: None, attempt: None };
        let (mut reader, mut lines, mut seen) =
            (LogReader::new(self.api.store.clone(), self.api.chunks.clone(), selection), Vec::new(), 0);
        while lines.len() < LINES_MAX {
            let page = reader.next_lines().await.map_err(ApiError::from)?;
            if page.is_empty() {
                break;
            }
            for line in page
                .into_iter()
                .filter_map(|(_, event)| if let LogEvent::Line(line) = event { Some(line) } else { None })
            {
                seen += 1;
                lines.extend((seen > skipped).then_some(line));
            }
        }
        Ok(lines)
    }

    /// Stores the templates of those that have passed while nobody asked.
    pub(super) async fn finish_builds(&self) -> Result<(), SandboxError> {
        let all = read_pages(&*self.api.store, (Kind::TemplateBuild, ""), |it: &Build| build_id(it.run)).await?;
        for build in all.into_iter().filter(|build| build.open.is_some()) {
            self.advance_build(build).await?;
        }
        Ok(())
    }

    async fn build(&self, tenant: &str, run: RunId) -> Result<Build, SandboxError> {
        let found = self.api.store.read::<Build>(Kind::TemplateBuild, &build_id(run)).await?;
        found
            .filter(|build| build.tenant == tenant)
            .ok_or_else(|| SandboxError::NotFound(format!("build {run} not found")))
    }

    async fn advance_build(&self, mut build: Build) -> Result<BuildState, SandboxError> {
        let Some(state) = self.api.store.run(build.run).await? else { return Ok(BuildState::Waiting) };
        let view = state.view;
        match view.summary.outcome {
            // Until then its log may grow.
            Some(_) if !self.api.store.summary(build.run).await?.is_some_and(|(_, is_done)| is_done) => {
                Ok(BuildState::Building)
            }
            None => Ok(BuildState::Building),
            Some(RunOutcome::Passed) => {
                let Some(Started { recipe, mut settings, service }) = build.open.take() else {
                    return Ok(BuildState::Ready);
                };
                let values = view.steps.last().and_then(|step| step.outputs.as_ref()).map(|outputs| &outputs.values);
                for (name, value) in &mut settings.env {
                    values
                        .and_then(|values| values.get(&value_name(name)))
                        .inspect(|expanded| value.clone_from(expanded));
                }
                let (image, files) =
                    self.files_of_step(&Caller::acting_for(&build.tenant), build.run, LAST_STEP.into()).await?;
                let BuildOrder { names, memory_bytes, cpus } = build.order.clone();
                let container = Container {
                    image,
                    files: Some(files),
                    memory_bytes: memory_bytes.unwrap_or(self.config.memory_bytes),
                    cpus,
                };
                let template = |name| Template {
                    tenant: build.tenant.clone(),
                    name,
                    created_at_ms: wall_ms(),
                    container: container.clone(),
                    settings: settings.clone(),
                    service: service.clone(),
                    source: Source::Build(build.run, recipe.clone()),
                };
                self.pin(build.run, true).await?;
                self.set_templates(&names.into_iter().map(template).collect::<Vec<_>>(), document(&build)).await?;
                Ok(BuildState::Ready)
            }
            Some(_) => {
                let failed = view.steps.iter().find(|step| step.outcome.as_ref().is_some_and(|it| !it.is_passed()));
                let outcome = failed.and_then(|step| step.outcome.as_ref()).map(Outcome::to_string).unwrap_or_default();
                let step = failed.map_or(LAST_STEP, |step| step.step.as_str()).to_owned();
                let reason =
                    format!("step {step} of the build: {outcome}; `longshore logs {}` prints its log", build.run);
                Ok(BuildState::Failed { step, reason })
            }
        }
    }
}

fn document(build: &Build) -> DocumentChanges {
    [((Kind::TemplateBuild, build_id(build.run)), Some(Document::of(build, Some(wall_ms() + KEEP_MS))))].into()
}

fn build_id(run: RunId) -> String {
    run.0.simple().to_string()
}

fn files_id(tenant: &str, name: &str) -> String {
    format!("{}/{}", id_part(tenant), id_part(name))
}
