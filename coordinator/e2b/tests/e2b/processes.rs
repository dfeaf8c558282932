//! The RPC service `process.Process`.

use longshore_memory_fleet::{Fleet, Frame, Scripted, frames, output_of};
use longshore_supervisor::calls::{Call, Ended, Listed, Reply, Size, Start, Which};
use longshore_supervisor::wire::Status;
use serde_json::{Value, json};

use crate::support::{builder, last_call, reply, start_with_sandbox};

const PASSED: Ended = Ended {
    status: Status::Code(0),
    timed_out: false,
    out_of_memory: false,
    host_lacked_memory: false,
    memory_limit: None,
};

const STARTED: Reply = Reply::Started { pid: 7, has_terminal: false };

fn last_start(fleet: &Fleet) -> Start {
    let Call::Start(start) = last_call(fleet) else { panic!("no process was started") };
    Start { key: 0, ..start }
}

#[tokio::test]
async fn a_request_to_start_a_process_reaches_the_supervisor_with_all_its_settings() {
    let fleet = builder().sandboxes_with(|config| config.history = 5).start().await;
    let sandbox = fleet.e2b().create(&json!({})).await;
    let process = json!({ "cmd": "echo", "args": ["a"], "envs": { "A": "b" }, "cwd": "/tmp" });
    let message =
        json!({ "process": process, "tag": "t", "stdin": false, "pty": { "size": { "rows": 3, "cols": 4 } } });
    let request = sandbox.streaming("process.Process/Start", &message);
    frames(request.basic_auth("app", Some("")).header("connect-timeout-ms", 9000)).await;
    let expected = Start {
        argv: vec!["echo".to_owned(), "a".to_owned()],
        env: [("A".to_owned(), "b".to_owned())].into(),
        user: Some("app".to_owned()),
        workdir: Some("/tmp".to_owned()),
        tag: Some("t".to_owned()),
        terminal: Some(Size { rows: 3, columns: 4 }),
        timeout_ms: Some(9000),
        logged_max: Some(5),
        ..Start::default()
    };
    assert_eq!(last_start(&fleet), expected);

    // Empty values mean the defaults.
    let request = sandbox.streaming("process.Process/Start", &json!({ "process": { "cmd": "true", "cwd": "" } }));
    frames(request.basic_auth("", Some("")).header("connect-timeout-ms", 0)).await;
    let expected = Start { argv: vec!["true".to_owned()], input: true, logged_max: Some(5), ..Start::default() };
    assert_eq!(last_start(&fleet), expected);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_stream_has_the_start_the_output_a_note_for_each_gap_and_the_end() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let gap = "longshore: 5 bytes of output are missing here: nobody was reading them\n";
    for (has_terminal, expected) in [
        (false, ["out".to_owned(), format!("err{gap}"), String::new()]),
        (true, [String::new(), String::new(), format!("outerr{gap}")]),
    ] {
        let script = vec![
            Frame::Reply(Reply::Started { pid: 7, has_terminal }),
            Frame::Data(b"out".to_vec()),
            Frame::Stderr(b"err".to_vec()),
            Frame::Reply(Reply::Gap(5)),
            Frame::Reply(Reply::Ended(PASSED)),
        ];
        fleet.engine(0).script_next(|call| matches!(call, Call::Start(_)), Scripted::Frames(script));
        let all = frames(sandbox.starting("true")).await;
        assert_eq!(all[0], json!({ "event": { "start": { "pid": 7 } } }));
        assert_eq!(["stdout", "stderr", "pty"].map(|stream| output_of(&all, stream)), expected);
        let end = json!({ "exitCode": 0, "exited": true, "status": "exit status 0", "error": null });
        assert_eq!(all[4..], [json!({ "event": { "end": end } }), json!({})]);
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn the_end_of_a_process_explains_a_failure() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let ending = async |ended| {
        reply(&fleet, [STARTED, Reply::Ended(ended)]);
        frames(sandbox.starting("true")).await
    };
    let killed = Ended { status: Status::Signal(9), ..PASSED };
    let failed = json!({ "exitCode": 3, "exited": true, "status": "exit status 3", "error": "exit status 3" });
    assert_eq!(ending(Ended { status: Status::Code(3), ..PASSED }).await[1]["event"]["end"], failed);
    let signalled = json!({ "exitCode": 137, "exited": false, "status": "signal: 9", "error": "signal: 9" });
    assert_eq!(ending(killed).await[1]["event"]["end"], signalled);
    assert_eq!(ending(Ended { timed_out: true, ..killed }).await[1]["error"]["code"], "deadline_exceeded");

    let own = "a process ran out of memory and was killed: the sandbox's limit is `memory: 512MiB`";
    let hosts =
        "a process was killed because the host ran out of memory; the sandbox was below its limit `memory: 1GiB`";
    for (host_lacked_memory, memory_limit, note, flag) in
        [(false, None, own, Value::Null), (true, Some(1 << 30), hosts, json!(true))]
    {
        let all = ending(Ended { out_of_memory: true, host_lacked_memory, memory_limit, ..killed }).await;
        assert_eq!(output_of(&all, "stderr"), format!("longshore: {note}\n"));
        let end = &all[2]["event"]["end"];
        assert_eq!((&end["error"], &end["hostOutOfMemory"]), (&json!(note), &flag));
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_client_connects_to_a_process_for_as_long_as_its_own_timeout() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let process = json!({ "cmd": "sh", "args": ["-c", "echo early; await go"] });
    let started = sandbox.streaming("process.Process/Start", &json!({ "process": process, "tag": "t" }));
    drop(started.send().await.unwrap());
    let connect = || sandbox.streaming("process.Process/Connect", &json!({ "process": { "tag": "t" } }));
    let impatient = frames(connect().header("connect-timeout-ms", 1)).await;
    assert_eq!(
        impatient.last().unwrap()["error"],
        json!({ "code": "deadline_exceeded", "message": "the request has timed out" })
    );

    fleet.engine(0).raise("go");
    let all = frames(connect()).await;
    assert_eq!((output_of(&all, "stdout").as_str(), all.last()), ("early\n", Some(&json!({}))));
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn each_rpc_about_a_process_is_one_call() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let pid = || Which::Pid(7);
    let input = |data: &str| Call::Input { process: pid(), data: data.to_owned() };
    for (name, mut message, call) in [
        ("SendInput", json!({ "input": { "stdin": "YQ==" } }), input("YQ==")),
        ("SendInput", json!({ "input": { "pty": "Yg==" } }), input("Yg==")),
        ("CloseStdin", json!({}), Call::CloseInput(pid())),
        ("SendSignal", json!({ "signal": "SIGNAL_SIGTERM" }), Call::Signal(pid(), 15)),
        ("SendSignal", json!({ "signal": "SIGNAL_SIGKILL" }), Call::Signal(pid(), 9)),
        ("SendSignal", json!({ "signal": 2 }), Call::Signal(pid(), 2)),
        ("Update", json!({ "pty": { "size": { "rows": 3 } } }), Call::Resize(pid(), Size { rows: 3, columns: 0 })),
    ] {
        message["process"] = json!({ "pid": 7, "tag": "ignored" });
        reply(&fleet, [Reply::Done]);
        assert_eq!(sandbox.rpc(&format!("process.Process/{name}"), &message).await.ok().json(), json!({}));
        assert_eq!(last_call(&fleet), call);
    }
    for (name, message, words) in [
        ("CloseStdin", json!({}), "names no process"),
        ("SendSignal", json!({ "process": { "pid": 7 }, "signal": 256 }), "there is no signal 256"),
        ("Update", json!({ "process": { "pid": 7 } }), "has no size"),
    ] {
        sandbox.rpc(&format!("process.Process/{name}"), &message).await.assert_error(400, words);
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_listed_process_has_its_configuration() {
    let (fleet, sandbox) = start_with_sandbox().await;
    let start = Start { argv: vec!["sleep".to_owned(), "9".to_owned()], tag: Some("t".to_owned()), ..Start::default() };
    reply(&fleet, [Reply::Processes(vec![Listed { pid: 7, start }])]);
    let config = json!({ "cmd": "sleep", "args": ["9"], "envs": {}, "cwd": null });
    let listed = sandbox.rpc("process.Process/List", &json!({})).await.json();
    assert_eq!(listed, json!({ "processes": [{ "pid": 7, "tag": "t", "config": config }] }));
    assert_eq!(last_call(&fleet), Call::Processes);
    fleet.check_and_stop().await;
}
