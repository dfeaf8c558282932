//! The `.git` of a checkout, and the log of single files.

use std::path::Path;

use longshore_coordinator_repositories::git::{History, Wanted};
use longshore_fake_forge::GitRepository;

use super::{Mirrored, paths_in, plain};

#[tokio::test]
async fn a_checkout_with_history_has_only_its_own_branch_and_its_base() {
    let mut repo = Mirrored::new();
    let base = repo.origin.commit("main", &[("a", "1")]);
    repo.origin.set_ref("topic", &base);
    let commit = repo.origin.commit("topic", &[("a", "2")]);
    let other = repo.origin.commit("other", &[("b", "1")]);
    repo.fetch().await.unwrap();
    for (branch, base, head, refs) in [
        (Some("topic"), None, "refs/heads/topic", "refs/heads/topic\nrefs/remotes/origin/topic"),
        (Some("topic"), Some("main"), "refs/heads/topic", "refs/heads/topic\nrefs/remotes/origin/main"),
        (None, Some("deleted"), "HEAD", "refs/checked-out"),
    ] {
        let wanted = Wanted { history: Some(History { branch, base }), ..plain(&repo.remote) };
        let checkout = repo.tree.check_out(&repo.mirror, &commit, wanted).await.unwrap();
        let git = GitRepository { dir: checkout.root.join(".git") };
        assert_eq!(git.run(&["rev-parse", "HEAD"]), commit);
        assert_eq!(git.run(&["rev-parse", "--symbolic-full-name", "HEAD"]), head);
        assert_eq!(git.run(&["for-each-ref", "--format=%(refname)"]), refs);
        assert_eq!(git.run(&["config", "remote.origin.url"]), repo.remote.address.url());
        assert_eq!(git.run(&["config", "--default=", "submodule.active"]), "");
        assert!(!git.has(&other));
        assert!((1_000..4_000).contains(&checkout.size.bytes), "the history counts: {}", checkout.size.bytes);
    }
    assert_eq!(paths_in(&repo.check_out(&commit).await.unwrap().root), ["a"]);
}

#[tokio::test]
async fn the_log_of_a_file_ends_at_the_commit_of_the_checkout() {
    let mut repo = Mirrored::new();
    let text = "a line\n".repeat(1_000);
    let first = repo.origin.commit("main", &[("a", &text)]);
    let second = repo.origin.commit("main", &[("b", "1")]);
    repo.origin.commit("main", &[("a", "2")]);
    let log = repo.check_out(&second).await.unwrap().log.unwrap();
    let output = tokio::task::spawn_blocking(move || log.log(&["--format=%H", "-p"], Path::new("a"))).await.unwrap();
    let output = String::from_utf8(output.unwrap()).unwrap();
    assert!(output.starts_with(&first) && output.matches("+a line").count() == 1_000, "{output}");
}
