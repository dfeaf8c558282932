//! Lets a test play the supervisors of all sandboxes, for a front end whose rules depend on how a supervisor answers.
//!
//! The fake still begins, pauses and ends each sandbox. All other calls are recorded, and go to the newest rule that fits them.
//! Without a rule, calls about processes go to the [`Played`] processes, and the others succeed and do nothing.

mod process;

use std::sync::Arc;

use longshore_engine::ContainerSpec;
use longshore_supervisor::calls::{self, Call, Cause, Kind, Program, Reply, Start, Which};
use parking_lot::Mutex;
use tokio::io::{AsyncWriteExt as _, DuplexStream};
use tokio::sync::{mpsc, watch};

pub use self::process::Played;
use crate::engine::FakeEngine;
use crate::process::KILL;

/// The supervisors of an Engine, as a test plays them.
#[derive(Clone)]
pub struct Supervisors(Arc<Shared>);

struct Shared {
    describe: fn(&str) -> Program,
    rules: Mutex<Vec<Rule>>,
    calls: watch::Sender<Vec<Call>>,
    /// A process's id is its position, counted from 1.
    processes: watch::Sender<Vec<Played>>,
}

struct Rule {
    fits: fn(&Call) -> bool,
    /// Unbounded, because a test makes few calls and must not block the others by ignoring some.
    callers: mpsc::UnboundedSender<Caller>,
}

/// A call that waits for the test's answer. Dropping it breaks the connection.
pub struct Caller {
    /// The call, without its idempotency key.
    pub call: Call,
    /// The sandbox's container.
    pub container: ContainerSpec,
    /// The connection, after the call's own frame.
    pub socket: DuplexStream,
}

impl FakeEngine {
    /// From now on the test answers the calls to all sandboxes. `describe` says what an image runs.
    pub fn play_supervisors(&self, describe: fn(&str) -> Program) -> Supervisors {
        let calls = watch::Sender::default();
        let supervisors = Supervisors(Arc::new(Shared {
            describe,
            rules: Mutex::default(),
            calls,
            processes: watch::Sender::default(),
        }));
        self.lock().played = Some(supervisors.clone());
        supervisors
    }
}

impl Supervisors {
    /// Adds a rule that sends the fitting calls to the test, for as long as the receiver lives.
    pub fn divert(&self, fits: fn(&Call) -> bool) -> mpsc::UnboundedReceiver<Caller> {
        let (callers, receiver) = mpsc::unbounded_channel();
        self.0.rules.lock().push(Rule { fits, callers });
        receiver
    }

    /// Adds a rule that gives the next fitting call this reply.
    pub fn answer_next(&self, fits: fn(&Call) -> bool, reply: Reply) {
        let mut callers = self.divert(fits);
        tokio::spawn(async move {
            if let Some(mut caller) = callers.recv().await {
                drop(callers);
                caller.reply(&reply).await;
            }
        });
    }

    /// Waits for a process that fits, and that no earlier call of this method has returned.
    pub async fn started(&self, fits: impl Fn(&Start) -> bool) -> Played {
        let mut processes = self.0.processes.subscribe();
        loop {
            let found = processes.borrow_and_update().iter().find(|it| fits(&it.start) && it.claim()).cloned();
            if let Some(process) = found {
                return process;
            }
            processes.changed().await.expect("INVARIANT: `self` holds the sender");
        }
    }

    /// The calls so far from which `pick` takes something, oldest first.
    pub fn calls<T>(&self, pick: impl Fn(&Call) -> Option<T>) -> Vec<T> {
        self.0.calls.borrow().iter().filter_map(pick).collect()
    }

    /// Waits until some call so far fits.
    pub async fn called(&self, fits: impl Fn(&Call) -> bool) {
        drop(self.0.calls.subscribe().wait_for(|calls| calls.iter().any(&fits)).await);
    }

    pub(crate) fn describe(&self, image: &str) -> Program {
        (self.0.describe)(image)
    }

    pub(crate) async fn serve(&self, caller: Caller) {
        self.0.calls.send_modify(|calls| calls.push(caller.call.clone()));
        let Some(mut caller) = self.apply_rules(caller) else { return };
        let mut own = self.0.processes.borrow().clone();
        own.retain(|process| process.container.name == caller.container.name);
        let find = |which: &Which| own.iter().rfind(|process| process.is(which));
        let missing = Reply::Failed(Cause::NotFound.because("no such process"));
        let reply = match caller.call.clone() {
            Call::Start(start) => {
                let process = find(&Which::Key(start.key)).cloned().unwrap_or_else(|| self.add(start, &caller));
                return process.follow(caller, 0).await;
            }
            Call::Attach { process, from } => match find(&process) {
                Some(process) => return process.follow(caller, from).await,
                None => missing,
            },
            Call::Signal(process, signal) => find(&process).map_or(missing, |it| it.signal(signal, false)),
            Call::SignalAlone { process, signal, only_if_handled } => {
                find(&process).map_or(missing, |it| it.signal(signal, only_if_handled))
            }
            Call::KillAll => {
                for process in &own {
                    process.signal(KILL, false);
                }
                Reply::Done
            }
            _ => Reply::Done,
        };
        caller.reply(&reply).await;
    }

    /// Returns the caller unless a rule has taken it.
    fn apply_rules(&self, mut caller: Caller) -> Option<Caller> {
        for rule in self.0.rules.lock().iter().rev() {
            if (rule.fits)(&caller.call) {
                caller = rule.callers.send(caller).err()?.0;
            }
        }
        Some(caller)
    }

    fn add(&self, start: Start, caller: &Caller) -> Played {
        let pid = u32::try_from(self.0.processes.borrow().len() + 1).expect("a test starts few processes");
        let process = Played::new(pid, start, caller.container.clone());
        self.0.processes.send_modify(|all| all.push(process.clone()));
        process
    }
}

impl std::fmt::Debug for Supervisors {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Supervisors").finish_non_exhaustive()
    }
}

impl Caller {
    /// Sends a reply. Like a real supervisor, this ignores a caller that has left.
    pub async fn reply(&mut self, reply: &Reply) {
        self.send(Kind::Message, &serde_json::to_vec(reply).expect("a reply is plain data")).await;
    }

    /// Sends a frame.
    pub async fn send(&mut self, kind: Kind, bytes: &[u8]) {
        let mut frame = Vec::new();
        calls::frame(kind, bytes, &mut frame);
        drop(self.socket.write_all(&frame).await);
    }
}
