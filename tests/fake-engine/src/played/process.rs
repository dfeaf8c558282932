//! A process in a sandbox whose supervisor a test plays. It prints and exits only when the test says so.

use longshore_engine::ContainerSpec;
use longshore_supervisor::calls::{Cause, Ended, Kind, Reply, Start, Which};
use longshore_supervisor::wire::Status;
use tokio::sync::watch;

use super::Caller;
use crate::process::KILL;

/// A process that a test plays. Of all signals, only KILL ends it.
#[derive(Clone)]
pub struct Played {
    /// The process id.
    pub pid: u32,
    /// The request that has started the process.
    pub start: Start,
    /// The sandbox's container.
    pub container: ContainerSpec,
    state: watch::Sender<State>,
}

#[derive(Clone, Default)]
struct State {
    output: Vec<(Kind, Vec<u8>)>,
    last_reply: Option<Reply>,
    handles_signals: bool,
    is_claimed: bool,
    /// How often the test has broken the connections that follow the process.
    breaks: u32,
}

impl Played {
    /// The end of a process that has exited with code 0, as a base for other ends.
    pub const PASSED: Ended = Ended {
        status: Status::Code(0),
        timed_out: false,
        out_of_memory: false,
        host_lacked_memory: false,
        memory_limit: None,
    };

    pub(crate) fn new(pid: u32, start: Start, container: ContainerSpec) -> Self {
        Self { pid, start, container, state: watch::Sender::default() }
    }

    /// Writes to standard output.
    pub fn print(&self, text: &str) {
        self.state.send_modify(|state| state.output.push((Kind::Data, text.into())));
    }

    /// Writes to standard error.
    pub fn complain(&self, text: &str) {
        self.state.send_modify(|state| state.output.push((Kind::Stderr, text.into())));
    }

    /// Ends the process with an exit code.
    pub fn exit(&self, code: u8) {
        self.end(Reply::Ended(Ended { status: Status::Code(code), ..Self::PASSED }));
    }

    /// Ends the output with any reply, unless it has ended.
    pub fn end(&self, reply: Reply) {
        self.state.send_modify(|state| _ = state.last_reply.get_or_insert(reply));
    }

    /// Whether the process has exited or was killed.
    pub fn has_ended(&self) -> bool {
        self.state.borrow().last_reply.is_some()
    }

    /// From now on the process has a handler for every signal.
    pub fn handle_signals(&self) {
        self.state.send_modify(|state| state.handles_signals = true);
    }

    /// Breaks the connections that follow the process, as a restart of the worker would.
    pub fn break_connections(&self) {
        self.state.send_modify(|state| state.breaks += 1);
    }

    /// Returns `true` only the first time.
    pub(crate) fn claim(&self) -> bool {
        self.state.send_if_modified(|state| !std::mem::replace(&mut state.is_claimed, true))
    }

    pub(crate) fn is(&self, which: &Which) -> bool {
        match which {
            Which::Key(key) => self.start.key == *key,
            Which::Pid(pid) => self.pid == *pid,
            Which::Tag(tag) => self.start.tag.as_ref() == Some(tag),
        }
    }

    pub(crate) fn signal(&self, signal: u8, only_if_handled: bool) -> Reply {
        if self.has_ended() {
            return Reply::Failed(Cause::NotFound.because("the process has ended"));
        } else if signal == KILL {
            self.end(Reply::Ended(Ended { status: Status::Signal(KILL), ..Self::PASSED }));
        } else if only_if_handled && !self.state.borrow().handles_signals {
            return Reply::Failed(Cause::Refused.because("the process has no handler"));
        }
        Reply::Done
    }

    pub(crate) async fn follow(&self, mut caller: Caller, from: u64) {
        let mut changes = self.state.subscribe();
        let breaks = changes.borrow().breaks;
        let mut sent = usize::try_from(from).expect("a test prints little");
        caller.reply(&Reply::Started { pid: self.pid, has_terminal: self.start.terminal.is_some() }).await;
        loop {
            let state = changes.borrow_and_update().clone();
            if state.breaks > breaks {
                return;
            }
            let mut end = 0;
            for (kind, bytes) in &state.output {
                end += bytes.len();
                if end > sent {
                    caller.send(*kind, &bytes[bytes.len() - (end - sent)..]).await;
                    sent = end;
                }
            }
            if let Some(reply) = state.last_reply {
                return caller.reply(&reply).await;
            }
            changes.changed().await.expect("INVARIANT: `self` holds the sender");
        }
    }
}
