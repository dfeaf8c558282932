//! A sandbox from its creation to its end. Callers let the term [`finish`](crate::term::Term::finish) these futures.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use longshore_core::journal::Millis;
use longshore_documents::random;
use longshore_documents::sandboxes::StartCommand;
use longshore_documents::sandboxes::{Ending, OnTimeout, Phase, Place, Ports, Record, Sizes, State};
use longshore_driver::request::Request;
use longshore_pipeline::TIMEOUT_MS_MAX;
use longshore_protocol::RunId;
use longshore_protocol::features::Egress;
use longshore_protocol::link::Reach;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::process::{ordered_id, wall_ms};
use longshore_service::caller::Caller;
use longshore_service::policy::by_step;
use longshore_storage::store::documents::DocumentChanges;
use longshore_supervisor::calls::{Call, Cause, FileAction, Place as FilePlace, Settings, Start};
use longshore_supervisor::wire::Status;
use longshore_wire::audit::Action;
use tokio::time::{Instant, sleep};

use crate::call::CallError;
use crate::launch::Launch;
use crate::patience::Patience;
use crate::snapshots::unwanted;
use crate::templates::{Source, Template};
use crate::{Sandbox, SandboxError, Sandboxes};

/// Clients start every command with it.
const SHELL: &str = "/bin/bash";

/// Of metadata and variables together. The leader keeps them in memory.
const TEXT_BYTES_MAX: usize = 256 * 1024;

/// How long a template's service may take to get ready, and how often it is asked.
const READY_MAX: Duration = Duration::from_secs(50);
const READY_PAUSE: Duration = Duration::from_millis(100);

const READY_TOOLS: &str = include_str!("scripts/ready-tools.sh");

/// What somebody wants of a new sandbox.
#[derive(Clone)]
pub struct Wanted {
    pub timeout_ms: Millis,
    pub on_timeout: OnTimeout,
    pub env: BTreeMap<String, String>,
    pub metadata: BTreeMap<String, String>,
    /// `None`: no network.
    pub egress: Option<Egress>,
    pub ports: Ports,
    pub sizes: Sizes,
    pub retention_ms: Option<Millis>,
    pub patience: Patience,
}

/// How a paused sandbox is resumed. A sandbox that is running takes only the timeout.
pub struct Resumption {
    pub timeout_ms: Millis,
    /// Whether the sandbox starts anew from its files, even if its processes were kept.
    pub reboots: bool,
    pub sizes: Sizes,
    pub patience: Patience,
}

impl Sandboxes {
    pub async fn create(
        self: &Arc<Self>,
        by: &Caller,
        name: &str,
        wanted: Wanted,
    ) -> Result<Arc<Sandbox>, SandboxError> {
        let template = self.template(by, name).await?;
        let created = self.create_from(by, (name, &template), wanted, true).await;
        if let (Err(SandboxError::FilesLost(_)), Source::Build(..)) = (&created, &template.source) {
            // Clients build a template only if it has no name.
            self.remove_template(&template).await?;
        }
        created
    }

    /// `takes_spares`: whether more are likely to start from the same.
    pub(crate) async fn create_from(
        self: &Arc<Self>,
        by: &Caller,
        (name, template): (&str, &Template),
        wanted: Wanted,
        takes_spares: bool,
    ) -> Result<Arc<Sandbox>, SandboxError> {
        let began = Instant::now();
        let Wanted { timeout_ms, on_timeout, env, metadata, egress, ports, sizes, retention_ms, patience } = wanted;
        check_timeout(timeout_ms)?;
        if env.iter().chain(&metadata).map(|(name, value)| name.len() + value.len()).sum::<usize>() > TEXT_BYTES_MAX {
            return Err(SandboxError::Invalid(format!("variables and metadata have at most {TEXT_BYTES_MAX} bytes")));
        }
        let mut settings = template.settings.clone();
        settings.env.extend(env);
        let mut record = Record {
            id: ordered_id().simple().to_string(),
            tenant: by.own_tenant()?,
            template: name.to_owned(),
            container: template.container.resized(sizes),
            settings,
            service: template.service.clone(),
            reach: Reach { egress, revision: 0 },
            ports,
            metadata,
            token: random::hex::<32>(),
            created_at_ms: wall_ms(),
            until_ms: 0,
            timeout_ms,
            on_timeout,
            retention_ms,
            lost_processes: false,
            state: State::Ended(Ending::Killed),
        };
        let launch = launch_of(&record);
        record.reach.egress.clone_from(&launch.egress);
        let spare = takes_spares.then(|| self.take_spare(&launch)).flatten();
        let claimed = match spare {
            Some(run) => self.claim_spare(by, run, &launch, &mut record, &patience).await?,
            None => false,
        };
        if !claimed {
            let run = self.submit_launch(by, &launch, 0).await?;
            self.claim(run, &mut record, &patience).await?;
        }
        let place = record.place().cloned();
        let sandbox = self.or_cancel(place, self.insert(record).await).await?;
        if takes_spares && !patience.has_left() {
            self.restock(&launch);
        }
        if let Err(error) = self.start_service(&sandbox).await {
            drop(self.end(&sandbox, Ending::Failed(error.to_string())).await);
            return Err(error);
        }
        if patience.has_left() {
            return self.end(&sandbox, Ending::Killed).await.and(Err(SandboxError::Abandoned));
        }
        let container = if claimed { "spare" } else { "new" };
        metrics::histogram!("longshore_sandbox_start_seconds", "container" => container).record(began.elapsed());
        Ok(sandbox)
    }

    /// `false` if the spare is of no use.
    async fn claim_spare(
        self: &Arc<Self>,
        by: &Caller,
        run: RunId,
        launch: &Launch,
        record: &mut Record,
        patience: &Patience,
    ) -> Result<bool, SandboxError> {
        // The policy may have changed since it was started, and the audit log does not have it yet.
        self.check_launch(launch).await?;
        match self.claim(run, record, patience).await {
            Ok(()) if by.holder().is_some() => {
                let deed = (Action::Submit, Some(run), "sandbox".to_owned());
                let changes = DocumentChanges::new();
                let noted = self.service.audited(by, deed, |reply| Request::Documents { changes, reply }).await;
                self.or_cancel(record.place().cloned(), noted.map(|()| true).map_err(SandboxError::from)).await
            }
            Err(error @ (SandboxError::NoRoom(_) | SandboxError::Abandoned))
                if patience.is_due() || patience.has_left() =>
            {
                Err(error)
            }
            claimed => Ok(claimed.is_ok()),
        }
    }

    /// Ends a sandbox that was claimed and could not be stored: nobody would find it.
    async fn or_cancel<T>(&self, place: Option<Place>, stored: Result<T, SandboxError>) -> Result<T, SandboxError> {
        if let (Some(place), Err(_)) = (place, &stored) {
            drop(self.cancel(place.claim.run).await);
        }
        stored
    }

    /// Waits for a run's start, and makes it the record's.
    async fn claim(self: &Arc<Self>, run: RunId, record: &mut Record, patience: &Patience) -> Result<(), SandboxError> {
        let place = tokio::select! {
            biased;
            started = self.wait_for_start(run, &record.template) => started?,
            error = self.keep_making_room(run, &record.container, patience) => {
                return self.cancel(run).await.and(Err(error));
            }
        };
        record.until_ms = wall_ms() + record.timeout_ms;
        record.state = State::Running(place.clone());
        let shell = Call::File(FilePlace { user: Some("0".to_owned()), path: SHELL.to_owned() }, FileAction::Stat);
        let live = live(record);
        let reach = &record.reach;
        let (has_shell, lives) = tokio::join!(self.ask_at(&place, reach, &shell), self.ask_at(&place, reach, &live));
        let error = match (has_shell, lives) {
            (Err(CallError::Failed(failure)), _) if failure.cause == Cause::NotFound => SandboxError::Invalid(format!(
                "template '{}' has no {SHELL}, which runs every command",
                record.template
            )),
            (_, Err(error)) => SandboxError::NotStarted(format!(
                "{error}; the log of worker {} says whether it reaches its --coordinator",
                place.worker
            )),
            (_, Ok(_)) => return Ok(()),
        };
        drop(self.cancel(run).await);
        Err(error)
    }

    async fn start_service(self: &Arc<Self>, sandbox: &Arc<Sandbox>) -> Result<(), SandboxError> {
        let Some(StartCommand { start, ready }) = sandbox.record().service.clone() else { return Ok(()) };
        let give_up = Instant::now() + READY_MAX;
        self.start(Arc::clone(sandbox), script(&start, None)).await?;
        let Some(ready) = ready else { return Ok(()) };
        let check = format!("{READY_TOOLS}{ready}");
        while Instant::now() < give_up {
            let left = u64::try_from(give_up.duration_since(Instant::now()).as_millis()).ok();
            if self.start(Arc::clone(sandbox), script(&check, left)).await?.finish().await?.status == Status::Code(0) {
                return Ok(());
            }
            sleep(READY_PAUSE).await;
        }
        Err(SandboxError::Invalid(format!("the template's `{ready}` did not pass within {} s", READY_MAX.as_secs())))
    }

    /// Lets a sandbox that runs go on for so long from now.
    pub async fn set_timeout(&self, sandbox: &Sandbox, timeout_ms: Millis) -> Result<(), SandboxError> {
        let _turn = sandbox.turn.lock().await;
        let record = sandbox.record();
        match (record.phase(wall_ms()), record.place()) {
            (Phase::Running, Some(place)) => self.run_for(sandbox, place, timeout_ms).await,
            _ => Err(SandboxError::unusable(&record)),
        }
    }

    /// Lets a sandbox run for at least so long from now. Returns whether it was paused.
    pub async fn resume(
        self: &Arc<Self>,
        sandbox: &Arc<Sandbox>,
        resumption: Resumption,
    ) -> Result<bool, SandboxError> {
        let turn = sandbox.turn.lock().await;
        self.prepare_reboot(sandbox, &resumption).await?;
        let Resumption { timeout_ms, sizes, patience, .. } = resumption;
        let record = sandbox.record();
        let now = wall_ms();
        match (record.phase(now), &record.state) {
            (Phase::Running, _) if record.until_ms >= now.saturating_add(timeout_ms) => Ok(false),
            (Phase::Ended, _) | (_, State::Ended(_)) => Err(SandboxError::unusable(&record)),
            (phase, State::Running(place) | State::Stopped(place)) => {
                self.run_for(sandbox, place, timeout_ms).await.map(|()| phase == Phase::Paused)
            }
            (_, State::Stored(files)) => {
                check_timeout(timeout_ms)?;
                let mut next =
                    Record { timeout_ms, container: record.container.resized(sizes), ..Record::clone(&record) };
                next.container.files = Some(files.clone());
                let launch = launch_of(&next);
                next.reach.egress.clone_from(&launch.egress);
                let run = self.submit_launch(&Caller::acting_for(&next.tenant), &launch, 0).await?;
                self.claim(run, &mut next, &patience).await?;
                let place = next.place().cloned();
                self.or_cancel(place, self.update(sandbox, next, unwanted(files, 0)).await).await?;
                drop(turn);
                Box::pin(self.start_service(sandbox)).await.map(|()| true)
            }
        }
    }

    /// Drops the processes of a paused sandbox that is to start anew. The caller has the sandbox's turn.
    async fn prepare_reboot(&self, sandbox: &Sandbox, resumption: &Resumption) -> Result<(), SandboxError> {
        let record = sandbox.record();
        if record.phase(wall_ms()) != Phase::Paused || record.place().is_none() {
            return Ok(());
        }
        let container = record.container.resized(resumption.sizes);
        if resumption.reboots {
            // A request that is refused must leave the processes alive.
            check_timeout(resumption.timeout_ms)?;
            self.check_launch(&Launch { container, ..launch_of(&record) }).await?;
            self.store(sandbox).await
        } else if container == record.container {
            Ok(())
        } else {
            let reason =
                "a sandbox cannot keep its processes and change its memory or processors; resume it with `reboot`";
            Err(SandboxError::Invalid(reason.to_owned()))
        }
    }

    /// Refuses what a submission would refuse as invalid, or by the pool's policy.
    async fn check_launch(&self, launch: &Launch) -> Result<(), SandboxError> {
        let pipeline = self.pipeline_of(launch, 0).await?;
        longshore_pipeline::validate(&pipeline).map_err(SandboxError::Invalid)?;
        Ok(self.service.check_policy(&launch.tenant, &pipeline, by_step).await?)
    }

    /// The supervisor hears it first: it is the one that ends a sandbox.
    async fn run_for(&self, sandbox: &Sandbox, place: &Place, timeout_ms: Millis) -> Result<(), SandboxError> {
        check_timeout(timeout_ms)?;
        let until_ms = wall_ms() + timeout_ms;
        let state = State::Running(place.clone());
        let mut next = Record { until_ms, state, ..Record::clone(&sandbox.record()) };
        next.timeout_ms = if timeout_ms > 0 { timeout_ms } else { next.timeout_ms };
        next.lost_processes &= sandbox.record().phase(wall_ms()) == Phase::Running;
        if let Err(error) = self.ask_at(place, &next.reach, &live(&next)).await {
            return Err(self.explain(sandbox, error).await);
        }
        self.update(sandbox, next, DocumentChanges::new()).await
    }

    /// Stops a sandbox's processes; without `keeps_processes`, keeps only its files. `false` if it was paused before.
    pub async fn pause(&self, sandbox: &Sandbox, keeps_processes: bool) -> Result<bool, SandboxError> {
        let _turn = sandbox.turn.lock().await;
        let record = sandbox.record();
        let place = match (record.phase(wall_ms()), record.place()) {
            (Phase::Running, Some(place)) => place,
            (Phase::Paused, _) => return Ok(false),
            _ => return Err(SandboxError::unusable(&record)),
        };
        // The record first: if the call is lost, the worker's next link gets it again.
        let next = Record { until_ms: wall_ms(), state: State::Stopped(place.clone()), ..Record::clone(&record) };
        self.update(sandbox, next, DocumentChanges::new()).await?;
        if let Err(error) = self.ask_at(place, &record.reach, &Call::Pause).await {
            return Err(self.explain(sandbox, error).await);
        }
        if keeps_processes { Ok(true) } else { self.store(sandbox).await.map(|()| true) }
    }

    /// Replaces what a sandbox may reach. Its connections that are open end.
    pub async fn set_egress(&self, sandbox: &Sandbox, egress: Option<Egress>) -> Result<(), SandboxError> {
        let _turn = sandbox.turn.lock().await;
        let mut next = Record::clone(&sandbox.record());
        let place = next
            .place()
            .filter(|_| next.phase(wall_ms()) != Phase::Ended)
            .ok_or_else(|| SandboxError::unusable(&next))?
            .clone();
        if next.reach.egress.is_none() && egress.is_some() {
            let reason = "a sandbox that was created without a network has no proxy; create it with an allow list";
            return Err(SandboxError::Invalid(reason.to_owned()));
        }
        self.check_launch(&Launch { egress: egress.clone(), ..launch_of(&next) }).await?;
        // It keeps its proxy, so that it can get a network again.
        let egress = egress.or_else(|| next.reach.egress.as_ref().map(|_| Egress::Allow(Vec::new())));
        next.reach = Reach { egress, revision: next.reach.revision + 1 };
        self.update(sandbox, next, DocumentChanges::new()).await?;
        match self.ask_at(&place, &sandbox.record().reach, &Call::Usage).await {
            Ok(_) => Ok(()),
            Err(error) => Err(self.explain(sandbox, error).await),
        }
    }

    pub async fn kill(&self, by: &Caller, sandbox: &Sandbox) -> Result<(), SandboxError> {
        sandbox.check_exists()?;
        // Before the turn, which a snapshot may hold for long.
        if let Some(run) = sandbox.record().place().map(|place| place.claim.run) {
            let deed = (Action::Cancel, Some(run), String::new());
            self.service.audited(by, deed, |reply| Request::Cancel { run, by: CancelledBy::User, reply }).await?;
        }
        self.end(sandbox, Ending::Killed).await
    }

    /// Removes what a sandbox has, and notes why.
    pub(crate) async fn end(&self, sandbox: &Sandbox, ending: Ending) -> Result<(), SandboxError> {
        let _turn = sandbox.turn.lock().await;
        self.end_in_turn(sandbox, ending).await
    }

    pub(crate) async fn end_in_turn(&self, sandbox: &Sandbox, ending: Ending) -> Result<(), SandboxError> {
        let record = sandbox.record();
        let also = match &record.state {
            State::Ended(_) => return Ok(()),
            State::Stored(files) => unwanted(files, 0),
            State::Running(place) | State::Stopped(place) => {
                self.cancel(place.claim.run).await.map(|()| DocumentChanges::new())?
            }
        };
        metrics::counter!("longshore_sandboxes_ended_total", "cause" => <&'static str>::from(&ending)).increment(1);
        // Its variables may be secrets.
        let ended = Record {
            until_ms: wall_ms(),
            settings: Settings::default(),
            state: State::Ended(ending),
            ..Record::clone(&record)
        };
        self.update(sandbox, ended, also).await
    }
}

fn launch_of(record: &Record) -> Launch {
    let egress = record.reach.egress.clone().filter(|egress| *egress != Egress::Allow(Vec::new()));
    Launch {
        tenant: record.tenant.clone(),
        template: record.template.clone(),
        container: record.container.clone(),
        egress,
    }
}

/// Tells a supervisor what its record says.
pub(crate) fn live(record: &Record) -> Call {
    let for_ms = record.until_ms.saturating_sub(wall_ms());
    let pauses = record.on_timeout != OnTimeout::End;
    let processors = record.container.processors().and_then(|count| count.try_into().ok());
    Call::Live { for_ms, pauses, settings: Settings { processors, ..record.settings.clone() } }
}

fn script(text: &str, timeout_ms: Option<u64>) -> Start {
    Start { argv: [SHELL, "-l", "-c", text].map(str::to_owned).into(), timeout_ms, ..Start::default() }
}

fn check_timeout(timeout_ms: Millis) -> Result<(), SandboxError> {
    let too_long = || SandboxError::Invalid(format!("a sandbox runs for at most {} s", TIMEOUT_MS_MAX / 1000));
    if timeout_ms > TIMEOUT_MS_MAX { Err(too_long()) } else { Ok(()) }
}
