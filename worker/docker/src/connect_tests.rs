//! Connects to a fake server that answers as an Engine of another version, or as Podman.

use std::path::Path;
use std::sync::{Arc, Mutex};

use longshore_engine::prelude::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use super::*;

/// Podman 4.3.1's response to `GET /version`, without the fields that Longshore ignores.
const PODMAN_SAYS: &str = r#"{"Platform": {"Name": "linux/amd64/debian-12"}, "Version": "4.3.1", "ApiVersion": "1.41",
    "Components": [{"Name": "Podman Engine", "Version": "4.3.1", "Details": {"APIVersion": "4.3.1"}},
                   {"Name": "OCI Runtime (crun)", "Version": "crun version 1.8.1"}]}"#;

/// What Engine 28.5 with the containerd store says of an image that is being removed, shortened.
const HOLLOW_IMAGE: &str = r#"{"Id": "sha256:9688", "RepoTags": [], "Architecture": "", "Size": 744, "RootFS": {}}"#;

fn docker_says(api: &str) -> String {
    format!(r#"{{"Version": "x", "ApiVersion": "{api}", "Components": [{{"Name": "Engine", "Version": "x"}}]}}"#)
}

/// The first line of each request, and whether it has credentials.
type Heard = Arc<Mutex<Vec<(String, bool)>>>;

/// Starts a fake Engine that reports its version, has no objects, and refuses all other requests. It ends with the
/// test's runtime.
fn server(socket: &Path, version: String) -> Heard {
    let heard = Heard::default();
    let listener = UnixListener::bind(socket).unwrap();
    let all = Arc::clone(&heard);
    tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            answer(connection, &version, &all).await;
        }
    });
    heard
}

async fn answer(mut connection: UnixStream, version: &str, heard: &Heard) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(connection.read_u8().await.unwrap());
    }
    let head = String::from_utf8(head).unwrap();
    let line = head.lines().next().unwrap().trim_end_matches(" HTTP/1.1").to_owned();
    let (status, body) = match line.rsplit_once('/').unwrap().1 {
        "version" => ("200 OK", version),
        "info" => ("200 OK", r#"{"ID": "one", "NCPU": 2}"#),
        _ if line.contains("/containers/json") => ("200 OK", "[]"),
        _ if line.contains("/volumes?") => ("200 OK", "{}"),
        _ if line.contains("/volumes/create") => ("201 Created", VOLUME),
        _ if line.contains("/images/going/") => ("500 Internal Server Error", r#"{"message": "layer does not exist"}"#),
        _ if line.contains("/images/hollow/") => ("200 OK", HOLLOW_IMAGE),
        _ if line.contains("/images/garbled/") => ("200 OK", "<html>"),
        _ if line.contains("/images/broken/") => ("500 Internal Server Error", r#"{"message": "input/output error"}"#),
        _ => ("404 Not Found", r#"{"message": "no such image"}"#),
    };
    heard.lock().unwrap().push((line, head.to_ascii_lowercase().contains("\r\nx-registry-auth:")));
    let answer = format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    connection.write_all(answer.as_bytes()).await.unwrap();
}

const VOLUME: &str =
    r#"{"Name": "v", "Driver": "local", "Mountpoint": "", "Labels": {}, "Scope": "local", "Options": {}}"#;

async fn engine(dir: &Path) -> Result<DockerEngine, EngineError> {
    let address = format!("unix://{}", dir.join("sock").display());
    let settings = Settings::default();
    let endpoint = Endpoint::find(Some(&address), &Environment::default(), &settings, dir)?;
    DockerEngine::open(&endpoint, &settings, dir.to_owned()).await
}

#[tokio::test]
async fn every_request_names_the_version_that_was_agreed_on() {
    // The agreed version is an older Engine's newest one, or the client's newest one if the Engine is newer.
    for (speaks, agreed) in [("1.43", "1.43".to_owned()), ("1.999", bollard::API_DEFAULT_VERSION.to_string())] {
        let dir = tempfile::tempdir().unwrap();
        // Adding credentials modifies the request that pulls an image. The API version must stay in its path.
        std::fs::write(dir.path().join("config.json"), r#"{"auths": {"r.example": {"auth": "bWU6cHc="}}}"#).unwrap();
        let heard = server(&dir.path().join("sock"), docker_says(speaks));
        let engine = engine(dir.path()).await.unwrap();
        assert_eq!(engine.info().await.unwrap().api_version, agreed);
        engine.containers().await.unwrap();
        engine.ensure_image("r.example/image:v1").await.unwrap_err();

        let heard = heard.lock().unwrap().clone();
        assert_eq!(heard[0].0, "GET /version");
        let paths = heard[1..].iter().map(|(line, _)| line.split_once(' ').unwrap().1);
        let unnamed: Vec<_> = paths.filter(|path| !path.starts_with(&format!("/v{agreed}/"))).collect();
        assert_eq!(unnamed, Vec::<&str>::new(), "{heard:?}");
        let pull = heard.iter().find(|(line, _)| line.contains("/images/create?")).unwrap();
        assert!(pull.1, "without its credentials: {pull:?}");
    }
}

/// A worker calls `info` and measures the disk before it is ready.
#[tokio::test]
async fn measuring_the_disk_does_not_repeat_the_slow_info_call() {
    let dir = tempfile::tempdir().unwrap();
    let heard = server(&dir.path().join("sock"), docker_says("1.43"));
    let engine = engine(dir.path()).await.unwrap();
    engine.info().await.unwrap();
    engine.disk_usage().await.unwrap();
    assert_eq!(heard.lock().unwrap().iter().filter(|(line, _)| line.ends_with("/info")).count(), 1);
}

#[tokio::test]
async fn an_old_podman_is_refused_in_plain_words() {
    let dir = tempfile::tempdir().unwrap();
    server(&dir.path().join("sock"), PODMAN_SAYS.to_owned());
    let error = engine(dir.path()).await.err().unwrap();
    assert!(matches!(error, EngineError::Unusable { .. }), "{error:?}");
    assert!(error.to_string().starts_with("Podman 4.3.1 answers at unix://"), "{error}");
}

#[tokio::test]
async fn an_engine_that_is_too_old_is_refused_with_what_is_needed() {
    let dir = tempfile::tempdir().unwrap();
    server(&dir.path().join("sock"), docker_says("1.40"));
    let error = engine(dir.path()).await.err().unwrap().to_string();
    assert!(error.contains("1.40") && error.contains("at least 1.41"), "{error}");
}

#[tokio::test]
async fn an_image_that_is_being_removed_is_not_here() {
    let dir = tempfile::tempdir().unwrap();
    server(&dir.path().join("sock"), docker_says("1.41"));
    let engine = engine(dir.path()).await.unwrap();
    for name in ["going", "hollow"] {
        assert_eq!(engine.parts.api.inspect_image(name).await.unwrap(), None, "{name}");
    }
    for name in ["broken", "garbled"] {
        assert!(engine.parts.api.inspect_image(name).await.is_err(), "{name}");
    }
}
