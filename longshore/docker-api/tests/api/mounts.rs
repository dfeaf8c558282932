//! When bind mounts are synchronised. The volumes of all containers are directories beside the client's.

use std::fs;
use std::path::{Path, PathBuf};

use longshore_fake_engine::{Caller, Played};
use longshore_supervisor::calls::{Call, Cause, FileAction, Kind, Reply};
use longshore_supervisor::mirror::{Origin, Tree};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;

use crate::docker::{Docker, failure, read, refusal};

fn is_mirror(call: &Call) -> bool {
    matches!(call, Call::File(_, FileAction::Mirror(_)))
}

/// Starts the server, and returns the client's directory, which has the file `a`.
async fn start() -> (Docker, PathBuf) {
    let docker = Docker::start().await;
    let root = docker.fleet.dir().canonicalize().unwrap();
    let source = root.join("source");
    fs::create_dir(&source).unwrap();
    fs::write(source.join("a"), "client").unwrap();
    let mut callers = docker.supervisors.divert(is_mirror);
    tokio::spawn(async move {
        while let Some(caller) = callers.recv().await {
            mirror(&root, caller).await;
        }
    });
    (docker, source)
}

async fn mirror(root: &Path, mut caller: Caller) {
    let Call::File(place, FileAction::Mirror(request)) = caller.call.clone() else { return };
    let volume = root.join(format!("{}{}", caller.container.name, place.path));
    caller.reply(&Reply::Done).await;
    let mut input = vec![0; request.input_bytes().try_into().unwrap()];
    caller.socket.read_exact(&mut input).await.unwrap();
    let mut output = Vec::new();
    request.serve(&Tree::open(&volume, Origin::User, true).unwrap(), &input[..], &mut output).unwrap();
    caller.send(Kind::Data, &output).await;
    caller.reply(&Reply::Done).await;
}

/// Where the supervisor of a process has the files of a path.
fn volume(docker: &Docker, process: &Played, path: &str) -> PathBuf {
    docker.fleet.dir().join(format!("{}{path}", process.container.name))
}

fn binding(source: &Path, rest: &str) -> Value {
    json!({ "HostConfig": { "Binds": [format!("{}:{rest}", source.display())] } })
}

fn text(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or("none".to_owned())
}

/// Runs a command that does `work`, and returns when the client has its end.
async fn exec(docker: &Docker, name: &str, work: impl FnOnce()) {
    let exec = docker.exec(name, json!({})).await;
    let response = docker.open(&format!("POST {exec}/start"), &[], ()).await;
    let command = docker.started("command").await;
    work();
    command.exit(0);
    assert_eq!(read(response).await.text(), "");
}

#[tokio::test]
async fn files_go_in_before_a_process_starts_and_come_back_when_it_ends() {
    let (docker, source) = start().await;
    fs::create_dir(source.join("cache")).unwrap();
    let program = docker.run("box", binding(&source, "/work")).await;
    let work = volume(&docker, &program, "/work");
    assert_eq!(text(&work.join("a")), "client");
    assert!(!work.join("cache").exists(), "the image's volume covers that directory");
    assert_eq!(docker.inspect("box").await["Mounts"][0]["Destination"], "/work");

    fs::write(source.join("b"), "later").unwrap();
    exec(&docker, "box", || fs::rename(work.join("b"), work.join("c")).unwrap()).await;
    assert_eq!([text(&source.join("b")), text(&source.join("c"))], ["none", "later"]);

    fs::write(work.join("a"), "at the exit").unwrap();
    program.exit(0);
    docker.wait("box").await;
    assert_eq!(text(&source.join("a")), "at the exit");

    docker.launch("box").await;
    fs::write(work.join("a"), "at the removal").unwrap();
    docker.ask("DELETE /containers/box?force=1").await.ok();
    assert_eq!(text(&source.join("a")), "at the removal");
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_container_sees_what_another_has_written_to_a_shared_source_but_cannot_write_through_a_read_only_mount() {
    let (docker, source) = start().await;
    let writer = docker.run("writer", binding(&source.join("inner"), "/work")).await;
    let unrelated = docker.run("unrelated", binding(&source.with_file_name("unrelated"), "/work")).await;
    let reader = docker.run("reader", binding(&source, "/work:ro")).await;
    let copy = volume(&docker, &reader, "/.longshore-mount-0");
    for (process, name) in [(&writer, "new"), (&unrelated, "unseen")] {
        fs::write(volume(&docker, process, "/work").join(name), "written").unwrap();
    }
    fs::write(copy.join("a"), "reader").unwrap();
    exec(&docker, "reader", || assert_eq!(text(&copy.join("inner/new")), "written")).await;
    assert_eq!([text(&source.join("a")), text(&copy.join("a"))], ["client", "client"]);
    assert_eq!(text(&source.with_file_name("unrelated").join("unseen")), "none");
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_source_is_looked_up_again_at_each_start_and_must_be_the_same() {
    let (docker, source) = start().await;
    docker.create("box", binding(&source, "/work")).await;
    let moved = source.with_file_name("moved");
    fs::rename(&source, &moved).unwrap();
    fs::write(&source, "").unwrap();
    let start = async || refusal(&docker.ask("POST /containers/box/start").await);
    assert_eq!(start().await, format!("400 {} has changed between a file and a directory", source.display()));
    fs::remove_file(&source).unwrap();
    std::os::unix::fs::symlink(&moved, &source).unwrap();
    assert_eq!(start().await, format!("400 {} now leads to {}", source.display(), moved.display()));
    fs::remove_file(&source).unwrap();
    docker.launch("box").await;
    assert!(source.is_dir());

    let long_form = json!({ "HostConfig": { "Mounts": [{ "Type": "bind", "Source": moved, "Target": "/work" }] } });
    docker.create("strict", long_form).await;
    fs::remove_dir_all(&moved).unwrap();
    let refused = refusal(&docker.ask("POST /containers/strict/start").await);
    assert_eq!(refused, format!("400 bind source path does not exist: {}", moved.display()));
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn a_failure_that_a_container_can_cause_only_delays_the_files() {
    let (docker, source) = start().await;
    let mut settings = binding(&source, "/work");
    settings["Image"] = "app".into();
    for (cause, expected) in [
        (Cause::Invalid, "400 bind mounts need Longshore 0.5.0 or later on the fleet's workers (no)"),
        (Cause::Other, "500 no"),
    ] {
        docker.supervisors.answer_next(is_mirror, failure(cause, "no"));
        assert_eq!(refusal(&docker.post("/containers/create", settings.clone()).await), expected);
    }
    docker.create("box", settings).await;
    for (cause, expected) in [(Cause::Denied, "none"), (Cause::TooMany, "client")] {
        docker.supervisors.answer_next(is_mirror, failure(cause, "no"));
        let program = docker.launch("box").await;
        assert_eq!(text(&volume(&docker, &program, "/work/a")), expected);
        fs::remove_file(source.join("a")).unwrap();
        program.exit(0);
        docker.wait("box").await;
        fs::write(source.join("a"), "client").unwrap();
    }
    docker.supervisors.answer_next(is_mirror, failure(Cause::Other, "broken"));
    assert_eq!(refusal(&docker.ask("POST /containers/box/start").await), "500 broken");
    docker.check_and_stop(1).await;
}
