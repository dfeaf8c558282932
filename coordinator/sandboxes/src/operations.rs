//! Creates, pauses, resumes and kills sandboxes. [`lifecycle`] decides each change of state, and this module performs
//! the side effects. Callers wrap these futures in [`finish`](crate::Finish::finish).

use std::sync::Arc;

use longshore_core::journal::Millis;
use longshore_documents::random;
use longshore_documents::sandboxes::{Ending, OnTimeout, Phase, Place, Record, SandboxState};
use longshore_driver::request::Request;
use longshore_pipeline::TIMEOUT_MS_MAX;
use longshore_protocol::RunId;
use longshore_protocol::features::Egress;
use longshore_protocol::link::Reach;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::process::{ordered_id, wall_ms};
use longshore_service::audit::Audited;
use longshore_service::caller::Caller;
use longshore_service::policy::by_step;
use longshore_storage::store::documents::DocumentChanges;
use longshore_supervisor::calls::{Call, Cause, FileAction, Place as FilePlace, Settings};
use longshore_wire::audit::Action;
use tokio::time::Instant;

use crate::call::CallError;
use crate::launch::{Launch, Started};
use crate::lifecycle::{self, Event};
use crate::patience::Patience;
use crate::requests::{Resumption, Wanted};
use crate::run_watch::RunWatch;
use crate::snapshots::check_storable;
use crate::startup::SHELL;
use crate::templates::Template;
use crate::unwanted::unwanted;
use crate::{Sandbox, SandboxError, Sandboxes};

/// The maximum combined size of a sandbox's metadata and variables, which the leader keeps in memory.
const TEXT_BYTES_MAX: usize = 256 * 1024;

impl Sandboxes {
    /// Creates a sandbox from the template `name`, and waits until it is ready for commands.
    pub async fn create(
        self: &Arc<Self>,
        by: &Caller,
        name: &str,
        wanted: Wanted,
    ) -> Result<Arc<Sandbox>, SandboxError> {
        let extras = wanted.extras.clone().unwrap_or_default();
        let saved_name = extras.save_as.as_deref().map(str::parse).transpose()?;
        let name = extras.compose.as_deref().or(extras.dockerfile.as_deref()).unwrap_or(name);
        let (template, packs) = Box::pin(self.equipped(by, name, &extras)).await?;
        if !packs.is_empty() {
            // Check the policy before the project's files take up space.
            let Template { tenant, container, .. } = template.clone();
            self.check_launch(&Launch { tenant, template: name.to_owned(), container, egress: None }).await?;
        }
        for packed in packs {
            self.service.store_packed(&template.tenant, packed).await?;
        }
        let created = self.create_from(by, name, &template, wanted.clone()).await;
        if let (Ok(sandbox), Some(name)) = (&created, saved_name)
            && let Err(error) = self.save_template(&sandbox.record(), template.named(name)).await
        {
            return self.end(sandbox, Ending::Killed).await.and(Err(error));
        }
        if matches!(created, Err(SandboxError::FilesLost(_) | SandboxError::NotFound(_)))
            && Box::pin(self.rebuild(&template, &wanted.patience)).await?
        {
            let (rebuilt, _) = Box::pin(self.equipped(by, &template.name.to_string(), &extras)).await?;
            return Box::pin(self.create_from(by, name, &rebuilt, wanted)).await;
        }
        created
    }

    /// Creates a sandbox from a template.
    pub(crate) async fn create_from(
        self: &Arc<Self>,
        by: &Caller,
        name: &str,
        template: &Template,
        wanted: Wanted,
    ) -> Result<Arc<Sandbox>, SandboxError> {
        let began = Instant::now();
        let Wanted {
            timeout_ms,
            on_timeout,
            env,
            metadata,
            egress,
            ports,
            sizes,
            retention_ms,
            patience,
            extras,
            request_id,
        } = wanted;
        check_timeout(timeout_ms)?;
        if on_timeout == OnTimeout::Store {
            check_storable(&template.container)?;
        }
        if env.iter().chain(&metadata).map(|(name, value)| name.len() + value.len()).sum::<usize>() > TEXT_BYTES_MAX {
            return Err(SandboxError::Invalid(format!(
                "variables and metadata can have at most {TEXT_BYTES_MAX} bytes"
            )));
        }
        let mut settings = template.settings.clone();
        settings.env.extend(env);
        let id = ordered_id().simple().to_string();
        let launch = Launch {
            tenant: by.own_tenant()?,
            template: name.to_owned(),
            container: template.container.resized(sizes),
            egress: egress.filter(|it| needs_proxy(it) && !template.container.equipment.is_offline()),
        };
        let created_at_ms = wall_ms();
        let mut watch = self.submit_launch(by, &launch).await?;
        let Started { place, is_in_spare } = self.await_start(&mut watch, &launch, &patience).await?;
        let Launch { tenant, container, egress, .. } = launch;
        let record = Record {
            is_starting: template.service.is_some()
                || template.setup.is_some()
                || container.equipment.may_have_programs(),
            id,
            tenant,
            template: name.to_owned(),
            container,
            settings,
            service: template.service.clone(),
            reach: Reach { egress, revision: 0 },
            ports,
            metadata,
            token: random::hex::<32>(),
            created_at_ms,
            timeout_ms,
            on_timeout,
            retention_ms,
            lost_processes: false,
            former_runs: Vec::new(),
            request_id,
            state: lifecycle::first_state(place.clone(), timeout_ms, wall_ms()),
        };
        self.claim(&place, &record, extras.is_none()).await?;
        let sandbox = self.or_cancel(watch.run, self.insert(record).await).await?;
        self.attend_in_background(&sandbox, Some(watch));
        if let Err(error) = self.start_service(&sandbox, template.setup.as_deref(), patience.leaves()).await {
            if let Err(error) = self.end(&sandbox, Ending::Failed(error.to_string())).await {
                tracing::warn!(%error, "cannot end a sandbox whose start command failed");
            }
            return Err(error);
        }
        if patience.has_left() {
            return self.end(&sandbox, Ending::Killed).await.and(Err(SandboxError::Abandoned));
        }
        let container = if is_in_spare { "spare" } else { "new" };
        metrics::histogram!("longshore_sandbox_start_seconds", "container" => container).record(began.elapsed());
        Ok(sandbox)
    }

    /// Returns `stored`, the result of saving a sandbox's record. If saving failed, first cancels the sandbox's run,
    /// because nobody could find a sandbox without a record.
    async fn or_cancel<T>(&self, run: RunId, stored: Result<T, SandboxError>) -> Result<T, SandboxError> {
        if stored.is_err() {
            self.cancel_or_log(run).await;
        }
        stored
    }

    /// Waits until a sandbox's run has started, and frees memory for it meanwhile.
    async fn await_start(
        self: &Arc<Self>,
        watch: &mut RunWatch,
        launch: &Launch,
        patience: &Patience,
    ) -> Result<Started, SandboxError> {
        let run = watch.run;
        tokio::select! {
            biased;
            started = self.wait_for_start(watch, &launch.template) => started,
            error = self.keep_making_room(run, &launch.container, patience) => self.cancel(run).await.and(Err(error)),
        }
    }

    /// Sends a new supervisor the sandbox's settings. After an error, the sandbox's run is cancelled.
    async fn claim(&self, place: &Place, record: &Record, needs_shell: bool) -> Result<(), SandboxError> {
        let shell = Call::File(FilePlace { user: Some("0".to_owned()), path: SHELL.to_owned() }, FileAction::Stat);
        let live = live(record);
        let reach = &record.reach;
        let (has_shell, lives) = tokio::join!(self.ask_at(place, reach, &shell), self.tell_all(place, record, &live));
        let error = match (has_shell, lives) {
            (Err(CallError::Failed(failure)), _) if needs_shell && failure.cause == Cause::NotFound => {
                SandboxError::Invalid(format!(
                    "template '{}' has no {SHELL}, which runs every command",
                    record.template
                ))
            }
            (_, Err(error)) => SandboxError::NotStarted(format!(
                "{error}; check in the log of worker {} whether it can reach its --coordinator",
                place.worker
            )),
            (_, Ok(())) => return Ok(()),
        };
        self.cancel_or_log(place.claim.run).await;
        Err(error)
    }

    /// Makes a running sandbox time out `timeout_ms` from now.
    pub async fn set_timeout(&self, sandbox: &Sandbox, timeout_ms: Millis) -> Result<(), SandboxError> {
        let _turn = sandbox.turn.lock().await;
        let record = sandbox.record();
        match (record.phase(wall_ms()), record.place()) {
            (Phase::Running, Some(place)) => self.run_for(sandbox, place, timeout_ms).await,
            _ => Err(SandboxError::unusable(&record)),
        }
    }

    /// Makes a sandbox run for at least the requested timeout from now. Returns whether the sandbox was paused.
    pub async fn resume(
        self: &Arc<Self>,
        sandbox: &Arc<Sandbox>,
        resumption: Resumption,
    ) -> Result<bool, SandboxError> {
        let turn = sandbox.turn.lock().await;
        self.check_not_replaced().await?;
        self.prepare_reboot(sandbox, &resumption).await?;
        let Resumption { timeout_ms, sizes, patience, .. } = resumption;
        let record = sandbox.record();
        let now = wall_ms();
        match (record.phase(now), &record.state) {
            (Phase::Running, _) if record.remaining_ms(now) >= timeout_ms => Ok(false),
            (Phase::Ended, _) | (_, SandboxState::Ended { .. }) => Err(SandboxError::unusable(&record)),
            (phase, SandboxState::Running { place, .. } | SandboxState::Stopped { place, .. }) => {
                self.run_for(sandbox, place, timeout_ms).await.map(|()| phase == Phase::Paused)
            }
            (_, SandboxState::Stored { files, .. }) => {
                check_timeout(timeout_ms)?;
                let mut stored = Record { container: record.container.resized(sizes), ..Record::clone(&record) };
                stored.container.files = Some(files.clone());
                let launch = launch_of(&stored);
                stored.reach.egress.clone_from(&launch.egress);
                let mut watch = self.submit_launch(&Caller::acting_for(&stored.tenant), &launch).await?;
                let place = self.await_start(&mut watch, &launch, &patience).await?.place;
                let next = lifecycle::next(&stored, Event::Restart { place: place.clone(), timeout_ms }, wall_ms())?;
                self.claim(&place, &next, false).await?;
                self.or_cancel(watch.run, self.update(sandbox, next, unwanted(files, 0)).await).await?;
                drop(turn);
                Box::pin(self.start_service(sandbox, None, std::future::pending())).await.map(|()| true)
            }
        }
    }

    /// Discards the processes of a paused sandbox if the client asked for a reboot. The caller holds the `turn` lock.
    async fn prepare_reboot(&self, sandbox: &Sandbox, resumption: &Resumption) -> Result<(), SandboxError> {
        let record = sandbox.record();
        if record.phase(wall_ms()) != Phase::Paused || record.place().is_none() {
            return Ok(());
        }
        let container = record.container.resized(resumption.sizes);
        if resumption.reboots {
            // Validate the request before deleting the container, so that a refused request leaves the processes alive.
            check_timeout(resumption.timeout_ms)?;
            self.check_launch(&Launch { container, ..launch_of(&record) }).await?;
            self.store(sandbox).await
        } else if container == record.container {
            Ok(())
        } else {
            let reason = "a sandbox cannot keep its processes and change its memory or CPUs; give `on_resume` the \
                          action `reboot`";
            Err(SandboxError::Invalid(reason.to_owned()))
        }
    }

    /// Checks that a sandbox's settings are valid and that the pool's policy allows them, without submitting a run.
    async fn check_launch(&self, launch: &Launch) -> Result<(), SandboxError> {
        let pipeline = self.pipeline_of(launch, &self.service.policy().await?)?;
        longshore_pipeline::validate(&pipeline).map_err(SandboxError::Invalid)?;
        Ok(self.service.check_policy(&launch.tenant, &pipeline, by_step).await?)
    }

    /// Sets a new timeout. The supervisor enforces the timeout, so it is told before the record changes.
    async fn run_for(&self, sandbox: &Sandbox, place: &Place, timeout_ms: Millis) -> Result<(), SandboxError> {
        check_timeout(timeout_ms)?;
        let next = lifecycle::next(&sandbox.record(), Event::RunFor { timeout_ms }, wall_ms())?;
        self.or_explain(sandbox, self.tell_all(place, &next, &live(&next)).await).await?;
        self.update(sandbox, next, DocumentChanges::new()).await
    }

    /// Pauses a sandbox. Without `keeps_processes`, only its files are kept. Returns `false` if it was already paused.
    pub async fn pause(&self, sandbox: &Sandbox, keeps_processes: bool) -> Result<bool, SandboxError> {
        let _turn = sandbox.turn.lock().await;
        let record = sandbox.record();
        let place = match (record.phase(wall_ms()), record.place()) {
            (Phase::Running, Some(place)) => place,
            (Phase::Paused, _) => return Ok(false),
            _ => return Err(SandboxError::unusable(&record)),
        };
        if !keeps_processes {
            check_storable(&record.container)?;
        }
        // Store the paused state before telling the sandbox to pause. If that call is lost, the stored state causes it
        // to be sent again when the worker reconnects.
        let next = lifecycle::next(&record, Event::Pause, wall_ms())?;
        self.update(sandbox, next, DocumentChanges::new()).await?;
        self.or_explain(sandbox, self.tell_all(place, &record, &Call::Pause).await).await?;
        if keeps_processes { Ok(true) } else { self.store(sandbox).await.map(|()| true) }
    }

    /// Replaces the network destinations that a sandbox may connect to, and closes its open connections.
    pub async fn set_egress(&self, sandbox: &Sandbox, egress: Option<Egress>) -> Result<(), SandboxError> {
        let _turn = sandbox.turn.lock().await;
        let mut next = Record::clone(&sandbox.record());
        let place = next
            .place()
            .filter(|_| next.phase(wall_ms()) != Phase::Ended)
            .ok_or_else(|| SandboxError::unusable(&next))?
            .clone();
        if egress.as_ref().is_some_and(needs_proxy) && next.container.equipment.is_offline() {
            return Err(SandboxError::Invalid("the sandbox's compose file gives no service a network".to_owned()));
        }
        self.check_launch(&Launch { egress: egress.clone(), ..launch_of(&next) }).await?;
        if next.reach.egress.is_none() && egress.is_some() {
            let too_old = "a worker before 0.4.0 cannot give a sandbox a network after its start";
            if !self.or_explain(sandbox, self.open_network(&place, &next.reach).await).await? {
                return Err(SandboxError::Invalid(too_old.to_owned()));
            }
        }
        // Express "no network" as an empty allow list. The sandbox then keeps its proxy, so that network access can be
        // allowed again later.
        let egress = egress.or_else(|| next.reach.egress.as_ref().map(|_| Egress::Allow(Vec::new())));
        next.reach = Reach { egress, revision: next.reach.revision + 1 };
        self.update(sandbox, next, DocumentChanges::new()).await?;
        let told = self.ask_at(&place, &sandbox.record().reach, &Call::Usage).await.map(drop);
        self.or_explain(sandbox, told).await
    }

    /// Ends a sandbox at a client's request. Fails if the sandbox has already ended.
    pub async fn kill(&self, by: &Caller, sandbox: &Sandbox) -> Result<(), SandboxError> {
        sandbox.check_exists()?;
        // Cancel the run before locking the sandbox, because a snapshot in progress may hold the lock for a long time.
        if let Some(run) = sandbox.record().place().map(|place| place.claim.run) {
            let audited = Audited { action: Action::Cancel, run: Some(run), subject: String::new() };
            self.service.audited(by, audited, |reply| Request::Cancel { run, by: CancelledBy::User, reply }).await?;
        }
        self.end(sandbox, Ending::Killed).await
    }

    /// Deletes a sandbox's container or stored files, and records why it ended.
    pub(crate) async fn end(&self, sandbox: &Sandbox, ending: Ending) -> Result<(), SandboxError> {
        let _turn = sandbox.turn.lock().await;
        self.end_in_turn(sandbox, ending).await
    }

    pub(crate) async fn end_in_turn(&self, sandbox: &Sandbox, ending: Ending) -> Result<(), SandboxError> {
        let record = sandbox.record();
        let also = match &record.state {
            SandboxState::Ended { .. } => return Ok(()),
            SandboxState::Stored { files, .. } => unwanted(files, 0),
            SandboxState::Running { place, .. } | SandboxState::Stopped { place, .. } => {
                self.cancel(place.claim.run).await.map(|()| DocumentChanges::new())?
            }
        };
        metrics::counter!("longshore_sandboxes_ended_total", "cause" => <&'static str>::from(&ending)).increment(1);
        let ended = lifecycle::next(&record, Event::End(ending), wall_ms())?;
        self.update(sandbox, ended, also).await
    }
}

/// Whether a container needs the egress proxy. An empty allow list means no network, and so needs no proxy.
fn needs_proxy(egress: &Egress) -> bool {
    *egress != Egress::Allow(Vec::new())
}

fn launch_of(record: &Record) -> Launch {
    let egress = record.reach.egress.clone().filter(needs_proxy);
    Launch {
        tenant: record.tenant.clone(),
        template: record.template.clone(),
        container: record.container.clone(),
        egress,
    }
}

/// The call that sends a sandbox's timeout and settings to its supervisor.
pub(crate) fn live(record: &Record) -> Call {
    let for_ms = record.remaining_ms(wall_ms());
    let pauses = record.on_timeout != OnTimeout::End;
    let processors = record.container.processors().and_then(|count| count.try_into().ok());
    Call::Live { for_ms, pauses, settings: Settings { processors, ..record.settings.clone() } }
}

fn check_timeout(timeout_ms: Millis) -> Result<(), SandboxError> {
    let too_long = || SandboxError::Invalid(format!("a sandbox can run for at most {} s", TIMEOUT_MS_MAX / 1000));
    if timeout_ms > TIMEOUT_MS_MAX { Err(too_long()) } else { Ok(()) }
}
