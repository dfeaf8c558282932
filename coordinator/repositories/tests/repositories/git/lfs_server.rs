//! Downloads through the batch API of Git LFS.

use std::time::Duration;

use longshore_coordinator_repositories::git::{CheckedOut, GitError, Tree};
use longshore_fake_forge::{Dialect, FakeForge, Reply, sha256};
use serde_json::{Value, json};

use super::lfs::{ATTRIBUTES, pointer, reason};
use super::{Mirrored, plain, read, with_token};
use crate::skip_time;

const BATCH: &str = "POST /acme/app.git/info/lfs/objects/batch";

/// A commit whose file `a.bin` is on the Git host's LFS server.
struct Download {
    forge: FakeForge,
    repo: Mirrored,
    commit: String,
}

impl Download {
    async fn new() -> Self {
        let forge = FakeForge::start(Dialect::Gitea).await;
        forge.answer("GET /object", Reply::bytes("content"));
        let mut repo = Mirrored::new();
        let commit = repo.origin.commit("main", &[ATTRIBUTES, ("a.bin", &pointer("content"))]);
        repo.fetch().await.unwrap();
        repo.remote = with_token(&format!("{}/acme/app", forge.root));
        Self { forge, repo, commit }
    }

    async fn check_out(&mut self) -> Result<CheckedOut, GitError> {
        self.repo.tree.check_out(&self.repo.mirror, &self.commit, plain(&self.repo.remote)).await
    }
}

fn batch(link: &Value, authenticated: bool) -> Value {
    let other = json!({ "oid": sha256(b"other"), "actions": { "download": { "href": "no address" } } });
    let own = json!({ "oid": sha256(b"content"), "authenticated": authenticated, "actions": { "download": link } });
    json!({ "objects": [other, own] })
}

#[tokio::test]
async fn the_token_goes_only_to_links_of_the_same_origin_that_need_it() {
    let mut download = Download::new().await;
    let bucket = FakeForge::start(Dialect::Gitea).await;
    bucket.answer("GET /object", Reply::bytes("content"));
    for (is_same_origin, header, authenticated, expected) in [
        (true, json!({}), false, Some("Basic token")),
        (true, json!({}), true, None),
        (true, json!({ "Authorization": "its own" }), false, Some("its own")),
        (false, json!({}), false, None),
    ] {
        let root = if is_same_origin { &download.forge.root } else { &bucket.root };
        let link = json!({ "href": format!("{root}/object"), "header": header });
        download.forge.answer(BATCH, Reply::json(batch(&link, authenticated)));
        assert_eq!(read(&download.check_out().await.unwrap(), "a.bin"), "content");
        let request = if is_same_origin { &download.forge } else { &bucket }.requests("GET /object").pop().unwrap();
        assert_eq!(request.header("authorization"), expected);
        std::fs::remove_dir_all(download.repo.home("mirror/lfs")).unwrap();
        download.repo.tree = Tree::new(download.repo.home(""));
    }
    let request = &download.forge.requests(BATCH)[0];
    assert_eq!(request.header("authorization"), Some("Basic token"));
    assert_eq!(request.json()["objects"], json!([{ "oid": sha256(b"content"), "size": 7 }]));
}

#[tokio::test]
async fn an_answer_without_the_object_fails_only_its_file() {
    let mut download = Download::new().await;
    let padded = |bytes: usize| Reply::bytes(format!("{}{{\"objects\":[]}}", " ".repeat(bytes - 14)));
    let malformed = "the server's response is not a valid Git LFS response";
    for (reply, expected) in [
        (Reply::status(403), "the server answers 403 Forbidden"),
        (Reply::bytes("<html>"), malformed),
        (padded(4 << 20), "the repository's own server does not have it"),
        (padded((4 << 20) + 1), malformed),
    ] {
        download.forge.answer(BATCH, reply);
        assert_eq!(reason(&download.check_out().await.unwrap(), "a.bin"), expected);
    }
}

#[tokio::test]
async fn an_outage_delays_a_commit_for_ten_minutes() {
    let mut download = Download::new().await;
    let link = json!({ "href": format!("{}/object", download.forge.root) });
    download.forge.answer(BATCH, Reply::json(batch(&link, false)));
    download.forge.answer("GET /object", Reply::status(503));
    assert_fails!(download.check_out().await, GitError::Unavailable(_), "Git LFS: the server answers 503");
    skip_time(Duration::from_mins(5)).await;
    assert_fails!(download.check_out().await, GitError::Unavailable(_), "503");
    skip_time(Duration::from_mins(5)).await;
    assert!(reason(&download.check_out().await.unwrap(), "a.bin").contains("503"));

    // Any other answer ends the outage, so the next one is waited for again.
    download.forge.answer("GET /object", Reply::status(404));
    assert!(reason(&download.check_out().await.unwrap(), "a.bin").contains("404"));
    download.forge.answer(BATCH, Reply::status(429));
    assert_fails!(download.check_out().await, GitError::Unavailable(_), "429");
}

#[tokio::test]
async fn nothing_is_requested_from_a_git_daemon_or_with_a_path_that_a_shell_would_interpret() {
    let mut download = Download::new().await;
    for (scheme, path, expected) in [
        ("git", "acme/app", "an address with git:// has no Git LFS"),
        ("ssh", "acme/a;b", "the repository's path has characters that are not sent over ssh"),
    ] {
        download.repo.remote = with_token(&format!("{}/{path}", download.forge.root.replace("http", scheme)));
        assert_eq!(reason(&download.check_out().await.unwrap(), "a.bin"), expected);
    }
}
