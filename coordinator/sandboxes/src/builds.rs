//! Builds a template as a run. A client announces the build, uploads its files and starts it. The template is stored
//! once the run has passed.

use longshore_core::journal::Millis;
use longshore_core::view::{RunOutcome, StepView};
use longshore_documents::random;
use longshore_documents::sandboxes::{Container, StartCommand, read_pages};
use longshore_pipeline::{Blob, PlannedStep};
use longshore_protocol::RunId;
use longshore_protocol::features::Sandbox;
use longshore_protocol::process::wall_ms;
use longshore_service::ServiceError;
use longshore_service::blobs::Incoming;
use longshore_service::caller::Caller;
use longshore_storage::blobs::BlobKind;
use longshore_storage::logs::reader::LogReader;
use longshore_storage::store::documents::{Collection, DocumentChanges, Kind};
use longshore_storage::store::log_rows::Selection;
use longshore_supervisor::calls::Settings;
use longshore_wire::format;
use longshore_wire::logs::event::{LogEvent, LogLine};
use serde::{Deserialize, Serialize};

use crate::bare_image::{BareImage, PROBE, SLOW_TO_OPEN};
use crate::build_steps::{FIRST_STEP, LAST_STEP};
use crate::launch::pipeline;
use crate::recipe::Recipe;
use crate::table::id_part;
use crate::templates::{Source, Template, TemplateName, is_base, not_found};
use crate::{SandboxError, Sandboxes, expansion};

/// How long a build and its uploaded files are remembered. A blob that no run uses is also kept for a day.
const KEEP_MS: Millis = 24 * 60 * 60 * 1000;

/// How long an upload URL is valid.
const UPLOAD_MS: Millis = 60 * 60 * 1000;

/// The number of build log lines after which no more are read for one response.
const LINES_MAX: usize = 1000;

/// The names and limits of a template, which a client announces before it sends the recipe.
#[derive(Clone, Serialize, Deserialize)]
pub struct BuildOrder {
    /// The names under which the template will be stored: one `NAME:TAG` for each tag.
    pub names: Vec<TemplateName>,
    /// The memory limit of the template's sandboxes. `None` means the operator's default.
    pub memory_bytes: Option<u64>,
    /// The CPU limit of the template's sandboxes. `None` means no limit.
    pub cpus: Option<f64>,
    /// If set, only those names are stored that still mean this earlier build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<RunId>,
}

#[derive(Serialize, Deserialize)]
struct Build {
    run: RunId,
    tenant: String,
    order: BuildOrder,
    /// The data of a build in progress. It is set from the start of the build until the template is stored.
    open: Option<Started>,
    /// Why the build has failed before its run was submitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    refusal: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Started {
    recipe: Recipe,
    settings: Settings,
    service: Option<StartCommand>,
    /// The preliminary run that [expands](expansion) the variables in the recipe and resolves its image. INVARIANT:
    /// `settings` is valid only when this field is `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expansion: Option<RunId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    bare: Option<BareImage>,
}

/// A stored permission to upload files for a template build.
#[derive(Serialize, Deserialize)]
struct Upload {
    tenant: String,
    name: String,
    until_ms: Millis,
}

/// The builds of templates, by the id of their run.
struct Builds;

impl Collection for Builds {
    const KIND: Kind = Kind::TemplateBuild;
    type Value = Build;
    type Key<'a> = RunId;

    fn id(run: Self::Key<'_>) -> String {
        run.0.simple().to_string()
    }
}

/// The permissions to upload files, by the secret in the upload URL.
struct Uploads;

impl Collection for Uploads {
    const KIND: Kind = Kind::BuildUpload;
    type Value = Upload;
    type Key<'a> = &'a str;

    fn id(secret: Self::Key<'_>) -> String {
        id_part(secret)
    }
}

/// Identifies uploaded files by their tenant and the name that the client gave them.
struct FilesKey<'a> {
    tenant: &'a str,
    name: &'a str,
}

/// The blobs that clients have uploaded for `COPY` instructions.
struct BuildFiles;

impl Collection for BuildFiles {
    const KIND: Kind = Kind::BuildFiles;
    type Value = Blob;
    type Key<'a> = FilesKey<'a>;

    fn id(key: Self::Key<'_>) -> String {
        format!("{}/{}", id_part(key.tenant), id_part(key.name))
    }
}

/// The progress of a template's build.
pub enum BuildState {
    /// The build was announced and is waiting for its recipe.
    Waiting,
    /// The build is running.
    Building,
    /// The build has passed, and the template is stored.
    Ready,
    /// The build has failed.
    Failed {
        /// The failed step: `base`, `finalize`, or the number of an instruction.
        step: String,
        /// The error message for the user.
        reason: String,
    },
}

impl Sandboxes {
    /// Registers a build whose recipe will follow, and returns its id.
    pub async fn announce_build(&self, tenant: String, order: BuildOrder) -> Result<RunId, SandboxError> {
        let build = Build { run: RunId::new(), tenant, order, open: None, refusal: None };
        Ok(self.service.save(document(&build)).await.map(|()| build.run)?)
    }

    /// The files that a tenant has uploaded under a name.
    pub async fn build_files(&self, tenant: &str, name: &str) -> Result<Option<Blob>, SandboxError> {
        let Some((hash, _)) = self.service.store.get::<BuildFiles>(FilesKey { tenant, name }).await? else {
            return Ok(None);
        };
        Ok(self.service.renew_blob(tenant, &hash).await?.map(|bytes| (hash, bytes)))
    }

    /// Returns a secret that allows one upload of build files under `name`.
    pub async fn allow_upload(&self, tenant: String, name: String) -> Result<String, SandboxError> {
        let secret = random::hex::<32>();
        let upload = Upload { tenant, name, until_ms: wall_ms() + UPLOAD_MS };
        self.service.save(Uploads::put(&secret, &upload, Some(upload.until_ms))).await?;
        Ok(secret)
    }

    /// Stores an uploaded tar archive, if the tenant's storage limit allows it.
    pub async fn upload(&self, secret: &str, tar: Incoming) -> Result<(), SandboxError> {
        let upload = self.service.store.get::<Uploads>(secret).await?;
        let Upload { tenant, name, .. } =
            upload.filter(|it| wall_ms() < it.until_ms).ok_or(ServiceError::NotFound("upload"))?;
        let hash = self
            .service
            .receive(self.service.limit_of(&Caller::acting_for(&tenant)).await, None, BlobKind::Source, tar)
            .await?;
        self.service.give_blob(&tenant, &hash).await?;
        let key = FilesKey { tenant: &tenant, name: &name };
        let mut changes = BuildFiles::put(key, &(hash, 0), Some(wall_ms() + KEEP_MS));
        changes.extend(Uploads::delete(secret));
        Ok(self.service.save(changes).await?)
    }

    /// Returns a template's recipe, so that a new build can add instructions to it.
    pub async fn recipe_of(&self, tenant: &str, name: &str) -> Result<Recipe, SandboxError> {
        match self.stored_template(tenant, name).await?.map(|template| template.source) {
            Some(Source::Build(_, recipe)) => Ok(recipe),
            Some(Source::Saved(_)) => {
                Err(SandboxError::Invalid(format!("'{name}' has no instructions that a build could continue")))
            }
            Some(_) => {
                Err(SandboxError::Invalid(format!("'{name}' is a snapshot, and a build cannot start from a snapshot")))
            }
            None if is_base(name) => Ok(Recipe { image: self.config.image.clone(), instructions: Vec::new() }),
            None => Err(not_found(name)),
        }
    }

    /// Starts an announced build. `service` is the background command of the template's sandboxes.
    pub async fn start_build(
        &self,
        by: &Caller,
        run: RunId,
        recipe: Recipe,
        service: Option<StartCommand>,
    ) -> Result<(), SandboxError> {
        let mut build = self.build(&by.own_tenant()?, run).await?;
        let first_run = build.open.as_ref().and_then(|started| started.expansion).unwrap_or(run);
        if build.refusal.is_some() || self.service.store.summary(first_run).await?.is_some() {
            return Err(SandboxError::Invalid(format!("build {run} was started before")));
        }
        recipe.check().map_err(SandboxError::Invalid)?;
        let script = expansion::script(&recipe);
        let script = if recipe.adds_nothing() { Some(script.unwrap_or_default() + PROBE) } else { script };
        let (steps, settings) = match &script {
            Some(script) => (self.expansion_steps(&recipe, script), Settings::default()),
            None => self.steps_of(&recipe, self.service.policy().await?.of(&self.config.pool)),
        };
        let expansion = script.map(|_| RunId::new());
        build.open = Some(Started { recipe, settings, service, expansion, bare: None });
        self.service.save(document(&build)).await?;
        self.open_builds.lock().insert(run);
        self.submit_steps(by, expansion.unwrap_or(run), &build.order, steps).await
    }

    async fn submit_steps(
        &self,
        by: &Caller,
        run: RunId,
        order: &BuildOrder,
        mut steps: Vec<PlannedStep>,
    ) -> Result<(), SandboxError> {
        // Until the next heartbeat, the cache would offer the lost snapshot again.
        if let Some((last, lost)) = steps.last_mut().zip(order.replaces) {
            last.spec.env.insert("LONGSHORE_REPLACES".to_owned(), lost.to_string());
        }
        let name = order.names.first().map_or_default(ToString::to_string);
        self.submit(by, run, pipeline("template", Sandbox::TEMPLATE_LABEL, &name, steps)).await.map(drop)
    }

    /// Checks the preliminary run that expands the recipe's variables. If that run has passed, submits the run that
    /// builds the template. This is idempotent.
    async fn advance_expansion(&self, mut build: Build, run: RunId) -> Result<BuildState, SandboxError> {
        let Some((state, started)) = self.service.store.run(run).await?.zip(build.open.take()) else {
            return Ok(BuildState::Waiting);
        };
        match state.view.summary.outcome {
            None => return Ok(BuildState::Building),
            Some(RunOutcome::Passed) => {}
            Some(_) => return Ok(failure(run, &state.view.steps)),
        }
        let outputs = state.view.steps.first().and_then(|step| step.outputs.as_ref());
        let literal = expansion::apply(&started.recipe, |name| outputs?.values.get(name));
        let submitted = async {
            let literal = literal.map_err(SandboxError::Invalid)?;
            let (steps, settings) = self.steps_of(&literal, self.service.policy().await?.of(&self.config.pool));
            let is_slow =
                literal.ends_as_default_user() && outputs.is_some_and(|it| it.values.contains_key(SLOW_TO_OPEN));
            let bare = if is_slow { None } else { self.bare_image(&literal, run).await? };
            // Every build has a run, whose id names it.
            let steps = if bare.is_some() { self.expansion_steps(&literal, PROBE) } else { steps };
            self.submit_steps(&Caller::acting_for(&build.tenant), build.run, &build.order, steps)
                .await
                .map(|()| (settings, bare))
        };
        match submitted.await {
            Ok((settings, bare)) => build.open = Some(Started { settings, bare, expansion: None, ..started }),
            // The tenant has reached its limit of runs. Report the build as still running, so that the submission is
            // retried when the build is next polled.
            Err(SandboxError::NoRoom(_)) => return Ok(BuildState::Building),
            Err(SandboxError::Service(error)) if error.is_temporary() => return Err(error.into()),
            Err(error) => build.refusal = Some(error.to_string()),
        }
        self.service.save(document(&build)).await?;
        Ok(BuildState::Building)
    }

    /// Returns a build's progress, and stores its template if the build has just passed.
    pub async fn build_state(&self, tenant: &str, run: RunId) -> Result<BuildState, SandboxError> {
        self.advance_build(self.build(tenant, run).await?).await
    }

    /// Returns the next log lines of all the build's steps, after the first `skipped` lines.
    pub async fn build_log(&self, run: RunId, skipped: usize) -> Result<Vec<LogLine>, SandboxError> {
        let selection = Selection { run, execution: None, attempt: None };
        let mut reader = LogReader::new(self.service.store.clone(), self.service.chunks.clone(), selection);
        let mut lines = Vec::new();
        let mut seen = 0;
        while lines.len() < LINES_MAX {
            let page = reader.next_lines().await.map_err(ServiceError::from)?;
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

    /// Stores the templates of builds that have passed while no client was polling them.
    pub(crate) async fn finish_builds(&self) -> Result<(), SandboxError> {
        let open = self.open_builds.lock().clone();
        for run in open {
            let is_open = match self.service.store.get::<Builds>(run).await? {
                Some(build) => matches!(self.advance_build(build).await?, BuildState::Waiting | BuildState::Building),
                None => false,
            };
            if !is_open {
                self.open_builds.lock().remove(&run);
            }
        }
        Ok(())
    }

    pub(crate) async fn load_open_builds(&self) -> Result<(), SandboxError> {
        let all = read_pages::<Builds>(&*self.service.store, "", |build| Builds::id(build.run)).await?;
        self.open_builds.lock().extend(all.iter().filter(|build| build.open.is_some()).map(|build| build.run));
        Ok(())
    }

    async fn build(&self, tenant: &str, run: RunId) -> Result<Build, SandboxError> {
        let found = self.service.store.get::<Builds>(run).await?;
        found
            .filter(|build| build.tenant == tenant)
            .ok_or_else(|| SandboxError::NotFound(format!("build {run} not found")))
    }

    async fn advance_build(&self, mut build: Build) -> Result<BuildState, SandboxError> {
        if let Some(reason) = build.refusal {
            return Ok(BuildState::Failed { step: FIRST_STEP.to_owned(), reason });
        }
        if let Some(run) = build.open.as_ref().and_then(|started| started.expansion) {
            return self.advance_expansion(build, run).await;
        }
        let Some(state) = self.service.store.run(build.run).await? else { return Ok(BuildState::Waiting) };
        let view = state.view;
        match view.summary.outcome {
            // Keep reporting `Building` until the run is marked as done, because its log can still grow until then.
            Some(_) if !self.service.store.summary(build.run).await?.is_some_and(|(_, is_done)| is_done) => {
                Ok(BuildState::Building)
            }
            None => Ok(BuildState::Building),
            Some(RunOutcome::Passed) => {
                let Some(Started { recipe, mut settings, service, bare, .. }) = build.open.take() else {
                    return Ok(BuildState::Ready);
                };
                // If the last step reports values for the environment variables, use them. This is for builds that an
                // older coordinator started, which expand their variables in the last step.
                let values = view.steps.last().and_then(|step| step.outputs.as_ref()).map(|outputs| &outputs.values);
                for (name, value) in &mut settings.env {
                    values
                        .and_then(|values| values.get(&format!("env_{name}")))
                        .inspect(|expanded| value.clone_from(expanded));
                }
                let (image, files) = if let Some(bare) = &bare {
                    (bare.reference.clone(), None)
                } else {
                    let by = Caller::acting_for(&build.tenant);
                    self.files_of_step(&by, build.run, LAST_STEP.into())
                        .await
                        .map(|(image, files)| (image, Some(files)))?
                };
                let BuildOrder { mut names, memory_bytes, cpus, replaces } = build.order.clone();
                if let Some((lost, first)) = replaces.zip(names.first()) {
                    names = self.names_of_build(&build.tenant, &first.name, lost).await?;
                }
                if names.is_empty() {
                    return Ok(self.service.save(document(&build)).await.map(|()| BuildState::Ready)?);
                }
                let container = Container {
                    image,
                    files,
                    memory_bytes: memory_bytes.unwrap_or(self.config.memory_bytes),
                    cpus,
                    equipment: Box::default(),
                };
                let template = |name| Template {
                    tenant: build.tenant.clone(),
                    name,
                    created_at_ms: wall_ms(),
                    container: container.clone(),
                    settings: settings.clone(),
                    service: service.clone(),
                    setup: bare.as_ref().map(|bare| bare.setup.clone()),
                    source: Source::Build(build.run, recipe.clone()),
                };
                self.pin(build.run, true).await?;
                self.set_templates(&names.into_iter().map(template).collect::<Vec<_>>(), document(&build)).await?;
                Ok(BuildState::Ready)
            }
            Some(_) => Ok(failure(build.run, &view.steps)),
        }
    }
}

fn failure(run: RunId, steps: &[StepView]) -> BuildState {
    let failed = steps.iter().find(|step| step.outcome.as_ref().is_some_and(|it| !it.is_passed()));
    let outcome = failed.and_then(|step| step.outcome.as_ref()).map_or_default(format::outcome);
    // Strip a suffix such as `-user` from the step's name, because the SDKs expect only the instruction's number.
    let step = failed.and_then(|step| step.step.as_str().split('-').next()).unwrap_or(LAST_STEP).to_owned();
    let reason = format!("step {step} of the build: {outcome}; `longshore logs {}` prints its log", run.short());
    BuildState::Failed { step, reason }
}

fn document(build: &Build) -> DocumentChanges {
    Builds::put(build.run, build, Some(wall_ms() + KEEP_MS))
}
