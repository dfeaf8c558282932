//! The questions that a mirror answers about commits.

use longshore_fake_forge::Change;
use longshore_pipeline::FILE_BYTES_MAX;

use super::Mirrored;

#[tokio::test]
async fn a_commit_is_found_by_its_id_or_by_its_tag_object() {
    let repo = Mirrored::new();
    let id = repo.origin.commit_changes("main", "Title\n\nBody", &[]);
    repo.origin.run(&["tag", "-a", "-m", "Release", "v1", &id]);
    repo.fetch().await.unwrap();
    let tag = &repo.mirror.refs().await.unwrap()["refs/tags/v1"];
    assert_ne!(*tag, id);
    let commit = repo.mirror.commit(tag).await.unwrap().unwrap();
    assert_eq!((commit.id, commit.author.as_str(), commit.message.as_str()), (id, "Ada", "Title\n\nBody"));
}

#[tokio::test]
async fn two_branches_descend_from_their_merge_base_and_not_from_each_other() {
    let repo = Mirrored::new();
    let base = repo.origin.commit("main", &[("a", "1")]);
    repo.origin.set_ref("side", &base);
    let main = repo.origin.commit("main", &[("b", "1")]);
    let side = repo.origin.commit("side", &[("c/d", "1")]);
    let missing = "1".repeat(40);
    repo.fetch().await.unwrap();
    for (old, new, leads) in [
        (&base, &main, true),
        (&main, &base, false),
        (&side, &main, false),
        (&missing, &main, false),
        (&missing, &missing, true),
    ] {
        assert_eq!(repo.mirror.leads_to(old, new).await.unwrap(), leads);
    }
    assert_eq!(repo.mirror.merge_base(&main, &side).await.unwrap(), Some(base));
    assert_eq!(repo.mirror.merge_base(&main, &missing).await.unwrap(), None);
    assert_eq!(repo.mirror.changed(&format!("{main}..{side}")).await.unwrap().unwrap(), ["b", "c/d"]);
    assert_eq!(repo.mirror.changed(&format!("{main}...{side}")).await.unwrap().unwrap(), ["c/d"]);
    assert_eq!(repo.mirror.changed(&format!("{missing}..{side}")).await.unwrap(), None);
}

/// The changed paths of a new commit.
async fn changed_by(repo: &Mirrored, changes: &[Change<'_>]) -> Option<Vec<String>> {
    let commit = repo.origin.commit_changes("main", "Change", changes);
    repo.fetch().await.unwrap();
    repo.mirror.changed(&format!("{commit}~..{commit}")).await.unwrap()
}

#[tokio::test]
async fn a_changed_submodule_counts_as_a_file_and_as_a_directory() {
    let repo = Mirrored::new();
    let first = repo.origin.commit("main", &[("a", "1")]);
    assert_eq!(changed_by(&repo, &[Change::Submodule("lib", &first)]).await.unwrap(), ["lib", "lib/"]);
    assert_eq!(changed_by(&repo, &[Change::Delete("lib")]).await.unwrap(), ["lib", "lib/"]);
}

#[tokio::test]
async fn a_file_that_affects_other_files_makes_the_changes_unknown() {
    let repo = Mirrored::new();
    repo.origin.commit("main", &[]);
    for path in ["docs/.gitattributes", ".gitmodules", ".lfsconfig"] {
        assert_eq!(changed_by(&repo, &[Change::File(path, b"")]).await, None, "{path}");
    }
}

#[tokio::test]
async fn more_than_3000_changed_files_make_the_changes_unknown() {
    let repo = Mirrored::new();
    repo.origin.commit("main", &[]);
    for (count, prefix, listed) in
        [(3_000, "a".to_owned(), Some(3_000)), (3_001, "b".to_owned(), None), (3_000, "c".repeat(250), None)]
    {
        let paths: Vec<_> = (0..count).map(|n| format!("{prefix}/{n}")).collect();
        let changes: Vec<_> = paths.iter().map(|path| Change::File(path, b"")).collect();
        assert_eq!(changed_by(&repo, &changes).await.map(|paths| paths.len()), listed);
    }
}

#[tokio::test]
async fn the_files_of_a_directory_are_listed_and_read_as_text() {
    let repo = Mirrored::new();
    let commit = repo.origin.commit_changes(
        "main",
        "Files",
        &[
            Change::File("ci/1-text", b"hello"),
            Change::File("ci/2-binary", b"\x80\x81"),
            Change::File("ci/3-largest", &vec![b'a'; 2 * FILE_BYTES_MAX + 2]),
            Change::File("ci/4-too-large", &vec![b'a'; 2 * FILE_BYTES_MAX + 3]),
            Change::Link("ci/5-link", "1-text"),
            Change::File("ci/below/a", b""),
            Change::File("other", b""),
        ],
    );
    repo.fetch().await.unwrap();
    let files = repo.mirror.files_in(&commit, "ci").await.unwrap();
    let names: Vec<_> = files.iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["1-text", "2-binary", "3-largest", "4-too-large", "5-link"]);
    let text = async |index: usize| repo.mirror.text(files[index].1.as_ref().unwrap()).await.unwrap();
    assert_eq!(text(0).await.unwrap(), "hello");
    assert!(text(1).await.unwrap_err().starts_with("the file cannot be read"));
    assert!(text(2).await.is_ok());
    assert_eq!(text(3).await.err(), Some(format!("the file has more than {FILE_BYTES_MAX} bytes")));
    assert_eq!(files[4].1, None);
}
