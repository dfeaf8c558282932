//! Tests the kind of cleanup that also undoes a step's changes to the container's files.

use std::fs;

use longshore_supervisor::wire::{Clean, Cleaned, FileTime, Original, Undo};
use rustix::fs::XattrFlags;

use crate::sandbox::{Sandbox, Worker, sh};

const TIME: FileTime = FileTime { secs: 1_234_567_890, nanos: 987_654_321 };

fn undo(worker: &mut Worker, added: &[&[u8]], directories: &[&str]) -> Cleaned {
    let added = added.iter().map(|path| path.to_vec()).collect();
    let times = directories.iter().map(|path| (path.as_bytes().to_vec(), TIME)).collect();
    worker.clean_with(Clean { undo: Undo { added, times, restored: Vec::new() }, ..Clean::default() })
}

#[test]
fn added_files_go_and_directories_get_their_times_also_twice() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    worker.script(r#"mkdir -p /w/tree/a/b; cd /w; touch kept "$(printf '\377\nx')"; ln -s /w link; chmod 0 tree/a"#);
    for _ in 0..2 {
        let cleaned = undo(&mut worker, &[b"w/tree", b"w/\xff\nx", b"w/link"], &["", "w"]);
        let [root, w] = ["/", "/w"].map(|path| fs::metadata(sandbox.path(path)).unwrap());
        assert_eq!((cleaned.unfit, cleaned.root_changed), (None, Some(FileTime::changed(&root))));
        assert_eq!((FileTime::modified(&root), FileTime::modified(&w)), (TIME, TIME));
    }
    assert_eq!(worker.script("ls -A /w"), "kept\n");
}

#[test]
fn paths_through_links_or_upwards_are_refused() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    worker.script("mkdir /w; touch /w/kept; ln -s /w /link");
    for path in ["link/kept", "tmp/../w/kept", "w/kept\0"] {
        assert!(undo(&mut worker, &[path.as_bytes()], &[]).unfit.is_some(), "{path}");
    }
    assert!(undo(&mut worker, &[], &["link"]).unfit.is_some());
    assert!(sandbox.path("/w/kept").exists());
}

#[test]
fn a_file_is_not_put_back_through_a_link_or_without_its_content() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    worker.script("mkdir /w; echo kept > /w/kept; ln -s /w /link; ln -s /w/kept /file");
    let mut restore = |path: &str, bytes| {
        let attributes = Vec::new();
        let target = Vec::new();
        let original = Original { mode: 0o100_640, owner: (7, 8), attributes, bytes, target, modified: TIME };
        let undo = Undo { restored: vec![(path.into(), original)], ..Undo::default() };
        worker.clean_with(Clean { undo, ..Clean::default() }).unfit
    };
    assert!(restore("link/kept", 0).is_some());
    assert!(restore("w/kept", 1).unwrap().contains("originals"));
    assert_eq!(restore("file", 0), None);
    assert_eq!(
        worker.script("cat /w/kept; stat -c '%F %a %u %g %Y' /file"),
        "kept\nregular empty file 640 7 8 1234567890\n"
    );
}

#[test]
fn a_volume_gets_its_time_back_and_must_keep_its_attributes() {
    let sandbox = Sandbox::start();
    let (mut worker, _) = sandbox.accept();
    let before = worker.script("stat -c %y /volume; touch -d @1 /volume");
    assert_eq!(worker.script("stat -c %y /volume"), before);
    // busybox has no `setfattr`, so the test sets the attributes itself, on behalf of this command.
    worker.run(&sh("marks", "true"));
    rustix::fs::setxattr(sandbox.path("/volume"), "user.left", b"x", XattrFlags::empty()).unwrap();
    assert_eq!(worker.clean().unwrap(), "/volume: its extended attributes were changed");
}

#[test]
fn the_answer_of_an_earlier_release_shows_that_it_undoes_nothing() {
    let cleaned: Cleaned = serde_json::from_str(r#"{"unfit":null,"contents":null}"#).unwrap();
    assert_eq!(cleaned.root_changed, None);
}
