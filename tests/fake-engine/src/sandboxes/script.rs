//! Lets a test see the calls that reach sandboxes, and decide what a supervisor answers and what a command does.

use std::fmt;

use longshore_engine::ContainerName;
use longshore_supervisor::calls::{Call, Reply};

use crate::engine::FakeEngine;

type Matcher = Box<dyn Fn(&Call) -> bool + Send>;
type Rewrite = Box<dyn Fn(&[String]) -> Option<String> + Send>;

/// What a supervisor does with a call in place of serving it.
#[derive(Clone, Debug)]
pub enum Scripted {
    /// Sends these frames and hangs up. To the caller, an incomplete answer is a broken connection.
    Frames(Vec<Frame>),
    /// Serves the call, but hangs up once this many bytes have passed in either direction.
    BreakAfter(u64),
}

/// One frame of a scripted answer.
#[derive(Clone, Debug)]
pub enum Frame {
    /// A message.
    Reply(Reply),
    /// Standard output, or the bytes of a file.
    Data(Vec<u8>),
    /// Standard error.
    Stderr(Vec<u8>),
}

/// A call that has reached a supervisor.
#[derive(Clone, Debug)]
pub struct ReceivedCall {
    /// The supervisor's container.
    pub container: ContainerName,
    /// The call. The call inside a [`Call::Once`] is listed too, after the outer one.
    pub call: Call,
}

#[derive(Default)]
pub(crate) struct Script {
    received: Vec<ReceivedCall>,
    answers: Vec<(Matcher, Scripted)>,
    rewrites: Vec<Rewrite>,
}

impl FakeEngine {
    /// Scripts the answer to the next call that `is_meant` accepts. Several scripts for one call apply in order.
    pub fn script_next(&self, is_meant: impl Fn(&Call) -> bool + Send + 'static, scripted: Scripted) {
        self.lock().faults.script.answers.push((Box::new(is_meant), scripted));
    }

    /// Like [`script_next`](Self::script_next), for an answer that has only messages.
    pub fn reply_next(&self, is_meant: impl Fn(&Call) -> bool + Send + 'static, replies: impl Into<Vec<Reply>>) {
        self.script_next(is_meant, Scripted::Frames(replies.into().into_iter().map(Frame::Reply).collect()));
    }

    /// The calls that have reached this Engine's sandboxes since this method was last called, oldest first.
    pub fn take_received_calls(&self) -> Vec<ReceivedCall> {
        std::mem::take(&mut self.lock().faults.script.received)
    }

    /// From now on, if `rewrite` returns a script for the argv of a supervised command, that script runs instead. This
    /// is for commands that the fake's shell cannot interpret. The newest rewrite is asked first.
    pub fn rewrite_commands(&self, rewrite: impl Fn(&[String]) -> Option<String> + Send + 'static) {
        self.lock().faults.script.rewrites.push(Box::new(rewrite));
    }
}

impl Script {
    /// Records a call, and takes the answer that a test has scripted for it.
    pub(super) fn receive(&mut self, container: &ContainerName, call: &Call) -> Option<Scripted> {
        self.received.push(ReceivedCall { container: container.clone(), call: call.clone() });
        let position = self.answers.iter().position(|(is_meant, _)| is_meant(call))?;
        Some(self.answers.remove(position).1)
    }

    pub(crate) fn rewritten(&self, argv: &[String]) -> Vec<String> {
        let script = self.rewrites.iter().rev().find_map(|rewrite| rewrite(argv));
        script.map_or_else(|| argv.to_vec(), |script| vec!["sh".to_owned(), "-c".to_owned(), script])
    }
}

impl fmt::Debug for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Script").field("answers", &self.answers.len()).finish_non_exhaustive()
    }
}
