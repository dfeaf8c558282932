//! Handles the calls that a sandbox receives, such as starting a process or reading a file, and produces their replies.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpStream};
use std::os::fd::AsFd as _;
use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use longshore_supervisor::calls::{Call, Cause, Failure, FileAction, Place, Reply, Watch, Which};

use super::caller::{Caller, Stage};
use super::files::{Request, Rights};
use super::process::Process;
use super::watcher::Watcher;
use super::{Sandbox, tree};
use crate::cgroup::Groups;
use crate::command::KILL;
use crate::relay::Relay;
use crate::sys;

/// The most directory watchers in a sandbox. Each watcher uses an inotify instance, and the root user may have only 128
/// of those on the whole host.
const WATCHERS_MAX: usize = 16;

/// What happens to a caller's connection after its call has been handled.
enum Next {
    /// The connection closes after this reply.
    Last(Reply),
    /// The connection gets a first reply, if there is one, and stays open.
    Stays(Option<Reply>, Stage),
    /// Another process now serves the connection.
    Served,
    /// The connection is relayed to a port.
    Joined(TcpStream),
}

impl Sandbox {
    /// Advances one caller's call. Returns the caller if its connection still needs to be served.
    pub(super) fn serve(&mut self, mut caller: Caller, groups: &Groups, now_ms: u64) -> Option<Caller> {
        if matches!(&caller.stage, Stage::Waiting(call) if !self.must_wait(call))
            && let Stage::Waiting(call) = std::mem::replace(&mut caller.stage, Stage::Answered)
        {
            match self.answer(*call, &caller, groups, now_ms) {
                Ok(Next::Last(reply)) => caller.finish(Ok(reply)),
                Err(failure) => caller.finish(Err(failure)),
                Ok(Next::Stays(reply, stage)) => {
                    reply.inspect(|reply| caller.reply(reply));
                    caller.stage = stage;
                }
                Ok(Next::Served) => return None,
                Ok(Next::Joined(port)) => {
                    caller.reply(&Reply::Done);
                    self.ports.push(Relay::new(caller.socket, port.into(), caller.unsent));
                    return None;
                }
            }
        }
        loop {
            let has_more = self.continue_with(&mut caller);
            if !caller.flush() {
                return None;
            }
            if !has_more || !caller.unsent.is_empty() {
                return Some(caller);
            }
        }
    }

    fn must_wait(&self, call: &Call) -> bool {
        (self.life.is_held() && needs_processes(call)) || (self.frozen.is_some() && matches!(call, Call::Start(_)))
    }

    fn answer(&mut self, call: Call, caller: &Caller, groups: &Groups, now_ms: u64) -> Result<Next, Failure> {
        if self.life.is_paused() && (needs_processes(&call) || call == Call::Ping) {
            return Err(Cause::Paused.because("the sandbox is paused"));
        }
        let follow = |process: &Process, at| {
            let started = Reply::Started { pid: process.pid, has_terminal: process.start.terminal.is_some() };
            Next::Stays(Some(started), Stage::Following { key: process.start.key, at })
        };
        match call {
            Call::Live { for_ms, pauses, settings } => {
                self.processors.limit_to(settings.processors);
                self.defaults.set(settings);
                self.life.run_until(now_ms.saturating_add(for_ms), pauses);
            }
            Call::Pause => self.life.pause(),
            Call::Hold => {
                self.life.hold(true);
                return Ok(Next::Stays(Some(Reply::Done), Stage::Holding));
            }
            Call::Ping => {}
            Call::Usage => return Ok(Next::Last(Reply::Usage(self.usage.samples(groups)))),
            Call::Start(start) => {
                let start = || self.processes.start(start, &self.defaults, groups, now_ms).map(|it| follow(it, 0));
                return self.processors.confine(start);
            }
            Call::Attach { process, from } => return Ok(follow(self.processes.find(&process)?, from)),
            Call::Processes => return Ok(Next::Last(Reply::Processes(self.processes.list()))),
            Call::Input { process, data } => {
                let rest = STANDARD.decode(data).map_err(|_| Cause::Invalid.because("the input is not base64"))?;
                return Ok(Next::Stays(
                    None,
                    Stage::Feeding { key: self.processes.running(&process)?.start.key, rest },
                ));
            }
            Call::CloseInput(process) => self.processes.running(&process)?.close_input()?,
            Call::Signal(process, signal) => return self.signal(&process, signal),
            Call::SignalAlone { process, signal, only_if_handled } => {
                match self.processes.running(&process)?.before_signal(signal) {
                    Some(pid) => tree::signal_alone(pid, signal, only_if_handled)?,
                    None if signal == KILL => {}
                    None => return Err(Cause::Refused.because("a command has killed the container's program")),
                }
            }
            Call::Exit(code) => {
                self.exit_code = code;
                self.life.run_until(now_ms, false);
            }
            Call::KillAll => {
                self.frozen = None;
                self.processes.kill_all();
            }
            Call::Freeze(process) => {
                self.processes.running(&process)?;
                self.frozen.get_or_insert_with(tree::Stopped::commands);
            }
            Call::Thaw => self.frozen.take().into_iter().for_each(tree::Stopped::resume),
            Call::Resize(process, size) => self.processes.running(&process)?.resize(size)?,
            Call::File(place, action) => return self.file(caller, &place, &action, Rights::Root),
            Call::FileAsUser(place, action) => return self.file(caller, &place, &action, Rights::User),
            Call::Watch(watch) => return Ok(Next::Stays(Some(Reply::Done), Stage::Watching(self.watcher(&watch)?))),
            Call::AddWatcher(watch) => {
                let watcher = self.watcher(&watch)?;
                self.last_watcher += 1;
                self.watchers.insert(self.last_watcher, watcher);
                return Ok(Next::Last(Reply::Watcher(self.last_watcher)));
            }
            Call::TakeChanges(number) => {
                let watcher = self.watchers.get_mut(&number).ok_or_else(|| no_watcher(number))?;
                watcher.read();
                return Ok(Next::Last(Reply::Changes(watcher.take()?)));
            }
            Call::RemoveWatcher(number) => drop(self.watchers.remove(&number).ok_or_else(|| no_watcher(number))?),
            Call::Port(port) => return connect(port).map(Next::Joined),
            Call::Once { key, call } => {
                let no_socket = |error| Cause::TooMany.because(format!("no socket could be made: {error}"));
                if let Some(socket) = self.keyed_calls.begin(key).map_err(no_socket)? {
                    let mut inner = Caller::new(socket, Vec::new());
                    inner.stage = Stage::Waiting(call);
                    let inner = self.serve(inner, groups, now_ms);
                    self.callers.extend(inner);
                }
                return Ok(Next::Stays(Some(Reply::Done), Stage::Awaiting { key }));
            }
        }
        Ok(Next::Last(Reply::Done))
    }

    fn signal(&mut self, process: &Which, signal: u8) -> Result<Next, Failure> {
        let process = self.processes.running(process)?;
        let pid = process.before_signal(signal);
        if signal == KILL {
            pid.into_iter().for_each(tree::kill);
            return Ok(Next::Stays(None, Stage::Killing { key: process.start.key }));
        }
        pid.map_or(Ok(()), |pid| tree::signal(pid, signal)).map(|()| Next::Last(Reply::Done))
    }

    fn file(&self, caller: &Caller, place: &Place, action: &FileAction, rights: Rights) -> Result<Next, Failure> {
        let view = self.defaults.view(place.user.as_deref())?;
        let request =
            Request { socket: caller.socket.as_fd(), view, path: &place.path, action, rights, began: self.began };
        // `docker cp` works while a container has no room for another process, so the supervisor then does the work.
        if sys::in_child(request.socket, || request.serve()).is_err() {
            request.serve_briefly();
        }
        Ok(Next::Served)
    }

    fn watcher(&self, watch: &Watch) -> Result<Watcher, Failure> {
        if Rc::strong_count(&self.watching) > WATCHERS_MAX {
            return Err(Cause::TooMany.because(format!("a sandbox has at most {WATCHERS_MAX} watchers")));
        }
        Watcher::new(
            self.defaults.view(watch.place.user.as_deref())?.path(&watch.place.path),
            watch,
            Rc::clone(&self.watching),
        )
    }

    /// Queues the next replies or output for a caller. Returns whether more is ready to be sent.
    fn continue_with(&mut self, caller: &mut Caller) -> bool {
        let last = match &mut caller.stage {
            // Queue no more output while earlier output is unsent. The rest stays in the process's output buffer, so a
            // slow caller eventually blocks the process.
            Stage::Following { .. } if !caller.unsent.is_empty() => return true,
            Stage::Following { key, at } => match self.processes.get(*key) {
                Some(process) if process.history.send_from(at, &mut caller.unsent) => return true,
                Some(process) => process.ended.map(|ended| Ok(Reply::Ended(ended))),
                None => Some(Err(Cause::NotFound.because("the rest of the process's output is no longer kept"))),
            },
            Stage::Feeding { key, rest } => {
                match self.processes.running(&Which::Key(*key)).and_then(|it| it.feed(rest)) {
                    Ok(()) => rest.is_empty().then_some(Ok(Reply::Done)),
                    Err(failure) => Some(Err(failure)),
                }
            }
            Stage::Killing { key } => self.processes.running(&Which::Key(*key)).is_err().then_some(Ok(Reply::Done)),
            Stage::Awaiting { key } => {
                if let Some(frames) = self.keyed_calls.reply(*key) {
                    caller.unsent.extend_from_slice(frames);
                    caller.stage = Stage::Answered;
                }
                None
            }
            Stage::Watching(watcher) => {
                watcher.read();
                match caller.unsent.is_empty().then(|| watcher.take()) {
                    Some(Ok(changes)) if !changes.is_empty() => caller.reply(&Reply::Changes(changes)),
                    Some(Err(failure)) => caller.finish(Err(failure)),
                    Some(Ok(_)) => {}
                    None => return true,
                }
                None
            }
            Stage::Calling | Stage::Waiting(_) | Stage::Holding | Stage::Answered => None,
        };
        if let Some(last) = last {
            caller.finish(last);
        }
        false
    }
}

/// Whether a call requires the sandbox to be running rather than paused. Such a call either depends on running
/// processes or could change files.
fn needs_processes(call: &Call) -> bool {
    !matches!(call, Call::Live { .. } | Call::Pause | Call::Hold | Call::Ping | Call::Usage)
}

fn no_watcher(number: u32) -> Failure {
    Cause::NotFound.because(format!("there is no watcher {number}"))
}

fn connect(port: u16) -> Result<TcpStream, Failure> {
    let to = |address: IpAddr| crate::open::connect(address, port);
    let connected = to(Ipv4Addr::LOCALHOST.into()).or_else(|error| to(Ipv6Addr::LOCALHOST.into()).or(Err(error)));
    connected.map_err(|error| Cause::Refused.because(format!("port {port} of the sandbox is not open: {error}")))
}
