//! `docker exec`.

use longshore_memory_fleet::within;
use longshore_supervisor::calls::{Call, Cause, Size, Start, Which};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::docker::{Docker, assert_has, failure, frames, read, read_to_end, refusal};

#[tokio::test]
async fn a_command_runs_once_with_the_variables_of_its_container() {
    let docker = Docker::start().await;
    let id = docker.create("box", json!({ "Env": ["A=box", "B=box"] })).await;
    let early = docker.post("/containers/box/exec", json!({ "Cmd": ["command"] })).await;
    assert_eq!(refusal(&early), format!("409 container {id} is not running"));
    docker.launch("box").await;
    let settings =
        json!({ "Env": ["B=own"], "User": "u", "WorkingDir": "/w", "AttachStdout": true, "AttachStderr": true });
    let exec = docker.exec("box", settings).await;
    let inspect = async || docker.ask(&format!("GET {exec}/json")).await.ok().json();
    let created =
        json!({ "ID": exec["/exec/".len()..], "ContainerID": id, "Running": false, "Pid": 0, "ExitCode": null });
    assert_eq!(inspect().await, created);

    let response = docker.open(&format!("POST {exec}/start"), &[], ()).await;
    let command = docker.started("command").await;
    let expected = Start {
        key: command.start.key,
        argv: vec!["command".to_owned()],
        env: [("A".to_owned(), "box".to_owned()), ("B".to_owned(), "own".to_owned())].into(),
        user: Some("u".to_owned()),
        workdir: Some("/w".to_owned()),
        ..Start::default()
    };
    assert_eq!(command.start, expected);
    assert_has(&inspect().await, &json!({ "Running": true, "Pid": command.pid, "ExitCode": null }));
    command.print("out");
    command.complain("err");
    command.exit(7);
    let output = read(response).await;
    assert_eq!(output.header("content-type"), Some("application/vnd.docker.multiplexed-stream"));
    assert_eq!(frames(&output.body), ["1:out", "2:err"]);
    assert_has(&inspect().await, &json!({ "Running": false, "Pid": command.pid, "ExitCode": 7 }));
    assert!(refusal(&docker.ask(&format!("POST {exec}/start")).await).ends_with("has already run"));
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_command_that_cannot_start_says_why() {
    let docker = Docker::start().await;
    docker.run("box", json!({})).await;
    for (settings, message) in [
        (json!({ "Cmd": [] }), "400 No exec command specified"),
        (json!({ "Privileged": true }), "400 Longshore does not serve `Privileged`"),
        (json!({ "DetachKeys": "ab" }), "400 Invalid detach keys (ab) provided"),
    ] {
        assert_eq!(refusal(&docker.post("/containers/box/exec", settings).await), message);
    }
    assert_eq!(refusal(&docker.ask("GET /exec/abc/json").await), "404 No such exec instance: abc");

    let why = "OCI runtime exec failed: exec failed: no such user";
    for is_detached in [false, true] {
        docker
            .supervisors
            .answer_next(|call| matches!(call, Call::Start(_)), failure(Cause::UnknownUser, "no such user"));
        let exec = docker.exec("box", json!({ "AttachStdout": true })).await;
        let answer = docker.post(&format!("{exec}/start"), json!({ "Detach": is_detached })).await;
        if is_detached {
            assert_eq!(refusal(&answer), format!("400 {why}"));
        } else {
            assert_eq!(frames(&answer.body), [format!("1:{why}\r\n")]);
        }
        assert_eq!(docker.ask(&format!("GET {exec}/json")).await.json()["ExitCode"], 128);
    }
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_detached_command_runs_until_its_container_ends() {
    let docker = Docker::start().await;
    let program = docker.run("box", json!({})).await;
    let exec = docker.exec("box", json!({ "User": "", "WorkingDir": "" })).await;
    let upgrade = [("connection", "Upgrade"), ("upgrade", "tcp")];
    assert_eq!(docker.open(&format!("POST {exec}/start"), &upgrade, r#"{"Detach": true}"#).await.status(), 200);
    let command = docker.started("command").await;
    assert_eq!((&command.start.user, &command.start.workdir, command.has_ended()), (&None, &None, false));
    program.exit(0);
    docker.wait("box").await;
    assert!(command.has_ended());

    docker.launch("box").await;
    let exec = docker.exec("box", json!({})).await;
    let response = docker.open(&format!("POST {exec}/start"), &[], ()).await;
    docker.started("command").await;
    docker.ask("DELETE /containers/box?force=1").await.ok();
    assert_eq!(read(response).await.body, b"");
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn the_input_of_a_command_ends_with_that_of_its_client() {
    let docker = Docker::start().await;
    docker.run("box", json!({})).await;
    let exec = docker.exec("box", json!({ "AttachStdin": true, "AttachStderr": true })).await;
    let mut stream = docker.upgrade(&format!("{exec}/start"), json!({})).await;
    // Without a terminal, the keys that detach are ordinary input.
    stream.write_all(b"\x10\x11").await.unwrap();
    stream.shutdown().await.unwrap();
    let command = docker.started("command").await;
    within("the input ends", docker.supervisors.called(|call| matches!(call, Call::CloseInput(_)))).await;
    let input =
        docker.supervisors.calls(|call| if let Call::Input { data, .. } = call { Some(data.clone()) } else { None });
    assert_eq!(input, ["EBE="]);
    command.print("unwanted");
    command.complain("wanted");
    command.exit(0);
    assert_eq!(frames(&read_to_end(&mut stream).await), ["2:wanted"]);
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_terminal_has_a_size_and_raw_output_and_its_client_can_detach() {
    let docker = Docker::start().await;
    docker.run("box", json!({})).await;
    let settings = json!({ "Tty": true, "AttachStdin": true, "AttachStdout": true, "DetachKeys": "q" });
    let exec = docker.exec("box", settings).await;
    let mut stream = docker.upgrade(&format!("{exec}/start"), json!({ "Tty": true, "ConsoleSize": [24, 80] })).await;
    let command = docker.started("command").await;
    assert_eq!(command.start.terminal, Some(Size { rows: 24, columns: 80 }));
    docker.ask(&format!("POST {exec}/resize?h=1&w=2")).await.ok();
    let resize = Call::Resize(Which::Key(command.start.key), Size { rows: 1, columns: 2 });
    assert_eq!(docker.supervisors.calls(|call| (*call == resize).then_some(())).len(), 1);

    command.print("$");
    assert_eq!(within("the prompt arrives", stream.read_u8()).await.unwrap(), b'$');
    stream.write_all(b"aq").await.unwrap();
    assert_eq!(read_to_end(&mut stream).await, b"");
    within("the key arrives", docker.supervisors.called(|it| matches!(it, Call::Input { data, .. } if data == "YQ==")))
        .await;
    assert!(!command.has_ended());
    docker.check_and_stop(0).await;
}
