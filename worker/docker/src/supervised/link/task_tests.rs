//! Tests the task against a fake supervisor, which produces situations that are rare with a real supervisor.

use std::time::Duration;

use bollard::{API_DEFAULT_VERSION, Docker};
use longshore_engine::{Adopted, EngineError, ErrorClass, ExitStatus, Extract, Running};
use longshore_protocol::output::Offsets;
use longshore_supervisor::wire::{
    self, CannotStart, CommandState, Decoder, Ended, Exited, Fault, FromSupervisor, Inject, Progress, StartCommand,
    Started, SupervisorHello, ToSupervisor, VERSION,
};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::super::super::door::{Door, Proof};
use super::super::{Identity, Link, Opening, Request};
use super::open;

/// An address at which nothing listens. It simulates an Engine that does not respond.
const NO_ENGINE: &str = "http://127.0.0.1:1";

struct Rig {
    dir: TempDir,
    link: Link,
}

impl Rig {
    fn new(opening: Opening) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("sock")).unwrap();
        let identity = Identity {
            has_runtime: false,
            container: "c".to_owned(),
            // The supervisor of these tests is this process.
            pid: i32::try_from(std::process::id()).unwrap(),
            client: Docker::connect_with_http(NO_ENGINE, 5, API_DEFAULT_VERSION).unwrap(),
            orphan: Duration::from_mins(10),
        };
        let door = Door::new(listener, Proof::Process(identity.pid));
        let link = open(identity, door, opening, CancellationToken::new());
        Self { dir, link }
    }

    /// A container that was just made, and its supervisor.
    async fn opened() -> (Self, FakeSupervisor) {
        let (answer, opened) = oneshot::channel();
        let rig = Self::new(Opening::New(answer));
        let supervisor = rig.connect(CommandState::Idle).await;
        opened.await.unwrap().unwrap();
        (rig, supervisor)
    }

    async fn connect(&self, state: CommandState) -> FakeSupervisor {
        let mut supervisor = self.connect_silently().await;
        supervisor
            .send(FromSupervisor::Hello(SupervisorHello {
                guards: true,
                version: VERSION,
                pid: 1,
                state,
                clean: true,
                provides: false,
                sandboxes: false,
                opens: false,
            }))
            .await;
        assert!(matches!(supervisor.receive().await, ToSupervisor::Hello(hello) if hello.orphan_ms == 600_000));
        supervisor
    }

    async fn connect_silently(&self) -> FakeSupervisor {
        let stream = UnixStream::connect(self.dir.path().join("sock")).await.unwrap();
        FakeSupervisor { stream, decoder: Decoder::new() }
    }

    /// Requests a command, and does not wait for the answer.
    async fn run(&self) -> oneshot::Receiver<Result<Running, EngineError>> {
        let run = StartCommand { id: "a".to_owned(), argv: vec!["x".to_owned()], limit_ms: 1000, ..Default::default() };
        let (answer, running) = oneshot::channel();
        self.link.send(Request::Start(Box::new(run), answer)).await.unwrap();
        running
    }

    async fn stop(&self, grace: Duration) -> oneshot::Receiver<Result<(), EngineError>> {
        let (answer, stopped) = oneshot::channel();
        self.link.send(Request::Stop(grace, answer)).await.unwrap();
        stopped
    }
}

struct FakeSupervisor {
    stream: UnixStream,
    decoder: Decoder<ToSupervisor>,
}

impl FakeSupervisor {
    async fn send(&mut self, message: FromSupervisor) {
        let mut frame = Vec::new();
        wire::encode(&message, &mut frame).unwrap();
        self.stream.write_all(&frame).await.unwrap();
    }

    async fn write(&mut self, offset: u64, text: &str) {
        let id = "a".to_owned();
        let bytes = text.as_bytes().to_vec();
        let output = wire::Output { id, stream: wire::Stream::Stdout, at_ms: 0, offset, bytes };
        self.send(FromSupervisor::Output(output)).await;
    }

    async fn exit(&mut self, stdout: u64) {
        self.send(FromSupervisor::Exited(Exited { id: "a".to_owned(), exit: exit(stdout) })).await;
    }

    async fn start(&mut self) {
        assert!(matches!(self.receive().await, ToSupervisor::Start(run) if run.id == "a"));
        self.send(FromSupervisor::Started(Started { id: "a".to_owned(), pid: 2 })).await;
    }

    async fn receive(&mut self) -> ToSupervisor {
        loop {
            if let Some(message) = self.decoder.pop() {
                return message.unwrap();
            }
            let mut bytes = [0; 4096];
            let read = self.stream.read(&mut bytes).await.unwrap();
            assert!(read > 0, "the worker has hung up");
            let _ = self.decoder.push(&bytes[..read]);
        }
    }

    /// Waits until the worker hangs up.
    async fn until_left(mut self) {
        let mut rest = Vec::new();
        self.stream.read_to_end(&mut rest).await.unwrap();
    }
}

fn exit(stdout: u64) -> wire::Exit {
    wire::Exit {
        status: wire::Status::Code(4),
        oom_killed: false,
        ran_ms: 9,
        usage: wire::Usage::default(),
        offsets: wire::Offsets { stdout, stderr: 0 },
        by: wire::EndedBy::Itself,
        wrote_summary: false,
        hit: wire::Hit::default(),
    }
}

fn progress(from: u64, have: u64) -> Progress {
    let offsets = |stdout| wire::Offsets { stdout, stderr: 0 };
    Progress { id: "a".to_owned(), pid: 2, ran_ms: 5, from: offsets(from), have: offsets(have) }
}

/// Reads all of a command's output as the worker's spool would, and returns it with the exit status.
async fn read(mut running: Running) -> (String, Result<ExitStatus, EngineError>) {
    let mut text = Vec::new();
    while let Some(piece) = running.output.recv().await {
        text.extend_from_slice(&piece.bytes);
        running.spooled.send_replace(Offsets { stdout: text.len() as u64, stderr: 0 });
    }
    (String::from_utf8(text).unwrap(), running.exit.await.unwrap().map(|exit| exit.status))
}

#[tokio::test]
async fn p16_a_lost_connection_neither_loses_nor_repeats_output() {
    let (rig, mut supervisor) = Rig::opened().await;
    let running = rig.run().await;
    supervisor.start().await;
    let running = running.await.unwrap().unwrap();
    let much = "x".repeat(70_000);
    let upto = much.len() as u64;
    running.spooled.send_replace(Offsets { stdout: upto, stderr: 0 });
    supervisor.write(0, &much).await;
    supervisor.write(upto, "def").await;
    // Only what is on the disk is acknowledged.
    let ToSupervisor::Acked(acked) = supervisor.receive().await else { panic!("an acknowledgement comes first") };
    assert_eq!(acked.upto.stdout, upto);
    drop(supervisor);

    let mut supervisor = rig.connect(CommandState::Running(progress(upto, upto + 5))).await;
    // The supervisor may have missed the first acknowledgement, so it is sent again.
    assert_eq!(supervisor.receive().await, ToSupervisor::Acked(acked));
    supervisor.write(upto, "defgh").await;
    drop(supervisor);
    let ended = Ended { progress: progress(upto, upto + 7), exit: exit(upto + 7) };
    let mut supervisor = rig.connect(CommandState::Ended(ended)).await;
    supervisor.write(upto, "defghij").await;
    supervisor.exit(upto + 7).await;
    let (text, status) = read(running).await;
    assert_eq!((text, status.unwrap()), (much + "defghij", ExitStatus::Code(4)));
}

#[tokio::test]
async fn requests_are_repeated_after_a_reconnect() {
    let (rig, mut supervisor) = Rig::opened().await;
    let running = rig.run().await;
    assert!(matches!(supervisor.receive().await, ToSupervisor::Start(_)));
    drop(supervisor);
    let mut supervisor = rig.connect(CommandState::Idle).await;
    supervisor.start().await;
    let running = running.await.unwrap().unwrap();

    let stopped = rig.stop(Duration::ZERO).await;
    assert!(matches!(supervisor.receive().await, ToSupervisor::Stop(stop) if stop.grace_ms == 0 && stop.id == "a"));
    drop(supervisor);
    let mut supervisor = rig.connect(CommandState::Running(progress(0, 0))).await;
    assert!(matches!(supervisor.receive().await, ToSupervisor::Stop(_)));
    supervisor.exit(0).await;
    stopped.await.unwrap().unwrap();
    assert_eq!(read(running).await.1.unwrap(), ExitStatus::Code(4));
    // A command that has ended needs no stop.
    rig.stop(Duration::ZERO).await.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_stop_does_not_wait_for_the_reader() {
    let (rig, mut supervisor) = Rig::opened().await;
    let running = rig.run().await;
    supervisor.start().await;
    let running = running.await.unwrap().unwrap();
    let stopped = rig.stop(Duration::ZERO).await;
    // Write far more pieces of output than the reader's channel can buffer.
    for offset in 0..100 {
        supervisor.write(offset, "x").await;
    }
    supervisor.exit(100).await;
    stopped.await.unwrap().unwrap();
    let (text, status) = read(running).await;
    assert_eq!((text.len(), status.unwrap()), (100, ExitStatus::Code(4)));
}

#[tokio::test]
async fn an_exit_does_not_count_without_all_of_the_output() {
    let (rig, mut supervisor) = Rig::opened().await;
    let running = rig.run().await;
    supervisor.start().await;
    let running = running.await.unwrap().unwrap();
    supervisor.write(0, "abc").await;
    supervisor.exit(4).await;
    let (_, status) = read(running).await;
    assert!(status.unwrap_err().to_string().contains("4 bytes of stdout and 0 of stderr, but 3 and 0 arrived"));
}

#[tokio::test]
async fn a_failed_start_says_whose_fault_it_is() {
    let (rig, mut supervisor) = Rig::opened().await;
    for (fault, class) in [(Fault::Request, ErrorClass::Request), (Fault::Container, ErrorClass::Retry)] {
        let running = rig.run().await;
        assert!(matches!(supervisor.receive().await, ToSupervisor::Start(_)));
        let cannot = CannotStart { id: "a".to_owned(), exit: Some(127), reason: "no".to_owned(), fault };
        supervisor.send(FromSupervisor::CannotStart(cannot)).await;
        let error = running.await.unwrap().unwrap_err();
        assert_eq!(error.class(), class, "{error}");
    }
}

#[tokio::test]
async fn an_injection_can_be_retried_after_a_lost_connection() {
    let (rig, mut supervisor) = Rig::opened().await;
    let (answer, injected) = oneshot::channel();
    rig.link.send(Request::Inject(Inject { target: "/t".to_owned(), user: None }, answer)).await.unwrap();
    assert!(matches!(supervisor.receive().await, ToSupervisor::Inject(_)));
    drop(supervisor);
    assert_eq!(injected.await.unwrap().unwrap_err().class(), ErrorClass::Retry);
}

#[tokio::test]
async fn a_supervisor_of_another_version_is_an_error() {
    let (answer, opened) = oneshot::channel();
    let rig = Rig::new(Opening::New(answer));
    let mut supervisor = rig.connect_silently().await;
    let hello = SupervisorHello {
        version: VERSION + 1,
        pid: 1,
        state: CommandState::Idle,
        clean: true,
        provides: true,
        guards: true,
        sandboxes: true,
        opens: true,
    };
    supervisor.send(FromSupervisor::Hello(hello)).await;
    assert!(opened.await.unwrap().unwrap_err().to_string().contains("version"));
    supervisor.until_left().await;
    // Later requests get the same error.
    let (answer, _) = oneshot::channel();
    assert!(rig.link.send(Request::End(answer)).await.unwrap_err().to_string().contains("version"));
}

#[tokio::test]
async fn garbage_ends_the_connection_and_nothing_else() {
    let (rig, mut supervisor) = Rig::opened().await;
    let running = rig.run().await;
    supervisor.start().await;
    let running = running.await.unwrap().unwrap();
    supervisor.stream.write_all(&[0xff; 64]).await.unwrap();
    supervisor.until_left().await;
    let mut supervisor = rig.connect(CommandState::Running(progress(0, 0))).await;
    supervisor.exit(0).await;
    assert_eq!(read(running).await.1.unwrap(), ExitStatus::Code(4));
}

#[tokio::test]
async fn p10_a_command_with_lost_output_cannot_be_adopted() {
    let (answer, adopted) = oneshot::channel();
    let rig = Rig::new(Opening::Adopt(Offsets { stdout: 4, stderr: 0 }, answer));
    let _supervisor = rig.connect(CommandState::Running(progress(5, 9))).await;
    assert!(adopted.await.unwrap().unwrap_err().to_string().contains("not on the worker's disk"));

    let (answer, adopted) = oneshot::channel();
    let rig = Rig::new(Opening::Adopt(Offsets { stdout: 4, stderr: 0 }, answer));
    let mut supervisor = rig.connect(CommandState::Ended(Ended { progress: progress(2, 6), exit: exit(6) })).await;
    let Adopted::Command { attempt, ran, running } = adopted.await.unwrap().unwrap() else { panic!("it has run") };
    assert_eq!((attempt.as_str(), ran), ("a", Duration::from_millis(5)));
    supervisor.write(2, "cdef").await;
    let (text, status) = read(running).await;
    assert_eq!((text.as_str(), status.unwrap()), ("ef", ExitStatus::Code(4)));
}

#[tokio::test]
async fn the_connection_closes_with_the_last_link() {
    let (rig, mut supervisor) = Rig::opened().await;
    let running = rig.run().await;
    supervisor.start().await;
    let running = running.await.unwrap().unwrap();
    drop(rig.link);
    supervisor.until_left().await;
    // Whoever waits for the command gets an answer.
    assert_eq!(running.exit.await.unwrap().unwrap_err().class(), ErrorClass::Retry);
}

#[tokio::test]
async fn an_older_supervisor_is_not_asked_for_what_it_would_ignore() {
    let (rig, _supervisor) = Rig::opened().await;
    let run = StartCommand { values: true, ..Default::default() };
    let started = rig.link.call(|answer| Request::Start(Box::new(run), answer)).await.map(drop);
    let extract = Extract { workdir: None, patterns: Vec::new(), bytes_max: 0, ..Extract::default() };
    for refused in [started, rig.link.call(|answer| Request::Extract(extract, answer)).await] {
        assert!(refused.unwrap_err().to_string().contains("of a version without"));
    }
}
