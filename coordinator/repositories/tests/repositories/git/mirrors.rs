//! Fetching into a mirror, and its size limit.

use std::fs;

use longshore_coordinator_repositories::git::{GitError, default_branch, remove_directory};
use longshore_fake_forge::{Change, Dialect, FakeForge, GitRepository, Reply};

use super::{Mirrored, anonymous, noise, paths_in, with_token};

#[tokio::test]
async fn a_mirror_has_exactly_the_branches_and_tags_of_its_remote() {
    let repo = Mirrored::new();
    let first = repo.origin.commit("main", &[("a", "1")]);
    for name in ["old", "refs/tags/v1", "refs/pull/1/head"] {
        repo.origin.set_ref(name, &first);
    }
    repo.fetch().await.unwrap();
    repo.origin.delete_ref("old");
    let second = repo.origin.commit("main", &[("a", "2")]);
    repo.fetch().await.unwrap();
    let expected = [("refs/heads/main".to_owned(), second), ("refs/tags/v1".to_owned(), first)];
    assert_eq!(repo.mirror.refs().await.unwrap(), expected.into());
}

#[tokio::test]
async fn a_commit_on_no_branch_is_fetched_by_its_id() {
    let repo = Mirrored::new();
    repo.origin.commit("main", &[("a", "1")]);
    let hidden = repo.origin.commit("refs/pull/1/head", &[("b", "1")]);
    repo.fetch().await.unwrap();
    assert!(repo.mirror.commit(&hidden).await.unwrap().is_none());
    assert!(repo.mirror.fetch_commit(&repo.remote, &hidden).await.unwrap());
    assert!(repo.mirror.commit(&hidden).await.unwrap().is_some());
    for unknown in ["1".repeat(40), "1".repeat(64)] {
        assert!(!repo.mirror.fetch_commit(&repo.remote, &unknown).await.unwrap(), "{unknown}");
    }
}

#[tokio::test]
async fn a_repository_with_sha256_ids_is_mirrored_and_checked_out() {
    let mut repo = Mirrored::new();
    remove_directory(&repo.origin.dir).await;
    repo.origin = GitRepository::with_format(&repo.origin.dir, "sha256");
    let main = repo.origin.commit("main", &[("a", "1")]);
    let hidden = repo.origin.commit("refs/pull/1/head", &[("b", "1")]);
    assert!(repo.mirror.fetch_commit(&repo.remote, &hidden).await.unwrap());
    assert_eq!(repo.mirror.refs().await.unwrap()["refs/heads/main"], main, "the branches must not look deleted");
    assert_eq!(paths_in(&repo.check_out(&hidden).await.unwrap().root), ["b"]);
}

#[tokio::test]
async fn a_repository_over_the_limit_is_deleted() {
    let repo = Mirrored::limited(10_000);
    repo.origin.commit_changes("main", "Small", &[Change::File("a", &noise("a", 4_000))]);
    repo.fetch().await.unwrap();
    repo.origin.commit_changes("main", "Large", &[Change::File("b", &noise("b", 10_000))]);
    assert_fails!(repo.fetch().await, GitError::TooLarge(_), "--repository-bytes");
    assert!(!repo.home("mirror").exists());
}

#[tokio::test]
async fn a_huge_pull_request_costs_the_mirror_only_if_that_was_half_full() {
    for (own_bytes, survives) in [(1_000, true), (12_000, false)] {
        let repo = Mirrored::limited(20_000);
        let main = repo.origin.commit_changes("main", "Own", &[Change::File("a", &noise("a", own_bytes))]);
        let huge = repo.origin.commit_changes("refs/pull/1/head", "Huge", &[Change::File("b", &noise("b", 30_000))]);
        repo.fetch().await.unwrap();
        assert_fails!(repo.mirror.fetch_commit(&repo.remote, &huge).await, GitError::TooLarge(_), "");
        assert_eq!(repo.home("mirror").exists(), survives);
        if survives {
            assert!(repo.mirror.commit(&main).await.unwrap().is_some());
            assert!(repo.mirror.commit(&huge).await.unwrap().is_none());
        }
    }
}

#[tokio::test]
async fn old_pull_requests_make_room_for_the_branches() {
    let repo = Mirrored::limited(20_000);
    repo.origin.commit("main", &[("a", "1")]);
    let pull = repo.origin.commit_changes("refs/pull/1/head", "Pull", &[Change::File("b", &noise("b", 12_000))]);
    repo.fetch().await.unwrap();
    assert!(repo.mirror.fetch_commit(&repo.remote, &pull).await.unwrap());
    let main = repo.origin.commit_changes("main", "Own", &[Change::File("c", &noise("c", 12_000))]);
    repo.fetch().await.unwrap();
    assert!(repo.mirror.commit(&main).await.unwrap().is_some());
    assert!(repo.mirror.commit(&pull).await.unwrap().is_none());
}

#[tokio::test]
async fn a_refusal_is_told_from_an_outage() {
    let forge = FakeForge::start(Dialect::Gitea).await;
    let hosted = forge.create("acme/app");
    let main = hosted.git.commit("main", &[("a", "1")]);
    hosted.state().about["private"] = true.into();
    let repo = Mirrored::new();
    let remote = with_token(&hosted.url());
    assert_fails!(repo.mirror.fetch(&anonymous(&hosted.url())).await, GitError::Denied(_), "could not read Username");
    repo.mirror.fetch(&remote).await.unwrap();
    let sent = forge.requests("POST /acme/app.git/git-upload-pack");
    assert_eq!(sent[0].header("authorization"), Some("Basic token"));

    forge.answer("GET /acme/app.git/info/refs", Reply::status(403));
    assert_fails!(repo.mirror.fetch(&remote).await, GitError::Denied(_), "returned error: 403");
    forge.answer("GET /acme/app.git/info/refs", Reply::status(503));
    assert_fails!(repo.mirror.fetch(&remote).await, GitError::Unavailable(_), "git says `fatal: unable to access");
    assert_fails!(repo.mirror.fetch_commit(&remote, &"1".repeat(40)).await, GitError::Unavailable(_), "503");
    assert!(repo.mirror.commit(&main).await.unwrap().is_some(), "an outage must not cost the mirror");
}

#[tokio::test]
async fn a_token_follows_no_redirect() {
    let forge = FakeForge::start(Dialect::Gitea).await;
    forge.create("acme/new").git.commit("main", &[]);
    let target = format!("{}/acme/new.git/info/refs?service=git-upload-pack", forge.root);
    forge.answer("GET /acme/old.git/info/refs", Reply::status(301).with_header("location", &target));
    let old = format!("{}/acme/old.git", forge.root);
    assert_fails!(default_branch(&with_token(&old)).await, GitError::Denied(_), "301");
    assert_eq!(default_branch(&anonymous(&old)).await.unwrap(), "main");
}

#[tokio::test]
async fn an_empty_remote_has_no_default_branch() {
    assert_eq!(default_branch(&Mirrored::new().remote).await.unwrap(), "");
}

#[tokio::test]
async fn a_discarded_mirror_is_gone() {
    let repo = Mirrored::new();
    repo.fetch().await.unwrap();
    repo.mirror.discard().await;
    assert!(!repo.home("mirror").exists());
    assert_fails!(repo.mirror.refs().await, GitError::Unavailable(_), "is fetched again");
}

#[tokio::test]
async fn collecting_garbage_merges_the_packs() {
    let repo = Mirrored::new();
    for content in ["1", "2", "3"] {
        repo.origin.commit("main", &[("a", content)]);
        repo.fetch().await.unwrap();
    }
    GitRepository { dir: repo.home("mirror") }.run(&["config", "gc.autoPackLimit", "2"]);
    let packs = || {
        let files = fs::read_dir(repo.home("mirror/objects/pack")).unwrap();
        files.filter(|file| file.as_ref().unwrap().path().extension().unwrap() == "pack").count()
    };
    assert_eq!(packs(), 3);
    repo.mirror.collect_garbage().await;
    assert_eq!(packs(), 1);
}

#[tokio::test]
async fn a_mirror_lists_at_most_50_000_refs() {
    let repo = Mirrored::new();
    let commit = repo.origin.commit("main", &[]);
    repo.fetch().await.unwrap();
    for (tags, is_listed) in [(49_999, true), (50_000, false)] {
        let lines: Vec<_> = (0..tags).map(|n| format!("{commit} refs/tags/{n}\n")).collect();
        fs::write(repo.home("mirror/packed-refs"), lines.concat()).unwrap();
        assert_eq!(repo.mirror.refs().await.is_ok(), is_listed);
    }
}
