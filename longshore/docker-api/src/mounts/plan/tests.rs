//! A tree is written as words: `a=1` is version 1 of a file, `d/` is a directory, `d/700` has another mode, `s|` is a
//! socket, and `d?` is a locked directory.

use longshore_supervisor::mirror::{Action, FileKind, Keeps, Meta, RelativePath, Report, Time};

use super::{Plan, Replicas, Side};
use crate::mounts::replica::Replica;

fn path(text: &str) -> RelativePath {
    RelativePath::new(text.into()).unwrap()
}

fn name(path: &RelativePath) -> String {
    String::from_utf8(path.as_bytes().to_vec()).unwrap()
}

fn tree(words: &str) -> Vec<(RelativePath, Meta)> {
    let entry = |word: &str| {
        let (name, rest) = word.split_at(word.rfind(['=', '/', '|', '?']).unwrap());
        let number = rest[1..].parse().unwrap_or(0);
        let (kind, mode, bytes) = match &rest[..1] {
            "=" => (FileKind::File, 0, number),
            "/" => (FileKind::Directory, number, 0),
            "|" => (FileKind::Special, 0, 0),
            _ => (FileKind::Unreadable, 0, 0),
        };
        let time = Time::default();
        (path(name), Meta { kind, mode, owner: (0, 0), bytes: bytes.into(), inode: 1, modified: time, changed: time })
    };
    words.split_whitespace().map(entry).collect()
}

/// A scan that has listed these directories, and has found these entries of the tree `whole`.
fn report(listed: &[&str], entries: &str, whole: &str) -> Report {
    let sum = tree(whole).iter().fold(0_u64, |sum, (path, meta)| sum.wrapping_add(meta.checksum(path)));
    Report { entries: tree(entries), listed: listed.iter().map(|it| path(it)).collect(), sum, ..Report::default() }
}

fn replica(agreed: &str, now: &str) -> Replica {
    let mut replica = Replica::default();
    for (path, meta) in tree(agreed) {
        replica.agree(&path, Some(meta));
    }
    for (path, meta) in tree(now) {
        replica.set(&path, Some(meta));
    }
    replica
}

fn replicas(agreed: &str, client: &str, container: &str) -> Replicas {
    Replicas { client: replica(agreed, client), container: replica(agreed, container) }
}

/// The paths that the client wins, those that the container wins, the overruled ones, and those with a warning.
fn planned(replicas: &Replicas, is_read_only: bool) -> [String; 4] {
    let plan = Plan::new(replicas, is_read_only);
    let won = |side| plan.winners.iter().filter(|(_, winner)| **winner == side).map(|(path, _)| name(path)).collect();
    let overruled = plan.overruled.iter().map(name).collect();
    let warned = plan.warnings.iter().map(|(path, _)| name(path)).collect();
    [won(Side::Client), won(Side::Container), overruled, warned].map(|names: Vec<_>| names.join(" "))
}

fn plan(agreed: &str, client: &str, container: &str) -> [String; 4] {
    planned(&replicas(agreed, client, container), false)
}

#[test]
fn a_change_on_one_side_wins_unless_the_mount_is_read_only() {
    let replicas = replicas("a=1 b=1 c=1 d=1 e=1", "a=2 b=1 d=1 e=1", "a=1 b=2 c=1 e=1");
    assert_eq!(planned(&replicas, false), ["a c", "b d", "", ""]);
    assert_eq!(planned(&replicas, true), ["a b c d", "", "", ""]);
}

#[test]
fn a_version_wins_over_a_removal() {
    assert_eq!(plan("a=1 b=1 c=1", "a=2", "b=2"), ["a c", "b", "", "a b"]);
}

#[test]
fn the_client_wins_a_conflict_and_two_equal_directories_are_none() {
    assert_eq!(plan("a=1", "a=2", "a=3"), ["a", "", "a", ""]);
    assert_eq!(plan("", "d/", "d/"), ["d", "", "", ""]);
    assert_eq!(plan("", "d/", "d/700"), ["d", "", "", "d"]);
    assert_eq!(plan("", "d/", "d=1"), ["d", "", "d", ""]);
    assert_eq!(plan("", "d=1", "d/"), ["d", "", "", "d"]);
}

#[test]
fn a_new_file_keeps_the_directory_that_the_other_side_has_removed() {
    assert_eq!(plan("d/ d/a=1", "", "d/ d/a=1 d/b=1"), ["d/a", "d d/b", "", "d"]);
    assert_eq!(plan("d/ d/a=1", "d/ d/a=1 d/b=1", ""), ["d d/b", "d/a", "", "d"]);
    assert_eq!(plan("d/", "d/700", "d/ d/b=1"), ["d", "d/b", "", ""]);
}

#[test]
fn the_client_wins_if_one_side_has_replaced_the_directory_of_a_new_file() {
    assert_eq!(plan("d/", "d=1", "d/ d/b=1"), ["d d/b", "", "d/b", ""]);
    assert_eq!(plan("d/", "d/ d/b=1", "d=1"), ["d d/b", "", "d", ""]);
}

#[test]
fn sockets_of_the_client_and_locked_directories_are_left_alone_with_one_warning() {
    assert_eq!(plan("", "s|", "s=1"), ["", "", "", "s"]);
    assert_eq!(plan("d/ d/a=1", "d?", "d/ d/a=2"), ["", "", "", "d"]);
    assert_eq!(plan("d/ d/a=1", "d/ d/a=2", "d?"), ["", "", "", "d"]);
}

#[test]
fn a_socket_of_the_container_goes_only_with_a_directory_that_the_client_has_removed() {
    assert_eq!(plan("d/", "", "d/ d/s|"), ["d d/s", "", "", ""]);
    assert_eq!(plan("d/", "d/700", "d/ d/s|"), ["d", "", "", ""]);
}

#[test]
fn removals_come_first_and_from_the_inside_out() {
    let replicas = replicas("a=1 d/ d/a=1 k=1", "a/ a/b=1 k=2", "a=1 d/ d/a=1 k=1");
    let plan = Plan::new(&replicas, false);
    let steps = plan.steps_from(Side::Client, &replicas.client, &replicas.container);
    let outline: Vec<_> = steps
        .iter()
        .map(|step| {
            let verb = if step.action == Action::Remove { "remove" } else { "copy" };
            format!("{verb} {} {}", if step.expected.is_some() { "old" } else { "new" }, name(&step.path))
        })
        .collect();
    assert_eq!(outline, ["remove old d/a", "remove old d", "remove old a", "copy new a", "copy new a/b", "copy old k"]);
    assert_eq!(plan.steps_from(Side::Container, &replicas.container, &replicas.client), []);
}

#[test]
fn a_copy_keeps_the_inode_and_the_owner_unless_they_have_changed() {
    let (file, edited) = tree("a=2").remove(0);
    let old = tree("a=1")[0].1;
    let keeps = |client: Meta, container: Meta| {
        let mut replicas = replicas("a=1", "", "");
        replicas.client.set(&file, Some(client));
        replicas.container.set(&file, Some(container));
        Plan::new(&replicas, true).steps_from(Side::Client, &replicas.client, &replicas.container)[0].action
    };
    assert_eq!(keeps(edited, old), Action::Copy(Keeps { inode: true, owner: true }));
    assert_eq!(keeps(Meta { inode: 2, ..edited }, old), Action::Copy(Keeps { inode: false, owner: true }));
    assert_eq!(keeps(Meta { owner: (1, 1), ..edited }, old), Action::Copy(Keeps { inode: true, owner: false }));
    assert_eq!(keeps(edited, Meta { owner: (1, 1), ..old }), Action::Copy(Keeps { inode: true, owner: false }));
}

#[test]
fn a_scan_removes_what_a_listed_directory_lacks_and_says_whether_it_explains_all_changes() {
    let before = "a=1 dd/ dd/e/ dd/e/f=1 dd/g/ dd/g/h=1 dd/i/ dd/i/j=1";
    let after = "a=1 dd/ dd/e/ dd/e/f=1 dd/i=1";
    let mut replica = replica(before, before);
    assert!(replica.update(&report(&["dd"], "dd/e/ dd/i=1", after)));
    assert_eq!(replica.changed().iter().map(name).collect::<Vec<_>>(), ["dd/g", "dd/g/h", "dd/i", "dd/i/j"]);
    assert!(!replica.update(&report(&[], "", before)));
}
