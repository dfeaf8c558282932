use std::collections::BTreeMap;
use std::fs;
use std::io::Seek;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::net::UnixListener;
use std::time::{Duration, SystemTime};

use tar::EntryType;

use super::*;
use crate::sources::content::{self, GitDirs};
use crate::sources::directory::IGNORE_FILE;

fn pack(dir: &Path) -> Result<Packed, SourceError> {
    super::pack(&Directory::own(dir.to_owned()), dir, None)
}

fn content_of(dir: &Path) -> BlobHash {
    content::of_sources(dir, &pack(dir).unwrap().manifest().unwrap(), GitDirs::CheckedOut).unwrap()
}

fn touch(path: &Path, content: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

/// Name → (kind, content or link target, mode, mtime).
fn entries(packed: &mut Packed) -> BTreeMap<String, (EntryType, String, u32, u64)> {
    let mut archive = tar::Archive::new(&mut packed.file);
    let mut found = BTreeMap::new();
    for entry in archive.entries().unwrap() {
        let mut entry = entry.unwrap();
        let name = entry.path().unwrap().to_str().unwrap().to_owned();
        let header = entry.header().clone();
        assert_eq!((header.uid().unwrap(), header.gid().unwrap()), (0, 0), "{name}");
        let mut content = Vec::new();
        if header.entry_type() == EntryType::Symlink {
            content = entry.link_name_bytes().unwrap().into_owned();
        } else {
            entry.read_to_end(&mut content).unwrap();
        }
        let content = String::from_utf8_lossy(&content).into_owned();
        found.insert(name, (header.entry_type(), content, header.mode().unwrap(), header.mtime().unwrap()));
    }
    found
}

#[test]
fn the_same_files_give_the_same_pack() {
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(1_700_000_000_750);
    let make = |names: &[&str]| {
        let dir = tempfile::tempdir().unwrap();
        for name in names {
            touch(&dir.path().join(name), name);
        }
        for name in names.iter().chain(&["sub"]) {
            File::open(dir.path().join(name)).unwrap().set_modified(time).unwrap();
        }
        dir
    };
    let one = make(&["b", "a", "sub/c"]);
    let two = make(&["sub/c", "a", "b"]);
    let mut first = pack(one.path()).unwrap();
    let second = pack(two.path()).unwrap();
    assert_eq!(first.hash, second.hash);
    let found = entries(&mut first);
    assert_eq!(found.keys().collect::<Vec<_>>(), ["a", "b", "sub", "sub/c"]);
    // Whole seconds: a Docker Engine keeps no fractions.
    assert_eq!(found["a"].3, 1_700_000_000);

    let changed = make(&["b", "a", "sub/c"]);
    fs::write(changed.path().join("a"), "A").unwrap();
    File::open(changed.path().join("a")).unwrap().set_modified(time).unwrap();
    assert_ne!(pack(changed.path()).unwrap().hash, first.hash);
}

#[test]
fn links_are_stored_and_never_followed() {
    let outside = tempfile::tempdir().unwrap();
    touch(&outside.path().join("secret"), "not yours");
    let dir = tempfile::tempdir().unwrap();
    touch(&dir.path().join("file"), "mine");
    symlink("file", dir.path().join("inside")).unwrap();
    symlink(outside.path(), dir.path().join("tree")).unwrap();
    symlink("../../etc/passwd", dir.path().join("up")).unwrap();
    symlink("nowhere", dir.path().join("dangling")).unwrap();
    let found = entries(&mut pack(dir.path()).unwrap());
    assert_eq!(found.len(), 5, "{found:?}");
    let link = |name: &str| (found[name].0, found[name].1.as_str());
    assert_eq!(link("inside"), (EntryType::Symlink, "file"));
    assert_eq!(link("tree"), (EntryType::Symlink, outside.path().to_str().unwrap()));
    assert_eq!(link("up"), (EntryType::Symlink, "../../etc/passwd"));
    assert_eq!(link("dangling"), (EntryType::Symlink, "nowhere"));
    assert!(!found.values().any(|(_, content, ..)| content.contains("not yours")));
}

#[test]
fn only_longshoreignore_excludes_files() {
    let dir = tempfile::tempdir().unwrap();
    touch(&dir.path().join(".gitignore"), "kept\n");
    touch(&dir.path().join(IGNORE_FILE), "*.o\n!keep.o\n/out/\n");
    for name in ["kept", "a.o", "keep.o", "out/x", "sub/b.o", "sub/out/y", ".hidden"] {
        touch(&dir.path().join(name), "");
    }
    let found = entries(&mut pack(dir.path()).unwrap());
    let names: Vec<_> = found.keys().map(String::as_str).collect();
    assert_eq!(names, [".gitignore", ".hidden", ".longshoreignore", "keep.o", "kept", "sub", "sub/out", "sub/out/y"]);
}

#[test]
fn long_names_and_modes_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    let name = |n: u32| format!("{}/{}/file-{n}", "long-directory-name-".repeat(8), n % 7);
    for n in 0..2_000 {
        touch(&dir.path().join(name(n)), &format!("content {n}"));
    }
    fs::set_permissions(dir.path().join(name(1)), fs::Permissions::from_mode(0o4755)).unwrap();
    let mut packed = pack(dir.path()).unwrap();
    assert_eq!(packed.entries, 2_000 + 7 + 1);
    assert_eq!(packed.bytes, packed.file.metadata().unwrap().len());
    let mut all = Vec::new();
    packed.file.read_to_end(&mut all).unwrap();
    assert_eq!(BlobHash::of(&all), packed.hash);
    packed.file.rewind().unwrap();
    let found = entries(&mut packed);
    for n in 0..2_000 {
        assert_eq!(found[&name(n)].1, format!("content {n}"));
    }
    assert_eq!(found[&name(1)].2, 0o4755);
}

#[test]
fn sockets_and_pipes_are_left_out_and_listed() {
    let dir = tempfile::tempdir().unwrap();
    touch(&dir.path().join("file"), "");
    let _listener = UnixListener::bind(dir.path().join("socket")).unwrap();
    let mut packed = pack(dir.path()).unwrap();
    assert_eq!(packed.special, [PathBuf::from("socket")]);
    assert_eq!(entries(&mut packed).len(), 1);
}

/// Packs a directory, and calls `act` when the walk reaches an entry of this name.
fn pack_while(dir: &Path, at: &str, mut act: impl FnMut()) -> Result<Packed, SourceError> {
    let base = Directory::own(dir.to_owned());
    let mut packer = Packer::new(&base, dir)?;
    let mut entries = walk(dir);
    while let Some(entry) = entries.next() {
        if entry.as_ref().is_ok_and(|entry| entry.file_name() == at) {
            act();
        }
        if packer.add(entry)? == Next::SkipDirectory {
            entries.skip_current_dir();
        }
    }
    packer.finish()
}

#[test]
fn vanished_entries_are_left_out_and_listed() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["a", "b", "c/d", "e", "f/g", "z"] {
        touch(&dir.path().join(name), name);
    }
    symlink("a", dir.path().join("link")).unwrap();
    let mut packed = pack_while(dir.path(), "a", || {
        fs::remove_file(dir.path().join("b")).unwrap();
        fs::remove_dir_all(dir.path().join("c")).unwrap();
        fs::remove_file(dir.path().join("link")).unwrap();
        // A file replaces a directory.
        fs::remove_dir_all(dir.path().join("f")).unwrap();
        touch(&dir.path().join("f"), "file");
    })
    .unwrap();
    assert_eq!(packed.vanished, ["b", "c", "link"].map(PathBuf::from));
    assert_eq!(packed.entries, 4);
    let found = entries(&mut packed);
    assert_eq!(found.keys().collect::<Vec<_>>(), ["a", "e", "f", "z"]);
    assert_eq!(found["f"].1, "file");

    // The walk has already listed the directory that is deleted here.
    touch(&dir.path().join("c/d"), "");
    let packed = pack_while(dir.path(), "d", || fs::remove_dir_all(dir.path().join("c")).unwrap()).unwrap();
    assert_eq!(packed.vanished, [PathBuf::from("c/d")]);

    let root = dir.path().join("root");
    assert!(matches!(pack(&root).unwrap_err(), SourceError::Missing { path } if path == root));
}

#[test]
fn an_ignore_file_may_have_any_encoding_of_windows_and_old_macs() {
    let rules = "# не нужно\r\n*.log\r\n/тайна/\r\n";
    let marked = format!("\u{feff}{rules}");
    let utf16 = |to_bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(to_bytes).collect::<Vec<_>>();
    let old_mac = rules.replace("\r\n", "\r").into_bytes();
    for bytes in [rules.into(), old_mac, marked.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
    {
        let dir = tempfile::tempdir().unwrap();
        for name in ["a.log", "kept", "тайна/key", "sub/b.log", "sub/тайна"] {
            touch(&dir.path().join(name), "");
        }
        fs::write(dir.path().join(IGNORE_FILE), &bytes).unwrap();
        let found = entries(&mut pack(dir.path()).unwrap());
        let names: Vec<_> = found.keys().map(String::as_str).collect();
        assert_eq!(names, [IGNORE_FILE, "kept", "sub", "sub/тайна"], "{bytes:?}");
    }
}

#[test]
fn the_nearest_ignore_file_decides() {
    let dir = tempfile::tempdir().unwrap();
    touch(&dir.path().join(IGNORE_FILE), "*.o\n");
    touch(&dir.path().join("sub/.longshoreignore"), "!kept.o\n/x\n");
    for name in ["kept.o", "sub/a.o", "sub/kept.o", "sub/x", "sub/deep/kept.o", "sub/deep/x", "x"] {
        touch(&dir.path().join(name), "");
    }
    let found = entries(&mut pack(dir.path()).unwrap());
    let files: Vec<_> = found.keys().filter(|name| !name.ends_with(IGNORE_FILE)).map(String::as_str).collect();
    assert_eq!(files, ["sub", "sub/deep", "sub/deep/kept.o", "sub/deep/x", "sub/kept.o", "x"]);
}

#[test]
fn a_wrong_line_of_an_ignore_file_is_refused() {
    let cases: [(&[u8], &str); 4] = [
        (b"*.o\nbuild\\cache\n", "line 2, `build\\cache`: separate directories with `/`, not with `\\`"),
        (b"{a,b\n", "line 1, `{a,b`: "),
        (b"*.o\n# \xe9t\xe9\nsecret\n", "line 2 is not UTF-8 text (byte 0xE9); save it with the encoding UTF-8"),
        (b"\xff\xfe*\0.", "it begins as UTF-16 text, but line 1 is not UTF-16"),
    ];
    for (rules, says) in cases {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(IGNORE_FILE), rules).unwrap();
        let error = pack(dir.path()).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{}: {says}", dir.path().join(IGNORE_FILE).display())), "{error}");
    }
    let dir = tempfile::tempdir().unwrap();
    touch(&dir.path().join(IGNORE_FILE), "a\\ b\n\\#c\n*\\.o\n# C:\\temp\n");
    for name in ["a b", "#c", "d.o", "e"] {
        touch(&dir.path().join(name), "");
    }
    assert_eq!(entries(&mut pack(dir.path()).unwrap()).keys().collect::<Vec<_>>(), [IGNORE_FILE, "e"]);
}

/// The names in a build context, and that of its Dockerfile.
fn context(dir: &Path, file: &str) -> (String, String) {
    let mut packed = super::pack(&Directory::own(dir.to_owned()), dir, Some(file)).unwrap();
    let found = entries(&mut packed);
    let dockerfile = packed.dockerfile.unwrap();
    assert_eq!(found[dockerfile.trim_start_matches("./")].1, "FROM x");
    (found.into_keys().collect::<Vec<_>>().join(" "), dockerfile)
}

#[test]
fn a_dockerfile_that_is_no_file_of_the_context_is_set_aside() {
    let dir = tempfile::tempdir().unwrap();
    let app = dir.path().join("app");
    for name in ["Outside", "app/Plain", "app/ci/Ignored"] {
        touch(&dir.path().join(name), "FROM x");
    }
    touch(&app.join(".dockerignore"), ".*\nci");
    symlink("../Outside", app.join("Linked")).unwrap();
    assert_eq!(context(&app, "./Plain"), ("Linked Plain".to_owned(), "./Plain".to_owned()));
    for file in ["../Outside", "Linked", "ci/Ignored"] {
        let aside = Dockerfile::ASIDE.to_owned();
        assert_eq!(context(&app, file), (format!("{aside} Linked Plain"), aside), "{file}");
    }
}

#[test]
fn an_ignored_directory_is_packed_only_for_an_exception_in_it() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["Dockerfile", "target/a/deep/x", "target/a/y", "target/b/y", "tmp/y"] {
        touch(&dir.path().join(name), "FROM x");
    }
    touch(&dir.path().join(".dockerignore"), ".*\ntarget\ntmp\n!**/x");
    assert_eq!(context(dir.path(), "Dockerfile").0, "Dockerfile target target/a target/a/deep target/a/deep/x");
}

#[test]
fn clones_of_one_commit_have_the_same_content_whatever_their_umask() {
    let dir = tempfile::tempdir().unwrap();
    let content_after = |script: &str, clone: &str| {
        let mut shell = std::process::Command::new("sh");
        let git = "git() { command git -c user.name=test -c user.email=test@example.com \"$@\"; }";
        let done = shell.args(["-ec", &format!("{git}; {script}")]).current_dir(dir.path()).output().unwrap();
        assert!(done.status.success(), "{done:?}");
        content_of(&dir.path().join(clone))
    };
    let make =
        "git init -q a; cd a; mkdir d; echo 1 >d/f; echo 2 >run; chmod +x run; git add .; git commit -qm 1; git tag v1";
    let first = content_after(make, "a");
    assert_eq!(content_after("umask 077; git clone -q a b", "b"), first);
    assert_eq!(
        content_after(
            "umask 002; git clone -q --no-local a c; git -C c gc -q; git -C c update-index --index-version 4",
            "c"
        ),
        first
    );
    let changes = [
        "git -C b commit -qm 2 --allow-empty",
        "git -C b tag v2",
        "git -C a commit -qm 3 --allow-empty; git -C b fetch -q",
        "git -C b switch -qc other",
        "chmod -x b/run",
        "touch b/new",
        "git -C b add new",
    ];
    let mut seen = vec![first];
    for change in changes {
        let content = content_after(change, "b");
        assert!(!seen.contains(&content), "{change}");
        seen.push(content);
    }
}

#[test]
fn a_file_that_only_its_owner_reads_makes_another_image_but_the_same_sources() {
    let dir = tempfile::tempdir().unwrap();
    touch(&dir.path().join("a"), "");
    let content = |mode, is_build| {
        fs::set_permissions(dir.path().join("a"), fs::Permissions::from_mode(mode)).unwrap();
        if is_build {
            content::of_context(&pack(dir.path()).unwrap().file, GitDirs::CheckedOut).unwrap()
        } else {
            content_of(dir.path())
        }
    };
    assert_eq!([content(0o600, false), content(0o664, true)], [content(0o644, false), content(0o644, true)]);
    assert_ne!(content(0o600, true), content(0o644, true));
}
