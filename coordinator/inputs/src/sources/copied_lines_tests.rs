use std::collections::BTreeSet;

use super::HEADER;
use crate::sources::Archive;
use crate::sources::test_project::{Project, leaves, pipeline, set};

const SOURCES: &str = "sources: [{path: ., target: /src}]";

/// A repository in which `init` has copied `lib/`, and the team has narrowed the original since.
fn narrowed() -> Project {
    Project::after(&format!(
        "git init -q; echo lib/ >.gitignore; printf '%s\n' '{HEADER}' node_modules/ lib/ >.longshoreignore; commit
         echo /lib/ >.gitignore; put lib/built test/lib/b; commit"
    ))
}

/// The packed files other than the ignore files, and the warnings.
fn packed(project: &Project) -> (BTreeSet<String>, String) {
    let (_, sources) = project.pack(SOURCES).unwrap();
    (&leaves(&sources) - &set(".gitignore .longshoreignore"), sources.warnings().collect())
}

#[test]
fn a_copied_line_hides_only_untracked_files() {
    let project = narrowed();
    project.shell("put test/lib/untracked test/lib/sub/untracked test/z");
    assert_eq!(packed(&project), (set("test/lib/b test/z"), String::new()));
}

#[test]
fn a_persons_line_hides_tracked_files_silently() {
    let project = narrowed();
    project.shell("put secret test/lib/secret; echo secret >>.longshoreignore");
    for step in ["git add --all", "commit"] {
        project.shell(step);
        assert_eq!(packed(&project), (set("test/lib/b"), String::new()), "{step}");
    }
}

#[test]
fn a_line_of_unknown_origin_keeps_hiding_and_its_files_are_named() {
    let project = narrowed();
    project.shell("put key test/node_modules/m.js; commit; echo key | tee -a .gitignore >>.longshoreignore; commit");
    project.shell("put node_modules/untracked test/node_modules/untracked");
    let (files, warning) = packed(&project);
    assert_eq!(files, set("test/lib/b"));
    assert!(
        warning.contains(".longshoreignore hides files that Git tracks: key, test/node_modules/m.js; "),
        "{warning}"
    );
}

#[test]
fn a_shallow_clone_and_an_archive_cannot_tell() {
    let origin = narrowed();
    origin.shell("put key; commit; echo key | tee -a .gitignore >>.longshoreignore; commit");
    let (files, warning) =
        packed(&Project::after(&format!("git clone -q --depth 1 file://{} .", origin.path().display())));
    assert_eq!(files, set("test"));
    assert!(warning.contains("tracks: key, test/lib/b; "), "{warning}");

    origin.shell("git archive --output .git/tar HEAD");
    let tar = std::fs::File::open(origin.path().join(".git/tar")).unwrap();
    let archive = Archive::unpack(tar, "", &origin.path().join(".git"), 1 << 20).unwrap();
    let warning: String = archive.pack(&mut pipeline(SOURCES)).unwrap().warnings().collect();
    assert!(warning.starts_with(".longshoreignore hides files that Git might track: key, test/lib; "), "{warning}");
}

#[test]
fn a_file_without_the_header_is_applied_as_it_is() {
    let project = narrowed();
    project.shell("sed -i 1d .longshoreignore");
    assert_eq!(packed(&project), (set("test"), String::new()));
}

#[test]
fn the_copy_is_recognised_before_its_commit_and_as_windows_saves_it() {
    let project = Project::after(&format!(
        "git init -q; printf '\\357\\273\\277lib/\\r\\n' >.gitignore; commit
         printf '\\357\\273\\277%s\\r\\nlib/ \\r\\n' '{HEADER}' >.longshoreignore; echo /lib/ >.gitignore
         put test/lib/b; git add test"
    ));
    for step in ["true", "commit"] {
        project.shell(step);
        assert_eq!(packed(&project), (set("test/lib/b"), String::new()), "{step}");
    }
}

#[test]
fn another_encoding_or_line_ending_does_not_turn_a_persons_line_into_a_copied_one() {
    for filter in ["sed 's/$/\\r/'", "sed 's/$/ /'", "tr '\\n' '\\r'", "iconv -t UTF-16"] {
        let save = format!("{filter} <.longshoreignore >new; mv new .longshoreignore; commit");
        let project = narrowed();
        project.shell(&format!("put key; commit; echo key | tee -a .gitignore >>.longshoreignore; commit; {save}"));
        assert_eq!(packed(&project).0, set("test/lib/b"), "{filter}");

        let project = Project::after(&format!(
            "git init -q; echo '{HEADER}' | {filter} >.longshoreignore; put key; commit
             echo key >.gitignore; printf '%s\nkey\n' '{HEADER}' >.longshoreignore; {save}"
        ));
        assert_eq!(packed(&project).0, set(""), "{filter} from the start");
    }
}
