use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use tempfile::TempDir;

use super::*;

struct Copy(TempDir);

impl Copy {
    fn new() -> Self {
        let copy = Self(TempDir::new().unwrap());
        fs::create_dir_all(copy.path("train")).unwrap();
        fs::write(copy.path("train/a"), "one").unwrap();
        fs::write(copy.path("b"), "two").unwrap();
        symlink("train/a", copy.path("link")).unwrap();
        copy
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("data").join(name)
    }

    fn scan(&self) -> io::Result<Scanned> {
        scan(&self.path(""), &self.0.path().join("index"), &CancellationToken::new())
    }
}

#[test]
fn p39_equal_copies_have_one_version_and_their_own_stamps() {
    let [one, other] = [Copy::new(), Copy::new()].map(|copy| copy.scan().unwrap());
    assert_eq!(one.version, other.version);
    assert_ne!(one.stamp, other.stamp);
}

#[test]
fn p39_every_change_gives_another_version() {
    let keeping_the_time = |copy: &Copy| {
        let time = fs::metadata(copy.path("b")).unwrap().modified()?;
        fs::write(copy.path("b"), "owt")?;
        File::open(copy.path("b"))?.set_modified(time)
    };
    let changes: [fn(&Copy) -> io::Result<()>; 7] = [
        keeping_the_time,
        |copy| fs::write(copy.path("train/new"), ""),
        |copy| fs::create_dir(copy.path("empty")),
        |copy| fs::remove_file(copy.path("b")),
        |copy| fs::rename(copy.path("b"), copy.path("c")),
        |copy| fs::set_permissions(copy.path("b"), fs::Permissions::from_mode(0o700)),
        |copy| fs::remove_file(copy.path("link")).and_then(|()| symlink("b", copy.path("link"))),
    ];
    for (n, change) in changes.into_iter().enumerate() {
        let copy = Copy::new();
        let before = copy.scan().unwrap();
        assert_eq!(copy.scan().unwrap(), before);
        change(&copy).unwrap();
        assert_ne!(copy.scan().unwrap().version, before.version, "change {n}");
    }
}

#[test]
fn p39_a_change_that_is_undone_shows_in_the_stamp() {
    let copy = Copy::new();
    let before = copy.scan().unwrap();
    fs::write(copy.path("b"), "for a moment").unwrap();
    fs::write(copy.path("b"), "two").unwrap();
    let after = copy.scan().unwrap();
    assert_eq!(after.version, before.version);
    assert_ne!(after.stamp, before.stamp);
}

#[test]
fn unchanged_files_are_not_read_again_unless_the_index_is_damaged() {
    let copy = Copy::new();
    let first = copy.scan().unwrap();
    let index_file = copy.0.path().join("index");
    let reads = || {
        let mut has_read = false;
        let scanned =
            scan_with(&copy.path(""), &mut Index::load(&index_file), &mut has_read, &CancellationToken::new());
        assert_eq!(scanned.unwrap(), first);
        has_read
    };
    assert!(!reads());
    let mut bytes = fs::read(&index_file).unwrap();
    bytes[40] ^= 1;
    fs::write(&index_file, bytes).unwrap();
    assert!(reads());
}

#[test]
fn an_empty_directory_is_refused() {
    let copy = Copy::new();
    fs::remove_dir_all(copy.path("")).unwrap();
    assert_eq!(copy.scan().unwrap_err().kind(), io::ErrorKind::NotFound);
    fs::create_dir(copy.path("")).unwrap();
    assert!(copy.scan().unwrap_err().to_string().ends_with("is empty; is its disk mounted?"));
}
