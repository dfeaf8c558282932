//! The life of a container.

use longshore_fake_engine::Played;
use longshore_memory_fleet::within;
use longshore_supervisor::calls::{Call, Cause, Ended, Reply, Size, Which};
use longshore_supervisor::wire::Status;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::docker::{Docker, assert_has, failure, read, refusal};

const NEVER: &str = "0001-01-01T00:00:00Z";

fn signals(docker: &Docker) -> Vec<u8> {
    docker.supervisors.calls(|call| if let Call::SignalAlone { signal, .. } = call { Some(*signal) } else { None })
}

#[tokio::test]
async fn inspect_follows_a_container_from_its_creation_to_its_removal() {
    let docker = Docker::start().await;
    let host = json!({ "CpuShares": 2, "LogConfig": { "Config": { "max-size": "1m" } } });
    let id = docker.create("box", json!({ "Hostname": "", "HostConfig": host })).await;
    let created = docker.inspect("box").await;
    let state = json!({
        "Status": "created", "Running": false, "Paused": false, "Restarting": false, "Dead": false, "OOMKilled": false,
        "Pid": 0, "ExitCode": 0, "Error": "", "StartedAt": NEVER, "FinishedAt": NEVER,
    });
    let expected = json!({
        "Id": id, "Name": "/box", "Path": "serve", "Args": ["all of it"], "Platform": "linux", "RestartCount": 0,
        "Image": docker.ask("GET /images/app/json").await.json()["Id"], "Mounts": [], "State": state,
        "Config": { "Image": "app", "Hostname": id[..12], "Tty": false },
        "HostConfig": { "CpuShares": 2, "LogConfig": { "Type": "json-file", "Config": { "max-size": "1m" } } },
    });
    assert_has(&created, &expected);
    assert!(created["Created"].as_str().unwrap() > NEVER);

    let program = docker.launch("box").await;
    assert_eq!(program.start.argv, ["serve", "all of it"]);
    assert_has(&docker.inspect(&id[..12]).await["State"], &json!({ "Status": "running", "Running": true }));
    assert_eq!(docker.ask("POST /containers/box/start").await.status, 304);
    let removal = docker.ask("DELETE /containers/box").await;
    assert_eq!(refusal(&removal), "409 container box is running: stop it first, or force its removal");

    program.end(Reply::Ended(Ended { status: Status::Code(3), out_of_memory: true, ..Played::PASSED }));
    assert_eq!(docker.wait("box").await, 3);
    assert_has(&docker.inspect("box").await["State"], &json!({ "Status": "exited", "ExitCode": 3, "OOMKilled": true }));
    assert_eq!(docker.ask("POST /containers/box/stop").await.status, 304);
    assert_eq!(refusal(&docker.ask("POST /containers/box/kill").await), format!("409 container {id} is not running"));

    docker.launch("box").await;
    assert_has(&docker.inspect("box").await["State"], &json!({ "ExitCode": 0, "OOMKilled": false }));
    assert_eq!(docker.ask("DELETE /containers/box?force=1").await.status, 204);
    assert_eq!(refusal(&docker.ask("GET /containers/box/json").await), "404 No such container: box");
    assert_eq!(refusal(&docker.ask("GET /images/box/json").await), "404 No such image: box:latest");
    docker.create("box", json!({})).await;
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_name_is_plain_and_belongs_to_one_container() {
    let docker = Docker::start().await;
    let id = docker.create("", json!({})).await;
    assert_eq!(docker.inspect(&id).await["Name"], format!("/longshore_{}", &id[..12]));
    for name in ["a", "-ab", "a:b"] {
        let renamed = docker.ask(&format!("POST /containers/{id}/rename?name={name}")).await;
        assert!(refusal(&renamed).starts_with(&format!("400 Invalid container name ({name})")));
    }
    for name in ["a_.-1", "/xy"] {
        assert_eq!(docker.ask(&format!("POST /containers/{id}/rename?name={name}")).await.status, 204);
    }
    assert_eq!(docker.ask("GET /containers/a_.-1/json").await.status, 404);
    let second = docker.post("/containers/create?name=/xy", json!({ "Image": "app" })).await;
    let conflict = format!(r#"409 Conflict. The container name "/xy" is already in use by container "{id}"."#);
    assert_eq!(refusal(&second), conflict);
    let old_style = docker.post("/containers/xy/start", json!({ "Binds": ["/a"] })).await;
    assert_eq!(refusal(&old_style), "400 Longshore does not serve `Binds`");
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_stop_kills_at_once_unless_the_program_can_notice_the_signal() {
    let docker = Docker::start().await;
    docker.run("box", json!({ "StopSignal": "QUIT", "StopTimeout": -1 })).await;
    assert_eq!(docker.ask("POST /containers/box/stop").await.status, 204);
    assert_eq!(docker.inspect("box").await["State"]["ExitCode"], 137);
    assert_eq!(signals(&docker), [3, 9]);

    let program = docker.launch("box").await;
    program.handle_signals();
    let exit = async {
        within("USR1 arrives", docker.supervisors.called(|it| matches!(it, Call::SignalAlone { signal: 10, .. })))
            .await;
        assert_eq!(docker.inspect("box").await["State"]["Running"], true);
        program.exit(5);
    };
    tokio::join!(docker.ask("POST /containers/box/stop?signal=USR1"), exit);
    assert_eq!(docker.inspect("box").await["State"]["ExitCode"], 5);

    docker.launch("box").await.handle_signals();
    assert_eq!(docker.ask("POST /containers/box/restart?t=0").await.status, 204);
    assert_eq!(signals(&docker), [3, 9, 10, 3, 9]);
    assert!(!docker.started("serve").await.has_ended());
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn with_an_init_process_the_program_gets_signals_without_a_handler() {
    let docker = Docker::start().await;
    let program = docker.run("box", json!({ "HostConfig": { "Init": true } })).await;
    assert_eq!(docker.ask("POST /containers/box/kill?signal=HUP").await.status, 204);
    docker.ask("POST /containers/box/resize?h=24&w=80").await.ok();
    let process = Which::Key(program.start.key);
    let expected = [
        Call::SignalAlone { process: process.clone(), signal: 1, only_if_handled: false },
        Call::Resize(process, Size { rows: 24, columns: 80 }),
    ];
    assert_eq!(docker.supervisors.calls(|call| expected.contains(call).then(|| call.clone())), expected);
    docker.ask("POST /containers/box/stop?t=0").await.ok();
    assert_eq!(signals(&docker), [1, 15, 9]);
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_paused_container_takes_no_work_and_only_its_stop_signal_wakes_it() {
    let docker = Docker::start().await;
    let id = docker.create("box", json!({ "StopSignal": "QUIT" })).await;
    docker.launch("box").await;
    let status = async || docker.inspect("box").await["State"]["Status"].take();
    assert_eq!(refusal(&docker.ask("POST /containers/box/unpause").await), format!("500 Container {id} is not paused"));
    assert_eq!(docker.ask("POST /containers/box/pause").await.status, 204);
    for route in ["pause", "start", "attach", "exec"] {
        let answer = docker.ask(&format!("POST /containers/box/{route}")).await;
        assert_eq!(refusal(&answer), format!("409 Container {id} is paused, unpause the container first"));
    }
    assert_eq!(docker.ask("POST /containers/box/unpause").await.status, 204);
    assert_eq!(status().await, "running");
    for (signal, expected) in [("QUIT", "running"), ("HUP", "paused"), ("KILL", "exited")] {
        docker.ask("POST /containers/box/pause").await;
        docker.ask(&format!("POST /containers/box/kill?signal={signal}")).await.ok();
        assert_eq!(status().await, expected);
    }
    let freezes = docker.supervisors.calls(|call| match call {
        Call::Freeze(_) => Some(true),
        Call::Thaw => Some(false),
        _ => None,
    });
    assert_eq!(freezes, [true, false, true, false, true]);

    docker.launch("box").await;
    for (cause, expected) in [
        (Cause::Invalid, "400 `pause` needs Longshore 0.5.0 or later on the container's worker".to_owned()),
        (Cause::NotFound, format!("409 container {id} is not running")),
        (Cause::Denied, "500 no".to_owned()),
    ] {
        docker.supervisors.answer_next(|call| matches!(call, Call::Freeze(_)), failure(cause, "no"));
        assert_eq!(refusal(&docker.ask("POST /containers/box/pause").await), expected);
    }
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_client_can_wait_for_the_next_exit_or_for_the_removal() {
    let docker = Docker::start().await;
    docker.create("box", json!({})).await;
    assert_eq!(docker.wait("box").await, 0);
    assert_eq!(refusal(&docker.ask("POST /containers/box/wait?condition=soon").await), "400 invalid condition: soon");
    let removed = docker.open("POST /containers/box/wait?condition=removed", &[], ()).await;
    for code in [1, 2] {
        let next_exit = docker.open("POST /containers/box/wait?condition=next-exit", &[], ()).await;
        docker.launch("box").await.exit(code);
        assert_eq!(read(next_exit).await.json(), json!({ "StatusCode": code }));
    }
    docker.ask("DELETE /containers/box").await.ok();
    assert_eq!(read(removed).await.json(), json!({ "StatusCode": 2 }));
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_temporary_container_survives_a_restart_and_goes_after_an_exit_or_a_failed_start() {
    let docker = Docker::start().await;
    let temporary = json!({ "HostConfig": { "AutoRemove": true } });
    docker.run("box", temporary.clone()).await;
    let removed = docker.open("POST /containers/box/wait?condition=removed", &[], ()).await;
    docker.ask("POST /containers/box/restart").await.ok();
    docker.started("serve").await.exit(4);
    assert_eq!(read(removed).await.json(), json!({ "StatusCode": 4 }));

    docker.create("box", temporary).await;
    let removed = docker.open("POST /containers/box/wait?condition=removed", &[], ()).await;
    let not_found = failure(Cause::NotFound, "serve: not found in PATH");
    docker.supervisors.answer_next(|call| matches!(call, Call::Start(_)), not_found);
    assert_eq!(
        refusal(&docker.ask("POST /containers/box/start").await),
        r#"400 unable to start container process: exec: "serve": executable file not found in $PATH: unknown"#
    );
    assert_eq!(read(removed).await.json(), json!({ "StatusCode": 127 }));
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_published_port_leads_into_the_running_container() {
    let docker = Docker::start().await;
    let publish = |port: &str| json!({ "ExposedPorts": { "81/tcp": {} }, "HostConfig": { "PortBindings": { "80/tcp": [{ "HostPort": port }] } } });
    let program = docker.run("box", publish("")).await;
    let ports = docker.inspect("box").await["NetworkSettings"]["Ports"].take();
    let port: u16 = ports["80/tcp"][0]["HostPort"].as_str().unwrap().parse().unwrap();
    assert_eq!(ports, json!({ "80/tcp": [{ "HostIp": "127.0.0.1", "HostPort": port.to_string() }], "81/tcp": null }));
    let listed = json!([{ "IP": "127.0.0.1", "PrivatePort": 80, "PublicPort": port, "Type": "tcp" }]);
    assert_eq!(docker.ask("GET /containers/json").await.json()[0]["Ports"], listed);

    let mut callers = docker.supervisors.divert(|call| *call == Call::Port(80));
    let mut client = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let mut server = within("the connection arrives", callers.recv()).await.unwrap();
    server.reply(&Reply::Done).await;
    client.write_u8(1).await.unwrap();
    assert_eq!(within("the request arrives", server.socket.read_u8()).await.unwrap(), 1);
    server.socket.write_u8(2).await.unwrap();
    assert_eq!(within("the response arrives", client.read_u8()).await.unwrap(), 2);
    program.exit(0);
    docker.wait("box").await;
    assert_eq!(docker.inspect("box").await["NetworkSettings"]["Ports"], json!({}));

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let taken = listener.local_addr().unwrap().port().to_string();
    docker.create("late", publish(&taken)).await;
    let refused = refusal(&docker.ask("POST /containers/late/start").await);
    assert!(
        refused.starts_with(&format!("500 Bind for 127.0.0.1:{taken} failed: address already in use")),
        "{refused}"
    );
    assert_eq!(docker.wait("late").await, 128);
    docker.check_and_stop(0).await;
}
