//! Rounds between two directories of this machine, one of which stands for the container's volume.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use longshore_supervisor::mirror::{Origin, Problem, RelativePath, Scan, Tree};
use tempfile::TempDir;

use super::{Round, State};
use crate::error::Result;
use crate::mounts::endpoint::Endpoint;

struct Mount {
    _directory: TempDir,
    client: PathBuf,
    container: PathBuf,
    state: State,
}

fn open(path: &Path) -> Arc<Tree> {
    Arc::new(Tree::open(path, Origin::Container, true).unwrap())
}

impl Mount {
    /// A mount on whose two sides the file `a` has the text `old`.
    async fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let [client, container] = ["client", "container"].map(|it| directory.path().canonicalize().unwrap().join(it));
        let root = open(&container).scan(&Scan::default()).unwrap().root;
        let mut mount = Self { _directory: directory, client, container, state: State { root, ..State::default() } };
        mount.synchronise().await.unwrap();
        fs::write(mount.client.join("a"), "old").unwrap();
        mount.synchronise().await.unwrap();
        mount
    }

    fn round(&mut self) -> Round<'_> {
        let container = Endpoint::Client(open(&self.container));
        let tree = open(&self.client);
        Round { label: "mount", is_read_only: false, tree, state: &mut self.state, container, stale: Vec::new() }
    }

    async fn synchronise(&mut self) -> Result<()> {
        self.round().run().await
    }

    /// The text of a file on the client's side, and on the container's.
    fn texts(&self, name: &str) -> [String; 2] {
        [&self.client, &self.container].map(|side| fs::read_to_string(side.join(name)).unwrap_or("none".to_owned()))
    }
}

#[tokio::test]
async fn changes_renames_and_removals_go_both_ways() {
    let mut mount = Mount::new().await;
    assert_eq!(mount.texts("a"), ["old", "old"]);
    fs::rename(mount.container.join("a"), mount.container.join("b")).unwrap();
    fs::write(mount.client.join("c"), "new").unwrap();
    mount.synchronise().await.unwrap();
    assert_eq!(["a", "b", "c"].map(|name| mount.texts(name)), [["none"; 2], ["old"; 2], ["new"; 2]]);

    fs::remove_file(mount.client.join("b")).unwrap();
    for side in [&mount.client, &mount.container] {
        fs::remove_file(side.join("c")).unwrap();
    }
    mount.synchronise().await.unwrap();
    assert_eq!(mount.texts("b"), ["none"; 2]);
    assert!(mount.state.replicas.client.changed().is_empty() && mount.state.replicas.container.changed().is_empty());
    assert_eq!(mount.state.warned.first(), None);
}

#[tokio::test]
async fn a_container_replaces_a_file_by_a_directory_and_back_in_one_round_each() {
    let mut mount = Mount::new().await;
    let path = mount.container.join("a");
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    fs::write(path.join("b"), "inside").unwrap();
    mount.synchronise().await.unwrap();
    assert_eq!(mount.texts("a/b"), ["inside"; 2]);

    fs::remove_dir_all(&path).unwrap();
    fs::write(&path, "again").unwrap();
    mount.synchronise().await.unwrap();
    assert_eq!(mount.texts("a"), ["again"; 2]);
}

#[tokio::test]
async fn the_version_of_the_container_that_loses_a_conflict_is_kept_outside_the_mount() {
    for (text, mode) in [("owm", 0o644), ("own and more", 0o644), ("own", 0o600)] {
        let mut mount = Mount::new().await;
        for (side, text, mode) in [(&mount.client, "own", 0o644), (&mount.container, text, mode)] {
            fs::write(side.join("a"), text).unwrap();
            fs::set_permissions(side.join("a"), fs::Permissions::from_mode(mode)).unwrap();
        }
        mount.synchronise().await.unwrap();
        assert_eq!(mount.texts("a"), ["own"; 2]);
        let warning = mount.state.warned.first().unwrap();
        let prefix = "`a` was changed on both sides; yours stays, and the container's version is in ";
        let copy = warning.strip_prefix(prefix).unwrap();
        assert_eq!(fs::read_to_string(copy).unwrap(), text);
        fs::remove_file(copy).unwrap();
    }
}

#[tokio::test]
async fn the_same_change_on_both_sides_is_no_conflict() {
    let mut mount = Mount::new().await;
    for side in [&mount.client, &mount.container] {
        fs::write(side.join("a"), "same").unwrap();
    }
    mount.synchronise().await.unwrap();
    assert_eq!(mount.state.warned.first(), None);
}

#[tokio::test]
async fn removals_wait_if_a_file_of_the_container_is_too_large_to_copy() {
    let mut mount = Mount::new().await;
    // A sparse file takes no space. Half of the free space is more than a container's share.
    let free = open(&mount.client).free_bytes().unwrap();
    let room = mount.round().room().unwrap();
    assert!((free / 4..free / 2).contains(&room), "{room} of {free}");
    fs::File::create(mount.container.join("b")).unwrap().set_len(free / 2).unwrap();
    fs::remove_file(mount.container.join("a")).unwrap();
    mount.synchronise().await.unwrap();
    assert_eq!(mount.texts("a"), ["old", "none"]);
    let warnings: Vec<_> = mount.state.warned.iter().collect();
    assert!(warnings[0].starts_with("a change to `b` is not copied: "), "{warnings:?}");
    assert_eq!(warnings[1], "the files that the container has removed are kept, because others were not copied");
}

#[tokio::test]
async fn another_directory_in_place_of_the_volume_removes_no_file() {
    let mut mount = Mount::new().await;
    fs::rename(&mount.container, mount.container.with_extension("moved")).unwrap();
    assert_eq!(mount.synchronise().await.unwrap_err().to_string(), "the container has moved the mount");
    assert_eq!(mount.texts("a"), ["old", "none"]);
}

#[tokio::test]
async fn a_file_that_has_changed_meanwhile_is_tried_again_but_a_broken_disk_is_an_error() {
    let mut mount = Mount::new().await;
    let mut round = mount.round();
    let path = RelativePath::new("a".into()).unwrap();
    round.note(&path, Problem::Stale).unwrap();
    let error = round.note(&path, Problem::Disk("full".to_owned())).unwrap_err();
    assert_eq!(error.to_string(), "mount: cannot copy `a`: full");
    assert_eq!(round.stale, [path]);
}
