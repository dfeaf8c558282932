//! P34: tests that a sandbox's container accepts calls. The individual calls are tested in `supervisor/tests`.

use futures_util::StreamExt as _;
use longshore_engine::{Calls, ContainerName, Engine, Running, read_frame};
use longshore_supervisor::calls::{self, Call, Kind, Reply, Settings, Start, Which};
use tokio::io::{AsyncRead, AsyncWriteExt as _};

use crate::contract::bench::{Bench, read};

async fn started<E: Engine>(bench: &Bench<E>, wants_root: bool) -> (ContainerName, Calls, Running) {
    let mut spec = bench.spec("true");
    (spec.command.provided.sandbox, spec.wants_root) = (true, wants_root);
    bench.create(&spec).await;
    let calls = bench.engine.calls(&spec.name).await.unwrap();
    let running = bench.start(&spec).await;
    (spec.name, calls, running)
}

async fn ask(calls: &mut Calls, call: &Call) -> (Reply, impl AsyncRead + Unpin + use<>) {
    let mut socket = calls.next().await.unwrap().unwrap();
    let mut frame = Vec::new();
    calls::message(call, &mut frame);
    socket.write_all(&frame).await.unwrap();
    (serde_json::from_slice(&read_frame(&mut socket).await.unwrap().1).unwrap(), socket)
}

/// Follows a process to its end. Returns its output and its exit code.
async fn follow(calls: &mut Calls, call: &Call) -> (String, u8) {
    let (_, mut socket) = ask(calls, call).await;
    let mut output = Vec::new();
    loop {
        match read_frame(&mut socket).await.unwrap() {
            (Kind::Message, json) => {
                let Reply::Ended(ended) = serde_json::from_slice(&json).unwrap() else { panic!("{json:?}") };
                return (String::from_utf8(output).unwrap(), ended.status.code());
            }
            (_, bytes) => output.extend(bytes),
        }
    }
}

fn start(key: u64, script: &str) -> Call {
    Call::Start(Start { key, argv: ["/bin/sh", "-c", script].map(str::to_owned).into(), ..Start::default() })
}

pub async fn p34_a_start_runs_once_and_its_output_is_kept_until_the_sandbox_ends<E: Engine>(bench: Bench<E>) {
    let (_, mut calls, running) = started(&bench, true).await;
    for _ in 0..2 {
        assert_eq!(follow(&mut calls, &start(1, "echo ran >> /f; cat /f; exit 3")).await, ("ran\n".to_owned(), 3));
    }
    assert_eq!(follow(&mut calls, &start(2, "cat /f")).await.0, "ran\n");
    assert_eq!(follow(&mut calls, &start(3, "grep localhost /etc/hosts")).await.1, 0);
    assert_eq!(follow(&mut calls, &Call::Attach { process: Which::Key(1), from: 2 }).await, ("n\n".to_owned(), 3));

    ask(&mut calls, &Call::Live { for_ms: 100, pauses: false, settings: Settings::default() }).await;
    assert_eq!(read(running).await.code(), 0);
    bench.clean().await;
}

pub async fn p34_a_sandbox_goes_on_after_its_commit<E: Engine>(bench: Bench<E>) {
    for wants_root in [false, true] {
        let (name, mut calls, _running) = started(&bench, wants_root).await;
        let snapshot = bench.snapshot();
        follow(&mut calls, &start(1, "echo one > /f")).await;
        let held = ask(&mut calls, &Call::Hold).await;
        bench.engine.commit_held(&name, &snapshot).await.unwrap();
        drop(held);

        assert_eq!(follow(&mut calls, &start(2, "echo two >> /f; cat /f")).await.0, "one\ntwo\n");
        assert_eq!(bench.run(&bench.spec_on(snapshot.as_str(), "cat /f")).await.text(), "one\n");
    }
    bench.clean().await;
}
