//! Checkouts: their files, their conversions and their limits.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use longshore_coordinator_repositories::git::{CheckedOut, GitError, Tree};
use longshore_fake_forge::Change;

use super::{Mirrored, paths_in, read};

/// Whether a file is the same on disk as when `mark` was called for it.
fn is_untouched(checkout: &CheckedOut, path: &str) -> bool {
    checkout.root.join(path).metadata().unwrap().nlink() == 2
}

/// Gives a file a second name outside the checkout. A file that is written again has only one.
fn mark(repo: &Mirrored, checkout: &CheckedOut, path: &str) {
    fs::hard_link(checkout.root.join(path), repo.dir.path().join(path.replace('/', "-"))).unwrap();
}

#[tokio::test]
async fn a_checkout_has_the_files_modes_and_links_of_its_commit() {
    let mut repo = Mirrored::new();
    let changes = [Change::File("dir/a", b"12345"), Change::Executable("run", b"12"), Change::Link("link", "dir")];
    let commit = repo.origin.commit_changes("main", "Files", &changes);
    let checkout = repo.check_out(&commit).await.unwrap();
    assert_eq!(paths_in(&checkout.root), ["dir", "dir/a", "link", "run"]);
    assert_eq!((checkout.size.entries, checkout.size.bytes), (4, 10));
    let mode = |path| checkout.root.join(path).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!([mode("dir/a"), mode("run")], [0o644, 0o755]);
    assert_eq!(fs::read_link(checkout.root.join("link")).unwrap(), Path::new("dir"));
}

#[tokio::test]
async fn the_next_commit_writes_only_what_differs_and_leaves_no_empty_directory() {
    let mut repo = Mirrored::new();
    let first = repo.advance(&[("same", "123"), ("edited", "1"), ("gone/deep/a", "1"), ("kind", "1")]).await;
    mark(&repo, &first, "same");
    let changes = [Change::File("edited", b"22"), Change::Delete("gone"), Change::File("kind/a", b"4444")];
    let commit = repo.origin.commit_changes("main", "Next", &changes);
    let second = repo.check_out(&commit).await.unwrap();
    assert_eq!(paths_in(&second.root), ["edited", "kind", "kind/a", "same"]);
    assert_eq!((read(&second, "edited").as_str(), second.size.bytes), ("22", 9));
    assert!(is_untouched(&second, "same"));
}

#[tokio::test]
async fn new_attributes_rewrite_only_the_files_that_they_convert() {
    let mut repo = Mirrored::new();
    let first = repo.advance(&[("a.txt", "a\n"), ("dir/b.txt", "b\n"), ("c.bin", "c\n")]).await;
    mark(&repo, &first, "c.bin");
    let texts = |checkout: &CheckedOut| [read(checkout, "a.txt"), read(checkout, "dir/b.txt")];
    assert_eq!(texts(&repo.advance(&[("dir/.gitattributes", "*.txt eol=crlf")]).await), ["a\n", "b\r\n"]);
    assert_eq!(texts(&repo.advance(&[(".gitattributes", "*.txt eol=crlf")]).await), ["a\r\n", "b\r\n"]);
    assert_eq!(texts(&repo.advance(&[("a.txt", "new\n")]).await), ["new\r\n", "b\r\n"]);
    let last = repo.advance(&[("dir/.gitattributes", "*.txt eol=lf")]).await;
    assert_eq!(texts(&last), ["new\r\n", "b\n"]);
    assert!(is_untouched(&last, "c.bin"));
}

#[tokio::test]
async fn a_mirror_of_an_older_release_no_longer_turns_conversions_off() {
    let mut repo = Mirrored::new();
    repo.fetch().await.unwrap();
    fs::create_dir_all(repo.home("mirror/info")).unwrap();
    fs::write(repo.home("mirror/info/attributes"), "* -text").unwrap();
    assert_eq!(read(&repo.advance(&[(".gitattributes", "a eol=crlf"), ("a", "a\n")]).await, "a"), "a\r\n");
}

#[tokio::test]
async fn the_files_of_a_commit_may_just_fill_the_limit() {
    let mut repo = Mirrored::limited(20_000);
    let half = "a".repeat(10_000);
    assert_eq!(repo.advance(&[("a", &half), ("b", &half)]).await.size.bytes, 20_000);
    let commit = repo.origin.commit("main", &[("c", "1")]);
    assert_fails!(repo.check_out(&commit).await, GitError::TooLarge(_), "the files of the commit have more than");
    assert!(!paths_in(&repo.home("")).iter().any(|path| path.ends_with("files/c")), "nothing more is written");
    assert_eq!(paths_in(&repo.advance(&[("b", "")]).await.root), ["a", "b", "c"]);
}

#[tokio::test]
async fn files_that_grow_by_their_conversion_are_stopped_at_the_limit() {
    let mut repo = Mirrored::limited(20_000);
    let lines = "\n".repeat(6_000);
    let commit =
        repo.origin.commit("main", &[(".gitattributes", "? eol=crlf"), ("a", &lines), ("b", &lines), ("c", &lines)]);
    assert_fails!(repo.check_out(&commit).await, GitError::TooLarge(_), "the files of the commit have more than");
    assert!(!paths_in(&repo.home("")).iter().any(|path| path.ends_with("files/c")), "nothing more is written");
    let commit = repo.origin.commit("main", &[("a", &"\n".repeat(15_000)), ("b", ""), ("c", "")]);
    assert_fails!(repo.check_out(&commit).await, GitError::TooLarge(_), "a file of the commit is too large");
}

#[tokio::test]
async fn a_tree_with_a_reserved_or_repeated_name_is_rejected() {
    let mut repo = Mirrored::new();
    let blob = repo.origin.run_with_input(&["hash-object", "-w", "--stdin"], b"text");
    let blob: Vec<_> = (0..40).step_by(2).map(|at| u8::from_str_radix(&blob[at..at + 2], 16).unwrap()).collect();
    for names in [&[".GIT"][..], &[".."], &["a", "a"], &["a", "a/b"]] {
        let entries = names.iter().flat_map(|name| [format!("100644 {name}\0").as_bytes(), &blob].concat());
        let write = ["hash-object", "-w", "--literally", "-t", "tree", "--stdin"];
        let tree = repo.origin.run_with_input(&write, &entries.collect::<Vec<_>>());
        let commit = repo.origin.run(&["commit-tree", "-m", "Invalid", &tree]);
        repo.origin.set_ref("main", &commit);
        let message = format!("invalid or repeated path `{}`", names.last().unwrap());
        assert_fails!(repo.check_out(&commit).await, GitError::Failed(_), &message);
    }
}

#[tokio::test]
async fn a_name_that_the_disk_cannot_hold_is_blamed_on_the_commit() {
    let mut repo = Mirrored::new();
    let long = "a".repeat(300);
    let commit = repo.origin.commit("main", &[(&long, "")]);
    let Err(GitError::Failed(message)) = repo.check_out(&commit).await else { panic!("the commit is to blame") };
    assert!(message.contains(&long) && !message.contains("tree-"), "{message}");
    let changes = [Change::Delete(&long), Change::Submodule(&long, &commit)];
    let commit = repo.origin.commit_changes("main", "Submodule", &changes);
    assert_fails!(repo.check_out(&commit).await, GitError::Failed(_), "cannot be created");
}

#[tokio::test]
async fn a_lost_checkout_is_rebuilt_and_that_of_an_earlier_leader_is_removed() {
    let mut repo = Mirrored::new();
    let first = repo.advance(&[("a", "1")]).await;
    fs::remove_dir_all(&first.root).unwrap();
    let second = repo.advance(&[("b", "1")]).await;
    assert_eq!(paths_in(&second.root), ["a", "b"]);
    repo.tree = Tree::new(repo.home(""));
    let third = repo.advance(&[]).await;
    assert!(third.root.exists() && !second.root.exists());
}

#[tokio::test]
async fn a_few_trees_that_expand_to_too_many_files_are_rejected() {
    let mut repo = Mirrored::new();
    let mut entry = format!("100644 blob {}", repo.origin.run(&["hash-object", "-w", "--stdin"]));
    let mut tree = String::new();
    for _ in 0..3 {
        let entries: Vec<_> = (0..80).map(|n| format!("{entry}\t{n}\n")).collect();
        tree = repo.origin.run_with_input(&["mktree"], entries.concat().as_bytes());
        entry = format!("040000 tree {tree}");
    }
    let commit = repo.origin.run(&["commit-tree", "-m", "Many files", &tree]);
    repo.origin.set_ref("main", &commit);
    assert_fails!(repo.check_out(&commit).await, GitError::TooLarge(_), "more than 500,000 files");
}
