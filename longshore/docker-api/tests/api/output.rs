//! `docker logs` and `docker attach`.

use jiff::Timestamp;
use longshore_memory_fleet::{until, within};
use longshore_supervisor::calls::Call;
use serde_json::json;
use tokio::io::AsyncWriteExt as _;

use crate::docker::{Docker, frames, read, read_to_end, refusal};

pub(crate) async fn logs(docker: &Docker, query: &str) -> Vec<String> {
    frames(&docker.ask(&format!("GET /containers/box/logs?{query}")).await.ok().body)
}

pub(crate) async fn until_logged(docker: &Docker, lines: usize) {
    until("the output is logged", async || logs(docker, "stdout=1").await.len() == lines).await;
}

#[tokio::test]
async fn logs_are_selected_by_stream_count_and_time() {
    let docker = Docker::start().await;
    let program = docker.run("box", json!({})).await;
    program.print("a\nb\n");
    until_logged(&docker, 2).await;
    let between = Timestamp::now();
    program.complain("c\n");
    program.print("d");
    program.exit(0);
    docker.wait("box").await;

    let seconds = between.as_duration().as_secs_f64();
    for (query, expected) in [
        ("stdout=1&stderr=1&follow=1&until=0&tail=all".to_owned(), &["1:a\n", "1:b\n", "2:c\n", "1:d"][..]),
        ("stdout=1".to_owned(), &["1:a\n", "1:b\n", "1:d"]),
        ("stderr=1".to_owned(), &["2:c\n"]),
        ("stdout=1&stderr=1&tail=3".to_owned(), &["1:b\n", "2:c\n", "1:d"]),
        ("stdout=1&tail=0".to_owned(), &[]),
        (format!("stdout=1&since={seconds}"), &["1:d"]),
        (format!("stdout=1&until={seconds}"), &["1:a\n", "1:b\n"]),
    ] {
        assert_eq!(logs(&docker, &query).await, expected, "{query}");
    }
    let stamped = logs(&docker, "stderr=1&timestamps=1").await.remove(0);
    let time: Timestamp = stamped["2:".len()..].strip_suffix(" c\n").unwrap().parse().unwrap();
    assert!((between..Timestamp::now()).contains(&time));

    docker.create("quiet", json!({ "HostConfig": { "LogConfig": { "Type": "none" } } })).await;
    let refused = docker.ask("GET /containers/quiet/logs?stdout=1").await;
    assert_eq!(refusal(&refused), "501 configured logging driver does not support reading");
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn followers_get_output_until_the_program_ends_and_old_output_only_if_they_ask() {
    let docker = Docker::start().await;
    let program = docker.run("box", json!({})).await;
    program.print("old\n");
    until_logged(&docker, 1).await;
    let followed = docker.open("GET /containers/box/logs?stdout=1&follow=1", &[], ()).await;
    let mut with_logs = docker.upgrade("/containers/box/attach?stdout=1&stream=1&logs=1", json!({})).await;
    let mut without = docker.upgrade("/containers/box/attach?stdout=1&stream=1", json!({})).await;
    program.print("new\n");
    program.exit(0);
    assert_eq!(frames(&read(followed).await.body), ["1:old\n", "1:new\n"]);
    assert_eq!(frames(&read_to_end(&mut with_logs).await), ["1:old\n", "1:new\n"]);
    assert_eq!(frames(&read_to_end(&mut without).await), ["1:new\n"]);

    let mut waiting = docker.upgrade("/containers/box/attach?stdout=1&stream=1", json!({})).await;
    docker.ask("DELETE /containers/box").await.ok();
    assert_eq!(read_to_end(&mut waiting).await, b"");
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_client_that_attaches_before_the_start_feeds_the_program() {
    let docker = Docker::start().await;
    docker.create("box", json!({ "OpenStdin": true, "StdinOnce": true })).await;
    let mut stream = docker.upgrade("/containers/box/attach?stdin=1&stdout=1&stream=1&detachKeys=q", json!({})).await;
    stream.write_all(b"q").await.unwrap();
    stream.shutdown().await.unwrap();
    let program = docker.launch("box").await;
    within("the input ends", docker.supervisors.called(|call| matches!(call, Call::CloseInput(_)))).await;
    let input =
        docker.supervisors.calls(|call| if let Call::Input { data, .. } = call { Some(data.clone()) } else { None });
    assert_eq!(input, ["cQ=="]);
    program.print("done");
    program.exit(0);
    assert_eq!(frames(&read_to_end(&mut stream).await), ["1:done"]);
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_client_that_stops_typing_still_sees_the_terminal_but_one_that_detaches_does_not() {
    let docker = Docker::start().await;
    let program = docker.run("box", json!({ "OpenStdin": true, "StdinOnce": true, "Tty": true })).await;
    let path = "/containers/box/attach?stdin=1&stdout=1&stream=1";
    let mut silent = docker.upgrade(path, json!({})).await;
    silent.shutdown().await.unwrap();
    let mut detached = docker.upgrade(path, json!({})).await;
    detached.write_all(b"\x10\x11").await.unwrap();
    assert_eq!(read_to_end(&mut detached).await, b"");
    program.print("raw");
    program.exit(0);
    assert_eq!(read_to_end(&mut silent).await, b"raw");
    assert_eq!(docker.supervisors.calls(|call| matches!(call, Call::CloseInput(_)).then_some(())).len(), 0);
    docker.check_and_stop(0).await;
}
