//! Tests resets with random changes: whatever one row does to a container's files, the next row sees the same files as
//! in a new container.
//!
//! `SEED` repeats a run, and `SCALE` multiplies the number of rows. The test reads the containers' files,
//! and sets extended attributes, through `/proc/PID/root`: busybox has no program for those.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use bollard::query_parameters::CreateImageOptionsBuilder;
use futures_util::{TryStreamExt as _, future};
use longshore_engine::prelude::*;
use longshore_engine::{ContainerName, ContainerSpec, Reset};
use longshore_protocol::SnapshotId;
use longshore_test_kit::rng::Rng;
use longshore_worker_docker::DockerEngine;
use rustix::fs::XattrFlags;
use tar::EntryType;

use crate::contract::bench::Bench;
use crate::contract::docker_kit::{behind, supervised};

/// How many rows are tried.
const ROWS: usize = 40;

/// The layer over the image: it hides a file and a directory, replaces one, and merges into another.
const PARENT: &str =
    "cd /w; rm hidden; rm -r gone replaced; mkdir replaced; echo new > replaced/new; echo up > d/upper";

/// Commands that a row may run. `@` is replaced by an existing path, and `%` by a path that might not exist.
const CHANGES: &[&str] = &[
    "[ -p @ ] || echo more >> @",
    "[ -p @ ] || true > @",
    // This change keeps the file's size and modification time, so only the content reveals it.
    "[ -f @ ] && cp -p @ /tmp/was && tr a-y b-z < /tmp/was > @ && touch -r /tmp/was @",
    "[ -p % ] || echo new > %",
    "rm -rf @",
    "rm -rf @; mkdir @",
    "rm -rf @; mkdir -p @/sub; echo other > @/sub/f",
    "rm -rf @; ln -s /w/d @",
    "rm -rf @; echo file > @",
    "rm -rf @; mkfifo @",
    "mkdir -p %/deep/er",
    "mv @ %",
    "ln @ %",
    "ln -s @ %",
    "[ -e % ] || cp -a @ %",
    "chmod 0 @",
    "chmod 6775 @",
    "chmod -R o+w @",
    "chown -h 7:8 @",
    "touch -h -t 200001010000 @",
    "chown 9 /; chmod 711 /",
    "echo odd > \"/w/$(printf '\\377\\nx')\"",
];

/// `cap_net_bind_service=ep`, in the kernel's format.
const CAPABILITY: &[u8] = &[1, 0, 0, 2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

/// `u::rw,u:1000:r,g::r,m::r,o::-`, in the kernel's format.
const ACL: &[u8] = b"\x02\0\0\0\x01\0\x06\0\xff\xff\xff\xff\x02\0\x04\0\xe8\x03\0\0\x04\0\x04\0\xff\xff\xff\xff\
                     \x10\0\x04\0\xff\xff\xff\xff\x20\0\0\0\xff\xff\xff\xff";

const ATTRIBUTES: [(&str, &[u8]); 5] = [
    ("user.of-the-image", b"changed"),
    ("user.new", b"new"),
    ("security.capability", CAPABILITY),
    ("system.posix_acl_access", ACL),
    ("system.posix_acl_default", ACL),
];

/// Paths that are mounted separately in every container.
const MOUNTS: [&str; 6] = ["proc", "sys", "dev", "etc/hosts", "etc/hostname", "etc/resolv.conf"];

/// Paths that the Docker Engine creates or touches for each container, so their times differ.
const WITH_OWN_TIMES: [&str; 4] = ["", ".dockerenv", "etc", "etc/mtab"];

/// For each path: a description of everything except its modification time, and the modification time.
type Tree = BTreeMap<PathBuf, (String, (i64, i64))>;

#[tokio::test]
#[ignore = "long: many random changes on a real Engine"]
async fn the_next_row_sees_the_files_of_a_new_container() {
    let bench = supervised().await;
    let (seed, rows) = (Rng::seed(), ROWS * Rng::scale());
    let mut random = Rng::new(seed);
    let snapshot = parent(&bench).await;
    let of_new = without_own_times(Row::new(&bench, &snapshot, false).await.first);
    let row = Row::new(&bench, &snapshot, true).await;
    for n in 0..rows {
        let done = row.change(&bench, &mut random).await;
        let when = format!("SEED={seed}, row {n}:\n{done}");
        assert_eq!(bench.engine.reset(&row.container).await.unwrap(), Reset::Ready, "{when}");
        let now = tree(&row.root);
        assert_same(&now, &row.first, &when);
        assert_same(&without_own_times(now), &of_new, &when);
    }
    bench.clean().await;
}

/// A container from the parent's snapshot.
struct Row {
    container: ContainerName,
    /// The container's root directory on the host. Never follow a symbolic link below it, because the link would
    /// resolve to the host's files.
    root: PathBuf,
    first: Tree,
}

impl Row {
    async fn new(bench: &Bench<DockerEngine>, snapshot: &SnapshotId, wants_root: bool) -> Self {
        let spec = ContainerSpec { wants_root, ..bench.spec_on(snapshot.as_str(), "true") };
        bench.create(&spec).await;
        let inspected = behind().await.inspect_container(spec.name.as_str(), None).await.unwrap();
        let root = PathBuf::from(format!("/proc/{}/root/", inspected.state.unwrap().pid.unwrap()));
        Self { container: spec.name, first: tree(&root), root }
    }

    /// Makes random changes to the container's files, and returns a description of them.
    async fn change(&self, bench: &Bench<DockerEngine>, random: &mut Rng) -> String {
        let paths: Vec<_> =
            self.first.keys().filter(|path| path.starts_with("w") || path.starts_with("links")).collect();
        let mut done = Vec::new();
        // Set extended attributes before the command runs, while these paths lead through no link. Not every kind of
        // file takes every attribute.
        for _ in 0..random.below(3) {
            let path = random.pick(&paths);
            let (name, value) = random.pick(&ATTRIBUTES);
            let at = self.root.join(path);
            let removes = random.below(3) == 0;
            let result = if removes {
                rustix::fs::lremovexattr(&at, *name)
            } else {
                rustix::fs::lsetxattr(&at, *name, value, XattrFlags::empty())
            };
            done.push(format!("# {name} of /{}, removed: {removes}: {result:?}", path.display()));
        }
        for _ in 0..=random.below(4) {
            let path = random.pick(&paths).display();
            let other = random.pick(&paths).display();
            let other = format!("/{other}{}", random.pick(&["", ".new", "/new"]));
            done.push(random.pick(CHANGES).replace('@', &format!("/{path}")).replace('%', &other));
        }
        let script = format!("set +e\n{}\ntrue", done.join("\n"));
        assert_eq!(bench.run_in(&self.container, &script).await.code(), 0, "{script}");
        script
    }
}

/// Reads a container's files, without anything that the code under test uses.
fn tree(root: &Path) -> Tree {
    let mut tree = Tree::new();
    let mut ahead = vec![PathBuf::new()];
    while let Some(path) = ahead.pop() {
        let at = root.join(&path);
        let about = fs::symlink_metadata(&at).unwrap();
        let what = if about.is_dir() {
            let below = fs::read_dir(&at).unwrap().map(|entry| path.join(entry.unwrap().file_name()));
            ahead.extend(below.filter(|path| !MOUNTS.iter().any(|mount| path == Path::new(mount))));
            "directory".to_owned()
        } else if about.is_file() {
            format!("{} names, {}", about.nlink(), blake3::hash(&fs::read(&at).unwrap()))
        } else {
            format!("{} names, to {:?}", about.nlink(), fs::read_link(&at).ok())
        };
        let mode = about.mode();
        let owner = (about.uid(), about.gid());
        tree.insert(
            path,
            (format!("{what} {mode:o} {owner:?} {:?}", attributes(&at)), (about.mtime(), about.mtime_nsec())),
        );
    }
    tree
}

fn attributes(path: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut names = [0; 4096];
    let mut value = [0; 4096];
    let length = rustix::fs::llistxattr(path, &mut names).unwrap();
    let names = names[..length].split(|byte| *byte == 0).filter(|name| !name.is_empty());
    let read = |name| {
        let length = rustix::fs::lgetxattr(path, name, &mut value).unwrap();
        (OsStr::from_bytes(name).display().to_string(), value[..length].to_vec())
    };
    names.map(read).collect()
}

fn without_own_times(mut tree: Tree) -> Tree {
    for path in WITH_OWN_TIMES {
        tree.entry(path.into()).and_modify(|(_, time)| *time = (0, 0));
    }
    tree
}

fn assert_same(now: &Tree, wanted: &Tree, when: &str) {
    for path in now.keys().chain(wanted.keys()) {
        assert_eq!(now.get(path), wanted.get(path), "/{}, {when}", path.display());
    }
}

/// A snapshot of two layers. The lower one is imported, because a commit would drop its attributes and nanoseconds.
async fn parent(bench: &Bench<DockerEngine>) -> SnapshotId {
    let image = bench.snapshot();
    let (repository, tag) = image.as_str().split_once(':').unwrap();
    let options = CreateImageOptionsBuilder::new().from_src("-").repo(repository).tag(tag).build();
    let layer = bollard::body_full(layer(&bench.run_script("cat /usr/bin/busybox").await.stdout).into());
    behind().await.create_image(Some(options), Some(layer), None).try_for_each(|_| future::ok(())).await.unwrap();
    let spec = bench.spec_on(image.as_str(), PARENT);
    let snapshot = bench.snapshot();
    assert_eq!(bench.run(&spec).await.code(), 0);
    bench.engine.commit(&spec.name, &snapshot).await.unwrap();
    snapshot
}

fn layer(busybox: &[u8]) -> Vec<u8> {
    use EntryType::{Directory, Fifo, Link, Regular, Symlink};
    let mut tar = tar::Builder::new(Vec::new());
    let mut add = |path: &str, kind: EntryType, mode, content: &[u8], more: &[(&str, &[u8])]| {
        tar.append_pax_extensions(more.iter().copied()).unwrap();
        let mut header = tar::Header::new_ustar();
        let owner = if path.starts_with("w/d") { 1000 } else { 0 };
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(owner);
        header.set_gid(owner / 2);
        header.set_mtime(1_000_000_000 + path.len() as u64);
        header.set_size(if kind == Regular { content.len() as u64 } else { 0 });
        if matches!(kind, Link | Symlink) {
            tar.append_link(&mut header, path, OsStr::from_bytes(content)).unwrap();
        } else {
            tar.append_data(&mut header, path, content).unwrap();
        }
    };
    let mark = ("SCHILY.xattr.user.of-the-image", &b"kept"[..]);
    let nanos = ("mtime", &b"1234567890.123456789"[..]);
    for path in ["bin", "tmp", "links", "w", "w/d", "w/d/sub", "w/d/sub/empty", "w/gone", "w/replaced"] {
        add(path, Directory, 0o755, b"", &[]);
    }
    add("bin/busybox", Regular, 0o755, busybox, &[]);
    for name in "sh rm mkdir cp tr touch ln mkfifo mv chmod chown".split(' ') {
        add(&format!("bin/{name}"), Symlink, 0o777, b"busybox", &[]);
    }
    for path in ["w/plain", "w/hidden", "w/d/f", "w/d/sub/f", "w/gone/f", "w/replaced/old", "links/one"] {
        add(path, Regular, 0o644, path.as_bytes(), &[]);
    }
    add("links/other", Link, 0o644, b"links/one", &[]);
    add("w/shared", Directory, 0o2775, b"", &[mark, nanos, ("SCHILY.xattr.system.posix_acl_default", ACL)]);
    add("w/shared/f", Regular, 0o640, b"shared", &[("SCHILY.xattr.system.posix_acl_access", ACL)]);
    add("w/empty", Regular, 0o400, b"", &[]);
    add("w/large", Regular, 0o644, &b"0123456789".repeat(20_000), &[]);
    add("w/fine", Regular, 0o644, b"fine", &[nanos]);
    add("w/marked", Regular, 0o644, b"marked", &[mark]);
    add("w/capable", Regular, 0o755, b"capable", &[("SCHILY.xattr.security.capability", CAPABILITY)]);
    add("w/d/setuid", Regular, 0o6755, b"setuid", &[]);
    add("w/d/link", Symlink, 0o777, b"sub", &[]);
    add("w/d/dangling", Symlink, 0o777, b"nowhere", &[]);
    add("w/d/pipe", Fifo, 0o620, b"", &[]);
    tar.into_inner().unwrap()
}
