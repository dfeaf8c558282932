//! `docker cp`.

use std::io::Write as _;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use flate2::Compression;
use flate2::write::GzEncoder;
use longshore_memory_fleet::{Answer, within};
use longshore_supervisor::calls::{Call, Cause, Entry, EntryKind, FileAction, Kind, Place, Reply};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;

use crate::docker::{Docker, failure, read, refusal};

fn entry(path: &str, kind: EntryKind, target: Option<&str>) -> Reply {
    Reply::Entry(Entry {
        path: path.to_owned(),
        kind,
        bytes: 5,
        mode: 0o4750,
        owner: "root".to_owned(),
        group: "root".to_owned(),
        modified_ms: 1000,
        target: target.map(str::to_owned),
        attributes: [].into(),
    })
}

fn as_root(path: &str, action: FileAction) -> Call {
    Call::File(Place { user: Some("0".to_owned()), path: path.to_owned() }, action)
}

fn stat(answer: &Answer) -> Value {
    serde_json::from_slice(&BASE64_STANDARD.decode(answer.header("x-docker-container-path-stat").unwrap()).unwrap())
        .unwrap()
}

#[tokio::test]
async fn a_path_is_described_with_the_mode_bits_of_go_and_a_final_slash_follows_a_link() {
    let docker = Docker::start().await;
    docker.create("box", json!({})).await;
    let mut callers = docker.supervisors.divert(|call| matches!(call, Call::File(_, FileAction::Stat)));
    tokio::spawn(async move {
        while let Some(mut caller) = callers.recv().await {
            let Call::File(place, _) = caller.call.clone() else { continue };
            let reply = match place.path.trim_matches(['/', '.']) {
                "file" => entry("/file", EntryKind::File, None),
                "dir" => entry("/dir", EntryKind::Directory, None),
                "link" => entry("/link", EntryKind::Directory, Some("/dir")),
                "locked" => failure(Cause::Denied, "denied"),
                _ => failure(Cause::NotFound, "missing"),
            };
            caller.reply(&reply).await;
        }
    });
    let directory = 0x8000_0000_u32 + 0o750;
    for (path, name, mode, target) in [
        ("/file", "file", 0o750, ""),
        ("dir", "dir", directory, ""),
        ("/link", "link", 0x0800_0000 + 0o777, "/dir"),
        ("/link/", "link", directory, ""),
        ("/link/.", ".", directory, ""),
    ] {
        let answer = docker.ask(&format!("HEAD /containers/box/archive?path={path}")).await.ok();
        let expected =
            json!({ "name": name, "size": 5, "mode": mode, "mtime": "1970-01-01T00:00:01Z", "linkTarget": target });
        assert_eq!(stat(&answer), expected);
    }
    let missing = docker.ask("GET /containers/box/archive?path=/none").await;
    assert_eq!(refusal(&missing), "404 Could not find the file /none in container box");
    assert_eq!(refusal(&docker.ask("GET /containers/box/archive?path=/locked").await), "400 denied");
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn an_interrupted_download_is_repeated_from_its_beginning() {
    let docker = Docker::start().await;
    docker.create("box", json!({})).await;
    let file = entry("/file", EntryKind::File, None);
    docker.supervisors.answer_next(|call| matches!(call, Call::File(_, FileAction::Stat)), file.clone());
    let mut callers = docker.supervisors.divert(|call| matches!(call, Call::File(_, FileAction::Pack { .. })));
    let supervisor = async {
        for is_complete in [false, true] {
            let mut caller = callers.recv().await.unwrap();
            assert_eq!(caller.call, as_root("//file", FileAction::Pack { name: "file".to_owned() }));
            caller.reply(&file).await;
            caller.send(Kind::Data, b"first ").await;
            if is_complete {
                caller.send(Kind::Data, b"second").await;
                caller.reply(&Reply::Done).await;
            }
        }
    };
    let (answer, ()) =
        tokio::join!(docker.ask("GET /containers/box/archive?path=file"), within("it is packed", supervisor));
    assert_eq!(answer.text(), "first second");
    docker.check_and_stop(0).await;
}

#[tokio::test]
async fn an_upload_is_decompressed_and_unpacked_as_root() {
    let docker = Docker::start().await;
    docker.create("box", json!({})).await;
    docker.create("owned", json!({ "User": "u" })).await;
    let mut callers = docker.supervisors.divert(|call| matches!(call, Call::File(_, FileAction::Unpack { .. })));
    let mut compressed = GzEncoder::new(Vec::new(), Compression::fast());
    compressed.write_all(b"a tar").unwrap();
    for (line, body) in [
        ("PUT /containers/box/archive?path=dir&copyUIDGID=1", compressed.finish().unwrap()),
        ("PUT /containers/owned/archive?path=dir", b"a tar".to_vec()),
    ] {
        let supervisor = async {
            let mut caller = callers.recv().await.unwrap();
            assert_eq!(caller.call, as_root("/dir", FileAction::Unpack { bytes: 5 }));
            caller.reply(&Reply::Done).await;
            let mut tar = [0; 5];
            caller.socket.read_exact(&mut tar).await.unwrap();
            caller.reply(&Reply::Done).await;
            tar
        };
        let (response, tar) = tokio::join!(docker.open(line, &[], body), within("it is unpacked", supervisor));
        read(response).await.ok();
        assert_eq!(&tar, b"a tar");
    }
    assert_eq!(
        refusal(&docker.ask("PUT /containers/owned/archive?path=dir&copyUIDGID=1").await),
        "400 Longshore does not serve `docker cp --archive` for a container that has a user"
    );
    docker.check_and_stop(0).await;
}
