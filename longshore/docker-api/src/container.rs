//! The life of a container. Its sandbox exists from its creation to its removal, and its program is a process there.

use std::collections::{BTreeMap, HashMap};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bollard::models::Health;
use jiff::Timestamp;
use longshore_supervisor::calls::{Call, Cause, Ended, Which};
use parking_lot::Mutex;
use tokio::sync::{broadcast, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::error::{Error, Result};
use crate::exec::Exec;
use crate::fleet::Sandbox;
use crate::health;
use crate::log::Log;
use crate::mounts::Mounts;
use crate::networks::{self, Endpoint};
use crate::ports::{self, Port};
use crate::process::{Following, KILL, Output, Process, is_clients_fault, not_started};
use crate::spec::{self, Spec};

/// The exit code of a killed process.
pub(crate) const KILLED: i64 = 137;

pub(crate) struct Container {
    pub(crate) id: String,
    pub(crate) name: Mutex<String>,
    pub(crate) image_id: String,
    pub(crate) created: Timestamp,
    pub(crate) spec: Spec,
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) sandbox: Sandbox,
    pub(crate) mounts: Mounts,
    pub(crate) log: Log,
    pub(crate) state: watch::Sender<State>,
    pub(crate) execs: Mutex<BTreeMap<String, Arc<Exec>>>,
    /// Held during a start, a restart or a pause.
    pub(crate) turn: tokio::sync::Mutex<()>,
    pub(crate) events: broadcast::Sender<Event>,
}

/// Something that has happened to a container.
#[derive(Clone)]
pub(crate) struct Event {
    pub(crate) id: String,
    pub(crate) action: String,
    /// The container's labels, `name` and `image`.
    pub(crate) attributes: HashMap<String, String>,
    pub(crate) time: Timestamp,
}

#[derive(Clone, Default)]
pub(crate) struct State {
    /// Set while the container runs.
    pub(crate) program: Option<Process>,
    pub(crate) is_paused: bool,
    /// Set from the first start on, if the container has a health check.
    pub(crate) health: Option<Health>,
    pub(crate) ports: Vec<Port>,
    pub(crate) started: Option<Timestamp>,
    pub(crate) finished: Option<Timestamp>,
    /// How often the program has ended, or has failed to start.
    pub(crate) exits: u64,
    pub(crate) exit_code: i64,
    pub(crate) out_of_memory: bool,
    pub(crate) log_end: u64,
    /// Why the fleet cannot say what has happened in the container. Every request but a removal then fails.
    pub(crate) lost: Option<Error>,
    pub(crate) is_removed: bool,
}

impl Container {
    pub(crate) fn state(&self) -> State {
        self.state.borrow().clone()
    }

    pub(crate) async fn until(&self, condition: impl Fn(&State) -> bool) -> State {
        self.state.subscribe().wait_for(condition).await.expect("INVARIANT: `self` holds the sender").clone()
    }

    pub(crate) fn program(&self) -> Result<Process> {
        self.state().known()?.program.ok_or_else(|| self.not_running())
    }

    fn not_running(&self) -> Error {
        Error::conflict(format!("container {} is not running", self.id))
    }

    /// Fails if the container is paused.
    pub(crate) fn check_unpaused(&self) -> Result<()> {
        if self.state.borrow().is_paused {
            return Err(Error::conflict(format!("Container {} is paused, unpause the container first", self.id)));
        }
        Ok(())
    }

    /// Tells the clients that follow `docker events`.
    pub(crate) fn report(&self, action: &str) {
        let mut attributes = self.spec.config.labels.clone().unwrap_or_default();
        attributes.insert("name".to_owned(), self.name.lock().clone());
        attributes.insert("image".to_owned(), self.spec.config.image.clone().unwrap_or_default());
        if action == "die" {
            attributes.insert("exitCode".to_owned(), self.state.borrow().exit_code.to_string());
        }
        // An error means that no client follows them.
        drop(self.events.send(Event {
            id: self.id.clone(),
            action: action.to_owned(),
            attributes,
            time: Timestamp::now(),
        }));
    }

    /// Starts the program. The caller holds the `turn`.
    pub(crate) async fn start(self: &Arc<Self>) -> Result<()> {
        let mut ports = self.spec.ports.clone();
        let started = async {
            let occupied = networks::occupy(&self.endpoints)?;
            let sandbox = self.sandbox.wake().await?;
            self.mount(&sandbox).await?;
            let mut listeners = ports::publish(&sandbox, &mut ports).await?;
            listeners.spawn(async move {
                let _until_the_end = occupied;
                pending::<()>().await;
            });
            Ok((Following::start(sandbox, self.spec.start.clone()).await?, listeners))
        };
        let (following, mut listeners) = started.await.map_err(|error| self.note_failed_start(error))?;
        self.state.send_modify(|state| {
            state.program = Some(following.process.clone());
            state.ports = ports;
            state.started = Some(Timestamp::now());
            state.exit_code = 0;
            state.out_of_memory = false;
            if self.spec.health.is_some() {
                health::begin(&mut state.health);
            }
        });
        self.report("start");
        if let Some(check) = self.spec.health.clone() {
            listeners.spawn(health::monitor(Arc::clone(self), following.process.sandbox.clone(), check));
        }
        tokio::spawn(Arc::clone(self).follow(following, listeners));
        Ok(())
    }

    fn note_failed_start(&self, error: Error) -> Error {
        let (error, code) = match &error {
            Error::Inside(failure) if is_clients_fault(failure) => {
                let (why, code) = not_started(failure, &self.spec.start.argv[0]);
                (Error::invalid(why), code)
            }
            Error::Refused(..) => (error, 128),
            _ => {
                self.lose(&error);
                return error;
            }
        };
        self.state.send_modify(|state| {
            state.exits += 1;
            state.exit_code = code;
        });
        error
    }

    async fn follow(self: Arc<Self>, mut following: Following, mut listeners: JoinSet<()>) {
        let ended = tokio::select! {
            biased;
            _ = self.until(|state| state.is_removed || state.lost.is_some()) => None,
            ended = self.run_to_end(&mut following) => Some(ended),
        };
        listeners.shutdown().await;
        let ended = ended.transpose().map_err(|error| self.lose(&error)).ok().flatten();
        self.state.send_modify(|state| {
            state.program = None;
            state.is_paused = false;
            health::interrupt(&mut state.health);
            state.ports.clear();
            state.finished = Some(Timestamp::now());
            state.exits += 1;
            state.exit_code = ended.map_or(KILLED, |ended| ended.status.code().into());
            state.out_of_memory = ended.is_some_and(|ended| ended.out_of_memory);
        });
        self.report("die");
    }

    async fn run_to_end(&self, following: &mut Following) -> Result<Ended> {
        loop {
            match following.next().await? {
                Output::Bytes(kind, bytes) => {
                    let end = self.state.borrow().log_end;
                    let end = self.log.write(end, kind, &bytes).await?;
                    self.state.send_modify(|state| state.log_end = end);
                }
                Output::Ended(ended) => {
                    let sandbox = &following.process.sandbox;
                    sandbox.call(&Call::KillAll).await?;
                    return self.write_back(sandbox).await.map(|()| ended);
                }
            }
        }
    }

    /// Makes all further requests fail. Some clients never ask for a command's exit code, and would otherwise take a
    /// part of its output for the whole.
    pub(crate) fn lose(&self, why: &Error) {
        let name = self.name.lock().clone();
        self.state.send_modify(|state| {
            if state.lost.is_none() && !state.is_removed {
                let error = state.lost.insert(Error::Fleet(format!("container {name} is lost: {why}")));
                tracing::warn!("{error}");
            }
        });
    }

    /// Returns whether the signal can have an effect. A kill returns when the container has stopped.
    pub(crate) async fn signal(&self, signal: u8) -> Result<bool> {
        let State { program: Some(program), exits, .. } = self.state() else { return Ok(false) };
        // Docker lets a paused container go on for a signal that is meant to stop it.
        let stop_signal = self.spec.config.stop_signal.as_deref().and_then(|name| spec::signal(name).ok());
        if self.state().is_paused && signal != KILL && stop_signal.is_none_or(|it| it == signal) {
            self.set_paused(&program, false).await?;
        }
        let has_effect = program.signal(signal, self.spec.host.init != Some(true)).await?;
        if signal == KILL {
            self.until(|state| state.exits > exits).await.known()?;
        }
        Ok(has_effect)
    }

    /// Stops all processes, or lets them go on. The sandbox itself is not paused, so the fleet keeps their memory.
    pub(crate) async fn set_paused(&self, program: &Process, is_paused: bool) -> Result<()> {
        let exits = self.state().exits;
        let own = Which::Tag(self.spec.start.tag.clone().unwrap_or_default());
        match program.sandbox.call(&if is_paused { Call::Freeze(own) } else { Call::Thaw }).await {
            Err(error) if error.cause() == Some(Cause::Invalid) => {
                return Err(Error::invalid("`pause` needs Longshore 0.5.0 or later on the container's worker"));
            }
            Err(error) if error.cause() == Some(Cause::NotFound) => return Err(self.not_running()),
            done => done?,
        };
        self.state.send_modify(|state| {
            state.is_paused = is_paused && state.exits == exits && state.program.is_some();
            health::interrupt(&mut state.health);
        });
        self.report(if is_paused { "pause" } else { "unpause" });
        Ok(())
    }

    /// A program that cannot notice the signal is killed at once, and not after the grace period.
    pub(crate) async fn stop(&self, signal: u8, grace: Duration) -> Result<()> {
        let exits = self.state().exits;
        if self.signal(signal).await? && timeout(grace, self.until(|state| state.exits > exits)).await.is_ok() {
            return Ok(());
        }
        self.signal(KILL).await.map(drop)
    }
}

impl State {
    pub(crate) fn known(self) -> Result<Self> {
        self.lost.clone().map_or(Ok(self), Err)
    }
}
