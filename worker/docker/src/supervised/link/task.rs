//! The background task of a [`Link`]. It accepts the connection from the container's supervisor, and accepts a new one
//! if that connection is lost. The task runs until the container has ended or the link has been dropped.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use longshore_engine::BootTime;
use longshore_engine::EngineError;
use longshore_protocol::features::SUMMARY_VARIABLE;
use longshore_protocol::output::Offsets;
use longshore_supervisor::extraction::Extract;
use longshore_supervisor::wire::{self, FromSupervisor, ToSupervisor};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::super::door::{Door, Visitor};
use super::super::errors::broken;
use super::absence::{Identity, check_container};
use super::command::{Command, Starting};
use super::connection::Connection;
use super::handle::{Answer, Link, Opening, Request};

/// The error for a container that was created before an upgrade of the worker, and whose supervisor is too old for the
/// step. The step's next attempt gets a new container.
const TOO_OLD: &str = "its supervisor is of a version without outputs, values, secrets and caches";

/// How long a supervisor can be silent before it counts as disconnected. This applies under a runtime such as gVisor,
/// where a command can suspend its supervisor. Under such a runtime, a supervisor sends a heartbeat every second.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// Starts the task that talks to a supervisor. The result of the first handshake is sent through `opening`.
pub(in super::super) fn open(identity: Identity, door: Door, opening: Opening, life: CancellationToken) -> Link {
    let (link, requests, lost) = Link::new();
    let task = Task {
        identity,
        door,
        requests,
        connection: None,
        away_since: Instant::now(),
        opening: Some(opening),
        provides: false,
        sandboxes: false,
        opens: false,
        guards: false,
        command: None,
        extended: None,
        stops: Vec::new(),
        cleaning: None,
        injecting: None,
        ending: None,
    };
    tokio::spawn(task.run(life, lost));
    link
}

#[expect(clippy::struct_excessive_bools, reason = "independent features of the supervisor")]
pub(super) struct Task {
    pub(super) identity: Identity,
    door: Door,
    requests: mpsc::Receiver<Request>,
    pub(super) connection: Option<Connection>,
    /// The time since which the supervisor has been disconnected.
    away_since: Instant,
    pub(super) opening: Option<Opening>,
    /// Whether the supervisor supports extracting files, secrets, values and caches, as announced in its hello.
    pub(super) provides: bool,
    pub(super) guards: bool,
    pub(super) sandboxes: bool,
    pub(super) opens: bool,
    pub(super) command: Option<Command>,
    /// P18: the deadline of the command's lease after its latest extension.
    extended: Option<BootTime>,
    stops: Vec<Stop>,
    pub(super) cleaning: Option<(wire::Clean, Answer<wire::Cleaned>)>,
    pub(super) injecting: Option<Answer<()>>,
    ending: Option<Answer<()>>,
}

struct Stop {
    /// The end of the grace period, after which the command is killed.
    until: Instant,
    answer: Answer<()>,
}

/// An event that the connection's task must handle.
enum Event {
    Request(Option<Request>),
    Accepted(std::io::Result<Visitor>),
    Exchanged(std::io::Result<Vec<FromSupervisor>>),
    Checked(Option<EngineError>),
    /// Some output was delivered to its reader, or was written to the worker's disk.
    Moved,
}

impl Task {
    /// Runs until the supervisor is lost, or nobody needs it any more.
    pub(super) async fn run(mut self, life: CancellationToken, lost: Arc<OnceLock<EngineError>>) {
        let error = loop {
            self.advance();
            // A cancellation ends the task in the same way as dropping the link.
            let event = life.run_until_cancelled(self.next_event()).await.unwrap_or(Event::Request(None));
            if let Err(error) = self.handle_event(event) {
                break error;
            }
        };
        self.close(error, &lost);
    }

    fn handle_event(&mut self, event: Event) -> Result<(), EngineError> {
        match event {
            Event::Request(Some(request)) => self.handle(request),
            Event::Request(None) => return Err(self.broken("nobody uses the connection to its supervisor any more")),
            Event::Accepted(accepted) => self.accepted(accepted)?,
            Event::Exchanged(Ok(messages)) => messages.into_iter().try_for_each(|message| self.receive(message))?,
            Event::Exchanged(Err(error)) => self.disconnected(&error)?,
            Event::Checked(Some(error)) => return Err(error),
            Event::Checked(None) | Event::Moved => {}
        }
        Ok(())
    }

    /// Waits for the next event. All branches of the `select!` are cancel-safe.
    async fn next_event(&mut self) -> Event {
        let stopping = !self.stops.is_empty();
        let Self { identity, door, requests, connection, command, away_since, .. } = self;
        let away_since = *away_since;
        let is_away = connection.is_none();
        let has_room = connection.as_ref().is_none_or(Connection::has_room);
        let is_idle = connection.as_ref().is_some_and(|connection| connection.greeted && connection.is_idle());
        let wants_more = command.as_ref().is_none_or(|command| command.wants_more(stopping));
        let has_queued = command.as_ref().is_some_and(Command::has_queued);
        let is_watched = identity.has_runtime && wants_more && command.as_ref().is_some_and(Command::runs);
        let exchange = async {
            match connection {
                Some(connection) if is_watched => timeout(SILENCE_MAX, connection.exchange(true)).await?,
                Some(connection) => connection.exchange(wants_more).await,
                None => std::future::pending().await,
            }
        };
        let progress = async {
            match command {
                Some(command) if has_queued => command.hand_on().await,
                // Wait for output to acknowledge only while the send buffer is empty, so that acknowledgements do not
                // pile up. The next acknowledgement covers everything that has arrived in the meantime.
                Some(command) if is_idle => command.spooled().await,
                _ => std::future::pending().await,
            }
        };
        tokio::select! {
            request = requests.recv(), if has_room => Event::Request(request),
            visitor = door.next() => Event::Accepted(visitor),
            exchanged = exchange => Event::Exchanged(exchanged),
            () = progress => Event::Moved,
            found = check_container(identity, away_since), if is_away => Event::Checked(found),
        }
    }

    /// Acknowledges output, and answers those who wait for the command's end.
    fn advance(&mut self) {
        let stopping = !self.stops.is_empty();
        let acked = match (&mut self.command, &self.connection) {
            (Some(command), Some(connection)) if connection.greeted && connection.is_idle() => command.ack(stopping),
            _ => None,
        };
        if let (Some(upto), Some(command)) = (acked, &self.command) {
            let upto = wire::Offsets { stdout: upto.stdout, stderr: upto.stderr };
            let acked = wire::Acked { id: command.id.to_string(), upto };
            self.send(&ToSupervisor::Acked(acked));
        }
        // Answer the pending stop requests once all of the command's processes have ended, even if its output is still
        // being read.
        if self.command.as_ref().is_none_or(Command::has_ended) {
            self.stops.drain(..).for_each(|stop| drop(stop.answer.send(Ok(()))));
        }
        if self.command.as_ref().is_some_and(Command::is_over)
            && let Some(command) = self.command.take()
        {
            command.finish(None);
        }
    }

    fn handle(&mut self, request: Request) {
        match request {
            Request::Start(run, answer) if run.needs_provision() && !self.provides => {
                let _ = answer.send(Err(self.broken(TOO_OLD)));
            }
            Request::Start(run, answer) if !run.guards.is_empty() && !self.guards => {
                let _ = answer.send(Err(self.broken("its supervisor is of a version without a proxy and `disk`")));
            }
            Request::Start(run, answer) if run.guards.sandbox && !self.sandboxes => {
                let _ = answer.send(Err(self.broken("its supervisor is of a version without sandboxes")));
            }
            Request::Start(mut run, answer) => {
                if run.summary && !self.provides {
                    // Discard the step's summary. The container was created before an upgrade of the worker, and its
                    // older supervisor does not create the summary file.
                    run.env.push((SUMMARY_VARIABLE.to_owned(), "/dev/null".to_owned()));
                }
                let (mut command, running) = Command::new(&run.id, Offsets::default());
                command.starting = Some(Starting { run: (*run).clone(), running, answer });
                self.command = Some(command);
                self.extended = None;
                self.send(&ToSupervisor::Start(*run));
            }
            Request::IsRunning(answer) => {
                let _ = answer.send(Ok(self.command.as_ref().is_some_and(Command::runs)));
            }
            Request::Extend(dead_by) => {
                self.extended = self.extended.max(Some(dead_by));
                self.send_extend();
            }
            Request::Stop(grace, answer) => {
                self.stops.push(Stop { until: Instant::now() + grace, answer });
                self.send_stop();
            }
            Request::Clean(clean, answer) => self.clean(clean, answer),
            Request::Inject(inject, answer) => self.give_files(&ToSupervisor::Inject(inject), answer),
            Request::EnterRoot(root, answer) => self.give_files(&ToSupervisor::EnterRoot(root), answer),
            Request::InjectData(bytes) => self.inject_data(&bytes),
            Request::InjectEnd => self.send(&ToSupervisor::InjectEnd),
            Request::Extract(extract, answer) => drop(answer.send(self.extract(extract))),
            Request::Open(open, answer) => {
                self.send(&ToSupervisor::Open(open));
                let sent = self.is_greeted().then_some(self.opens);
                let _ = answer.send(sent.ok_or_else(|| self.broken("its supervisor is not connected")));
            }
            Request::End(answer) => {
                if self.connection.is_some() {
                    self.send(&ToSupervisor::End);
                    self.ending = Some(answer);
                } else {
                    let _ = answer.send(Ok(()));
                }
            }
        }
    }

    fn clean(&mut self, clean: wire::Clean, answer: Answer<wire::Cleaned>) {
        // Report an error to any caller that is still waiting for the last command, because cleaning discards that
        // command's output and exit status.
        if self.command.is_some() {
            self.output_lost("the container was cleaned before the command's exit was read");
        }
        self.send(&ToSupervisor::Clean(clean.clone()));
        self.cleaning = Some((clean, answer));
    }

    fn give_files(&mut self, request: &ToSupervisor, answer: Answer<()>) {
        if self.is_greeted() {
            self.send(request);
            self.injecting = Some(answer);
        } else {
            let _ = answer.send(Err(self.broken("its supervisor is not connected")));
        }
    }

    fn extract(&mut self, extract: Extract) -> Result<(), EngineError> {
        if !self.is_greeted() {
            return Err(self.broken("its supervisor is not connected"));
        }
        if !self.provides {
            return Err(self.broken(TOO_OLD));
        }
        if self.command.as_ref().is_some_and(Command::runs) {
            return Err(self.broken("a command runs in it"));
        }
        self.send(&ToSupervisor::Extract(extract));
        Ok(())
    }

    /// Sends a chunk of a tar. If unpacking has already failed, the chunk is dropped, because the supervisor is only
    /// waiting for the `InjectEnd` message.
    fn inject_data(&mut self, bytes: &[u8]) {
        if self.injecting.is_some()
            && let Some(connection) = &mut self.connection
        {
            let sent = connection.send_data(bytes);
            debug_assert!(sent.is_ok(), "a chunk is far below a frame's limit");
        }
    }

    /// Whether the supervisor has sent its hello.
    pub(super) fn is_greeted(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| connection.greeted)
    }

    /// Sends a message if the supervisor is connected. Otherwise the message is dropped, and `resume` resends what is
    /// still needed after the next hello.
    pub(super) fn send(&mut self, message: &ToSupervisor) {
        let Some(connection) = self.connection.as_mut().filter(|connection| connection.greeted) else { return };
        if let Err(error) = connection.send(message) {
            // Report an oversized message as a command that cannot start. Only a command can be too long to encode, and
            // the kernel would refuse it too.
            let reason = error.to_string();
            if let Some(Starting { answer, .. }) = self.command.take().and_then(|command| command.starting) {
                let _ = answer.send(Err(EngineError::CannotStart { reason, exit: Some(126) }));
            }
        }
    }

    pub(super) fn send_extend(&mut self) {
        if let (Some(BootTime(dead_by_ms)), Some(command)) = (self.extended, &self.command) {
            let extend = wire::Extend { id: command.id.to_string(), dead_by_ms };
            self.send(&ToSupervisor::Extend(extend));
        }
    }

    pub(super) fn send_stop(&mut self) {
        let now = Instant::now();
        let Some(grace) = self.stops.iter().map(|stop| stop.until.saturating_duration_since(now)).min() else { return };
        let Some(command) = &self.command else { return };
        let grace_ms = u64::try_from(grace.as_millis()).unwrap_or(u64::MAX);
        let stop = wire::Stop { id: command.id.to_string(), grace_ms };
        self.send(&ToSupervisor::Stop(stop));
    }

    /// Handles a new connection. It is kept only if the peer was authenticated as the supervisor, by its pid or its
    /// key.
    fn accepted(&mut self, accepted: std::io::Result<Visitor>) -> Result<(), EngineError> {
        let pid = match accepted.map_err(|error| self.broken(&format!("its socket failed: {error}")))? {
            Visitor::Process(pid) => pid,
            Visitor::Supervisor(stream) => {
                // Drop the old connection. The supervisor has closed it, but the worker might not have noticed yet.
                if self.connection.is_some() {
                    self.disconnected(&std::io::Error::other("it connected again"))?;
                }
                self.connection = Some(Connection::new(stream));
                return Ok(());
            }
        };
        let Some(pid) = pid.filter(|pid| *pid != 0) else {
            // The peer is outside the worker's PID namespace, so the worker cannot authenticate the supervisor by its
            // pid.
            let why = "the kernel does not tell the process id of its supervisor: the worker is in a process namespace \
                       that does not contain the Engine's containers (in a pod, set `hostPID: true`)";
            return Err(self.broken(why));
        };
        if let Some(Opening::New(_)) = self.opening {
            // A new container has no process but the supervisor. So the peer is the supervisor, and the worker and the
            // Engine see different pids for it.
            let own = self.identity.pid;
            let why = format!(
                "its supervisor is process {pid} to the worker and {own} to the Engine: their PID namespaces differ"
            );
            return Err(self.broken(&why));
        }
        // Ignore the connection, which comes from one of the step's processes and not from the supervisor.
        tracing::debug!(
            container = self.identity.container,
            pid,
            "a connection from a process other than the supervisor was refused"
        );
        Ok(())
    }

    fn disconnected(&mut self, error: &std::io::Error) -> Result<(), EngineError> {
        tracing::debug!(container = self.identity.container, %error, "the supervisor's connection has ended");
        self.connection = None;
        self.away_since = Instant::now();
        if let Some(answer) = self.ending.take() {
            let _ = answer.send(Ok(()));
            return Err(EngineError::Gone { name: self.identity.container.clone() });
        }
        // Fail the injection that is in progress, because the tar cannot be sent again from its beginning.
        self.end_injection(Err(self.broken("the connection to its supervisor was lost")));
        Ok(())
    }

    fn close(self, error: EngineError, lost: &OnceLock<EngineError>) {
        tracing::debug!(container = self.identity.container, %error, "the connection to the supervisor is closed for good");
        let _ = lost.set(error.clone());
        match self.opening {
            Some(Opening::New(answer)) => drop(answer.send(Err(error.clone()))),
            Some(Opening::Adopt(_, answer)) => drop(answer.send(Err(error.clone()))),
            None => {}
        }
        if let Some((_, answer)) = self.cleaning {
            let _ = answer.send(Err(error.clone()));
        }
        for answer in [self.injecting, self.ending].into_iter().flatten() {
            let _ = answer.send(Err(error.clone()));
        }
        // The container might still be running. Callers of `Stop` react to this error by killing it through the Engine.
        self.stops.into_iter().for_each(|stop| drop(stop.answer.send(Err(error.clone()))));
        if let Some(command) = self.command {
            command.finish(Some(error));
        }
    }

    pub(super) fn broken(&self, reason: &str) -> EngineError {
        broken(&self.identity.container, reason)
    }
}

#[cfg(test)]
#[path = "task_tests.rs"]
mod tests;
