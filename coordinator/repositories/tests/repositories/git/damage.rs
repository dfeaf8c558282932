//! Mirrors that a power cut or a killed process has damaged.

use std::fs;
use std::path::PathBuf;

use longshore_coordinator_repositories::git::GitError;

use super::{Mirrored, plain};

async fn fetched() -> (Mirrored, String) {
    let repo = Mirrored::new();
    let commit = repo.origin.commit("main", &[("a", "some text")]);
    repo.fetch().await.unwrap();
    (repo, commit)
}

/// Replaces the mirror's only pack, which is read-only.
fn edit_pack(repo: &Mirrored, edit: impl FnOnce(&mut Vec<u8>)) {
    let mut files = fs::read_dir(repo.home("mirror/objects/pack")).unwrap().map(|file| file.unwrap().path());
    let pack: PathBuf = files.find(|path| path.extension().unwrap() == "pack").unwrap();
    let mut bytes = fs::read(&pack).unwrap();
    edit(&mut bytes);
    fs::remove_file(&pack).unwrap();
    fs::write(&pack, bytes).unwrap();
}

#[tokio::test]
async fn a_question_to_a_damaged_mirror_removes_it_and_blames_no_commit() {
    let (repo, commit) = fetched().await;
    edit_pack(&repo, Vec::clear);
    assert_fails!(repo.mirror.commit(&commit).await, GitError::Unavailable(_), "was damaged");
    assert!(!repo.home("mirror").exists());
}

#[tokio::test]
async fn a_checkout_finds_damage_inside_a_blob() {
    let (mut repo, commit) = fetched().await;
    // The blob is the last object, and is followed by its own checksum and by the pack's 20 bytes.
    edit_pack(&repo, |bytes| *bytes.iter_mut().nth_back(26).unwrap() ^= 0xff);
    let checkout = repo.tree.check_out(&repo.mirror, &commit, plain(&repo.remote)).await;
    assert_fails!(checkout, GitError::Unavailable(_), "was damaged");
    assert_eq!(super::read(&repo.check_out(&commit).await.unwrap(), "a"), "some text");
}

#[tokio::test]
async fn a_fetch_replaces_a_damaged_mirror() {
    let (repo, _) = fetched().await;
    fs::write(repo.home("mirror/config"), "[broken").unwrap();
    let next = repo.origin.commit("main", &[("a", "2")]);
    repo.fetch().await.unwrap();
    assert_eq!(repo.mirror.refs().await.unwrap()["refs/heads/main"], next);
}

#[tokio::test]
async fn a_healthy_mirror_survives_a_failed_command_and_an_empty_object_is_damage() {
    let (repo, _) = fetched().await;
    let missing = "1".repeat(40);
    assert_fails!(repo.mirror.files_in(&missing, "ci").await, GitError::Failed(_), "git says");
    fs::create_dir(repo.home("mirror/objects/22")).unwrap();
    fs::write(repo.home("mirror/objects/22").join("2".repeat(38)), "").unwrap();
    assert!(repo.mirror.commit(&missing).await.unwrap().is_none(), "a plain `no` must not cost a check");
    assert_fails!(repo.mirror.files_in(&missing, "ci").await, GitError::Unavailable(_), "was damaged");
}

#[tokio::test]
async fn a_failed_fetch_removes_only_the_leftovers_of_a_killed_one() {
    let (repo, first) = fetched().await;
    repo.origin.set_ref("tmp_branch", &first);
    repo.fetch().await.unwrap();
    fs::write(repo.home("mirror/refs/heads/main.lock"), "x").unwrap();
    fs::write(repo.home("mirror/objects/pack/tmp_pack_1"), "x").unwrap();
    let next = repo.origin.commit("main", &[("a", "2")]);
    assert_fails!(repo.fetch().await, GitError::Unavailable(_), "lock");
    assert!(!repo.home("mirror/objects/pack/tmp_pack_1").exists());
    assert_eq!(repo.mirror.refs().await.unwrap()["refs/heads/tmp_branch"], first);
    repo.fetch().await.unwrap();
    assert_eq!(repo.mirror.refs().await.unwrap()["refs/heads/main"], next);
}
