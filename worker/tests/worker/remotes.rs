//! Transfers and sources over HTTP, with a registry or a coordinator that fails.

use axum::http::Method;
use longshore_engine::layers::Login;
use longshore_engine::prelude::*;
use longshore_protocol::BlobHash;
use longshore_protocol::control::Control;
use longshore_protocol::job::Source;
use longshore_protocol::transfer::{Location, TransferEnd, TransferFault};

use crate::fleet::PATIENCE;
use crate::host::{Host, fault, location, snapshot};
use crate::server::Fault::{Cut, Flip, Pass, RetryAfter, Status};
use crate::server::Server;

async fn with_registry(server: &Server) -> Host {
    Host::fake(|config| config.registry = Some(format!("{}/ci", server.host))).await
}

#[tokio::test]
async fn p23_a_registry_gets_whole_images_and_loses_the_manifest_when_no_run_needs_it() {
    let password = Login::Password("user".into(), "secret".into());
    for (scheme, login) in [("Basic", &password), ("Bearer", &password), ("Bearer", &Login::Token("secret".into()))] {
        let server = Server::start().await;
        server.content.send_modify(|content| content.scheme = Some(scheme));
        let mut one = with_registry(&server).await;
        let mut other = Host::fake(|_| {}).await;
        one.fleet.engine.log_in(login.clone());
        other.fleet.engine.log_in(login.clone());
        let parent = one.commit(None, "echo hello > /file").await;
        let pushed = one.push(&parent).await;
        // Remove the snapshot directly from the Engine, so that the registry has the only copy.
        one.fleet.engine.remove_snapshot(&snapshot(&parent)).await.unwrap();
        one.fleet.heartbeat_where(|hb| hb.snapshots.is_empty()).await;
        one.fleet.wait_for_heartbeats(3).await;
        assert_eq!(other.fetch(&pushed).await.retried, [""; 0]);
        assert_eq!((other.output(&parent, "cat /file").await.as_str(), other.fleet.engine.pulls()), ("hello\n", 0));

        one.order(Control::RemoveSnapshot { snapshot: snapshot(&parent) }).await;
        let Location::Registry { reference } = location(&pushed) else { panic!("{pushed:?}") };
        let mut content = server.content.subscribe();
        let deleted = content.wait_for(|content| !content.blobs.keys().any(|name| reference.ends_with(name)));
        assert!(tokio::time::timeout(PATIENCE, deleted).await.is_ok());
    }
}

#[tokio::test]
async fn p23_a_wrong_password_is_in_no_message_and_a_new_one_counts_at_once() {
    let server = Server::start().await;
    server.content.send_modify(|content| content.scheme = Some("Bearer"));
    let mut host = with_registry(&server).await;
    host.fleet.engine.log_in(Login::Password("user".into(), "wrong secret".into()));
    let parent = host.commit(None, "echo hello > /file").await;
    let refused = host.push(&parent).await;
    let said = format!("{refused:?}");
    assert!(fault(&refused) == TransferFault::CannotPush && said.contains("401") && !said.contains("secret"), "{said}");
    host.fleet.engine.log_in(Login::Password("user".into(), "secret".into()));
    location(&host.push(&parent).await);
}

#[tokio::test]
async fn p23_a_registry_in_trouble_is_asked_again_when_it_says() {
    let server = Server::start().await;
    let mut one = with_registry(&server).await;
    let mut other = with_registry(&server).await;
    let parent = one.commit(None, "echo hello > /file").await;
    for hopeless in [RetryAfter(3600), Status(403), Status(507)] {
        server.fail(&Method::PUT, &[hopeless]);
        assert_eq!(fault(&one.push(&parent).await), TransferFault::CannotPush);
    }
    server.fail(&Method::PUT, &[RetryAfter(1), Pass, Status(500), Pass, Status(401)]);
    let pushed = one.push(&parent).await;
    assert!(pushed.retried.len() == 3 && pushed.took_ms >= 1000, "{pushed:?}");
    assert!(!format!("{pushed:?}").contains("secret"), "{pushed:?}");
    server.fail(&Method::GET, &[Status(500), Pass, Pass, Cut]);
    let fetched = other.fetch(&pushed).await;
    assert_eq!((fetched.end, fetched.retried.len()), (TransferEnd::Fetched, 2));
}

#[tokio::test]
async fn p23_the_coordinator_decides_whether_a_blob_was_damaged_on_the_way() {
    let server = Server::start().await;
    let host = || Host::fake(|config| config.blobs = server.blobs());
    let mut one = host().await;
    let mut other = host().await;
    let parent = one.commit(None, "echo hello > /file").await;
    let pushed = one.push(&parent).await;
    let layer = location(&pushed).blobs()[1].to_string();
    server.content.send_modify(|content| content.blobs.get_mut(&layer).unwrap()[20] ^= 1);
    assert_eq!(fault(&other.fetch(&pushed).await), TransferFault::BlobLost);
    assert_eq!(one.push(&parent).await.bytes, pushed.bytes);
    server.fail(&Method::GET, &[Pass, Pass, Flip]);
    let fetched = other.fetch(&pushed).await;
    assert_eq!((fetched.end, fetched.retried.len()), (TransferEnd::Fetched, 1));
}

/// A tar of 1536 bytes with one empty file.
fn source(server: &Server, name: &str) -> Source {
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(0);
    header.set_mode(0o644);
    tar.append_data(&mut header, name, &[][..]).unwrap();
    let tar = tar.into_inner().unwrap();
    let source = Source::whole(BlobHash::of(&tar), tar.len() as u64, "/src");
    server.content.send_modify(|content| drop(content.blobs.insert(source.blob.to_string(), tar)));
    source
}

#[tokio::test]
async fn sources_travel_once_and_the_least_recently_used_goes_first() {
    let server = Server::start().await;
    let mut host = Host::fake(|config| {
        config.blobs = server.blobs();
        config.slots = 3;
        config.sources_bytes_max = 4000;
        std::fs::create_dir_all(config.state_dir.join("sources")).unwrap();
        std::fs::write(config.state_dir.join("sources/.tmp-of-a-killed-worker"), "half").unwrap();
    })
    .await;
    let dir = host.fleet.state().join("sources");
    let mut downloads_for = async |name: &str| {
        server.content.send_modify(|content| content.downloads = 0);
        for _ in 0..3 {
            let mut job = host.job(None, &format!("cat /src/{name}"));
            job.spec.sources = vec![source(&server, name)];
            host.fleet.dispatch(&job).await;
        }
        for _ in 0..3 {
            assert!(host.fleet.finished().await.result.outcome.is_passed());
        }
        // Let some time pass, because the time of a source's last use has a resolution of one millisecond.
        host.fleet.wait_for_heartbeats(2).await;
        server.content.borrow().downloads
    };
    for (name, downloads) in [("a", 1), ("b", 1), ("a", 0), ("c", 1), ("a", 0), ("b", 1)] {
        assert_eq!(downloads_for(name).await, downloads, "{name}");
    }
    assert_eq!(dir.read_dir().unwrap().count(), 2);
    std::fs::write(dir.join(source(&server, "a").blob.as_str()), [1; 1536]).unwrap();
    assert_eq!(downloads_for("a").await, 1, "damaged");
    std::fs::remove_dir_all(&dir).unwrap();
    assert_eq!(downloads_for("a").await, 1, "deleted");
    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::write(&dir, "").unwrap();
    assert_eq!(downloads_for("a").await, 3, "nothing can be written");
}
