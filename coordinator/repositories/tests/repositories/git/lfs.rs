//! Which pointers of Git LFS are replaced, here with objects from a repository on the same machine.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use longshore_coordinator_repositories::git::{CheckedOut, GitError, Wanted};
use longshore_fake_forge::{Change, sha256};

use super::{Mirrored, anonymous, paths_in, plain, read};

pub(super) const ATTRIBUTES: (&str, &str) = (".gitattributes", "*.bin filter=lfs");

pub(super) fn pointer(content: &str) -> String {
    let oid = sha256(content.as_bytes());
    format!("version https://git-lfs.github.com/spec/v1\noid sha256:{oid}\nsize {}\n", content.len())
}

/// Stores an object in a repository's directory, and returns the object's path.
fn store(repository: &Path, content: &str) -> PathBuf {
    let oid = sha256(content.as_bytes());
    let path = repository.join(format!("lfs/objects/{}/{}/{oid}", &oid[..2], &oid[2..4]));
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, content).unwrap();
    path
}

/// Why a file is still a pointer.
pub(super) fn reason<'a>(checkout: &'a CheckedOut, path: &str) -> &'a str {
    checkout.unfetched.get(&checkout.root.join(path)).map_or("", String::as_str)
}

#[tokio::test]
async fn a_pointer_is_replaced_by_its_content_and_keeps_its_mode() {
    let mut repo = Mirrored::new();
    store(&repo.origin.dir, "content");
    let full = pointer("content");
    let empty = pointer("");
    repo.origin.commit_changes("main", "Program", &[Change::Executable("a.bin", full.as_bytes())]);
    let checkout = repo.advance(&[ATTRIBUTES, ("empty.bin", &empty), ("not-lfs", &full)]).await;
    assert_eq!(["a.bin", "empty.bin", "not-lfs"].map(|path| read(&checkout, path)), ["content", "", &full]);
    assert_eq!(checkout.root.join("a.bin").metadata().unwrap().permissions().mode() & 0o777, 0o755);
    let bytes = (ATTRIBUTES.1.len() + "content".len() + full.len()) as u64;
    assert_eq!((checkout.size.bytes, checkout.unfetched.len()), (bytes, 0));
    assert_eq!(repo.advance(&[]).await.size.bytes, bytes);
}

#[tokio::test]
async fn a_file_that_only_resembles_a_pointer_stays_as_it_is() {
    let mut repo = Mirrored::new();
    store(&repo.origin.dir, "content");
    let valid = pointer("content");
    let oid = sha256(b"content");
    let texts = [
        valid.replace("spec/v1", "spec/v9"),
        valid.replace(&oid, &oid[..40]),
        valid.replace(&oid, &"z".repeat(64)),
        format!("{valid}more lines\n"),
        format!("{valid:<1024}"),
    ];
    let longest = format!("{valid:<1023}");
    let mut files = vec![ATTRIBUTES, ("longest.bin", &longest)];
    let names = ["a.bin", "b.bin", "c.bin", "d.bin", "e.bin"];
    files.extend(names.into_iter().zip(texts.iter().map(String::as_str)));
    repo.origin.commit_changes("main", "Link", &[Change::Link("link.bin", "nowhere")]);
    let checkout = repo.advance(&files).await;
    assert_eq!(names.map(|name| read(&checkout, name)), texts);
    assert_eq!((read(&checkout, "longest.bin").as_str(), checkout.unfetched.len()), ("content", 0));
}

#[tokio::test]
async fn an_object_that_cannot_be_used_leaves_its_pointer_and_a_reason() {
    let mut repo = Mirrored::new();
    fs::write(store(&repo.origin.dir, "other"), "OTHER").unwrap();
    fs::write(store(&repo.origin.dir, "long"), "longer").unwrap();
    store(&repo.origin.dir, "short");
    let checkout = repo
        .advance(&[
            ATTRIBUTES,
            ("missing.bin", &pointer("missing")),
            ("other.bin", &pointer("other")),
            ("long.bin", &pointer("long")),
            ("short.bin", &pointer("short").replace("size 5", "size 6")),
            ("extension.bin", &format!("ext-0-zip sha256:0\n{}", pointer("extension"))),
        ])
        .await;
    for path in ["other.bin", "long.bin", "short.bin"] {
        assert_eq!(reason(&checkout, path), "its content does not match its pointer", "{path}");
    }
    assert_eq!(reason(&checkout, "extension.bin"), "its pointer needs an extension of Git LFS");
    assert!(reason(&checkout, "missing.bin").starts_with("the remote's copy cannot be read"));
    store(&repo.origin.dir, "missing");
    assert_eq!(read(&repo.advance(&[]).await, "missing.bin"), "missing");
}

#[tokio::test]
async fn lfsconfig_selects_the_files_to_download() {
    let mut repo = Mirrored::new();
    store(&repo.origin.dir, "content");
    let text = pointer("content");
    let paths = ["a/1.bin", "a/2.bin", "b/1.bin"];
    repo.origin.commit("main", &[ATTRIBUTES, (paths[0], &text), (paths[1], &text), (paths[2], &text)]);
    for (settings, replaced) in [
        ("fetchexclude = c, a/".to_owned(), [false, false, true]),
        ("fetchinclude = b\nfetchinclude = a\nfetchexclude = 2.bin".to_owned(), [true, false, false]),
        (format!("fetchinclude = b{}", ",".repeat(16 * 1024 - 1)), [false, false, true]),
    ] {
        let checkout = repo.advance(&[(".lfsconfig", &format!("[lfs]\n{settings}"))]).await;
        assert_eq!(paths.map(|path| read(&checkout, path) == "content"), replaced);
    }
    let commit =
        repo.origin.commit("main", &[(".lfsconfig", &format!("[lfs]\nfetchexclude = {}", ",".repeat(16_385)))]);
    assert_fails!(repo.check_out(&commit).await, GitError::Failed(_), "`lfs.fetchexclude` of .lfsconfig is invalid");
}

#[tokio::test]
async fn objects_are_cached_until_the_cache_is_full() {
    let mut repo = Mirrored::limited(30_000);
    let contents = ["a", "b", "c", "d"].map(|letter| letter.repeat(10_000));
    let stored = contents.each_ref().map(|content| store(&repo.origin.dir, content));
    repo.origin.commit("main", &[ATTRIBUTES, ("kept.bin", &pointer(&contents[0]))]);
    for (content, cached) in [(&contents[1], 2), (&contents[2], 3)] {
        repo.advance(&[("x.bin", &pointer(content))]).await;
        assert_eq!(paths_in(&repo.home("mirror/lfs")).len(), cached);
    }
    fs::remove_file(&stored[1]).unwrap();
    let checkout = repo.advance(&[("kept.bin", &pointer(&contents[1])), ("x.bin", &pointer(&contents[3]))]).await;
    assert_eq!((read(&checkout, "kept.bin"), read(&checkout, "x.bin")), (contents[1].clone(), contents[3].clone()));
    assert_eq!(paths_in(&repo.home("mirror/lfs")).len(), 2);
    let checkout = repo.advance(&[("more.bin", &pointer(&contents[0]))]).await;
    assert!(reason(&checkout, "more.bin").contains("--repository-bytes"));
}

#[tokio::test]
async fn the_objects_of_a_pull_request_come_from_its_fork() {
    let mut repo = Mirrored::new();
    let fork = repo.dir.path().join("fork");
    store(&fork.join(".git"), "content");
    let commit = repo.origin.commit("main", &[ATTRIBUTES, ("a.bin", &pointer("content"))]);
    repo.fetch().await.unwrap();
    let fork = anonymous(fork.to_str().unwrap());
    let wanted = Wanted { lfs_fork: Some(&fork), ..plain(&repo.remote) };
    assert_eq!(read(&repo.tree.check_out(&repo.mirror, &commit, wanted).await.unwrap(), "a.bin"), "content");
}
