//! What applies to all routes.

use longshore_memory_fleet::within;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

use crate::docker::{Docker, assert_has, filtered, refusal};

#[tokio::test]
async fn the_engine_describes_itself_under_any_version_of_the_api() {
    let docker = Docker::start().await;
    let ping = docker.ask("GET /_ping").await;
    assert_eq!((ping.text().as_str(), ping.header("api-version")), ("OK", Some("1.44")));
    assert_has(&docker.ask("GET /v1.51/version").await.json(), &json!({ "ApiVersion": "1.44", "Os": "linux" }));
    assert_eq!(docker.ask("GET /volumes").await.json(), json!({ "Volumes": [], "Warnings": [] }));
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_route_that_is_not_served_is_refused_with_a_hint() {
    let docker = Docker::start().await;
    for (line, hint) in [
        ("POST /build", "; push the image to a registry, or use `longshore sandbox create --dockerfile`"),
        ("POST /volumes", "; for a compose file, use `longshore sandbox create --compose`"),
        ("GET /images/app/history", ""),
        ("POST /images/app/push", ""),
        ("POST /images/create", ""),
    ] {
        assert_eq!(refusal(&docker.ask(line).await), format!("501 {line} is not supported by Longshore{hint}"));
    }
    // The body is larger than the socket's buffers, so the client can finish only if the server reads it.
    let mut socket = UnixStream::connect(&docker.socket).await.unwrap();
    socket.write_all(b"POST /build HTTP/1.1\r\nContent-Length: 4000000\r\n\r\n").await.unwrap();
    within("the body is taken", socket.write_all(&vec![0; 4_000_000])).await.unwrap();
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_parameter_or_filter_that_is_set_must_be_served() {
    let docker = Docker::start().await;
    docker.ask("GET /containers/json?before=&since=0&until=False").await.ok();
    docker.post("/networks/create?Name=own", json!({ "Name": "own" })).await.ok();
    for (line, message) in [
        ("GET /containers/json?before=a", "Longshore does not serve `before`"),
        ("GET /containers/json?Name=a", "Longshore does not serve `Name`"),
        ("POST /networks/create?name=a", "Longshore does not serve `name`"),
        ("GET /containers/json?limit=few", "invalid value for `limit`: few"),
    ] {
        assert_eq!(refusal(&docker.ask(line).await), format!("400 {message}"));
    }
    let listed = docker.ask(&format!("GET /containers/json?{}", filtered(&json!({ "volume": ["a"] })))).await;
    assert_eq!(refusal(&listed), "400 Longshore does not serve the filter `volume`");
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn the_sdk_for_python_gets_interim_responses_while_it_waits() {
    let docker = Docker::start().await;
    let creation = docker.fleet.engine(0).hold("create");
    let mut socket = UnixStream::connect(&docker.socket).await.unwrap();
    socket.write_all(b"GET /images/app/json HTTP/1.1\r\nUser-Agent: docker-sdk-python/7\r\n\r\n").await.unwrap();
    let mut status = [0; 25];
    within("the server reassures", socket.read_exact(&mut status)).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 100 Continue\r\n\r\n");
    drop(creation);
    while &status == b"HTTP/1.1 100 Continue\r\n\r\n" {
        within("the server answers", socket.read_exact(&mut status)).await.unwrap();
    }
    assert!(status.starts_with(b"HTTP/1.1 200"));
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn the_head_of_an_upgrade_is_never_read_together_with_output() {
    let docker = Docker::start().await;
    let program = docker.run("box", json!({ "Tty": true })).await;
    program.print("output");
    program.exit(0);
    docker.wait("box").await;
    let mut socket = UnixStream::connect(&docker.socket).await.unwrap();
    let request = "POST /containers/box/attach?logs=1&stdout=1 HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n";
    socket.write_all(request.as_bytes()).await.unwrap();
    // The server shuts down its side after the output, so by then the socket holds both.
    let is_complete = async || socket.ready(tokio::io::Interest::READABLE).await.unwrap().is_read_closed();
    longshore_memory_fleet::until("the output is sent", is_complete).await;
    let mut bytes = [0; 1000];
    let length = socket.read(&mut bytes).await.unwrap();
    assert!(bytes[..length].starts_with(b"HTTP/1.1 101") && bytes[..length].ends_with(b"\r\n\r\n"));
    let length = socket.read(&mut bytes).await.unwrap();
    assert_eq!(&bytes[..length], b"output");
    docker.check_and_stop(0).await;
}
