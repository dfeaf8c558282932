//! Which submodules a checkout has, and with which credentials they are fetched.

use std::fs;

use futures_util::future::BoxFuture;
use longshore_coordinator_repositories::git::{
    Address, CheckedOut, GitError, History, Remote, SubmoduleAccess, Wanted,
};
use longshore_fake_forge::{Change, GitRepository};

use super::{Mirrored, anonymous, noise, paths_in, plain, read, with_token};

const LIB: &str = "[submodule \"lib\"]\npath = vendor/lib\nurl = ../lib\n";

#[derive(Clone, Copy)]
enum Credentials {
    Token,
    Anonymous,
    Denied,
}

impl SubmoduleAccess for Credentials {
    fn remote(&self, address: Address) -> BoxFuture<'_, Result<Remote, GitError>> {
        Box::pin(std::future::ready(match self {
            Self::Token => Ok(with_token(&address.url())),
            Self::Anonymous => Ok(anonymous(&address.url())),
            Self::Denied => Err(GitError::Denied("it is not ours".to_owned())),
        }))
    }
}

impl Mirrored {
    fn sibling(&self, name: &str) -> GitRepository {
        GitRepository::create(&self.dir.path().join(name))
    }

    /// Commits `.gitmodules` and the submodule `vendor/lib`, and checks that commit out.
    async fn with_lib(&mut self, config: &str, lib: &str, access: Credentials) -> Result<CheckedOut, GitError> {
        let changes = [Change::File(".gitmodules", config.as_bytes()), Change::Submodule("vendor/lib", lib)];
        let commit = self.origin.commit_changes("main", "Submodule", &changes);
        self.fetch().await.unwrap();
        self.tree.check_out(&self.mirror, &commit, Wanted { submodules: Some(&access), ..plain(&self.remote) }).await
    }

    fn kept_mirrors(&self) -> usize {
        let names = fs::read_dir(self.home("")).unwrap().map(|entry| entry.unwrap().file_name());
        names.filter(|name| name.to_string_lossy().starts_with("submodule-")).count()
    }
}

#[tokio::test]
async fn nested_submodules_are_checked_out_updated_and_removed() {
    let mut repo = Mirrored::new();
    let inner = repo.sibling("inner").commit("main", &[("deep", "1")]);
    let lib = repo.sibling("lib");
    let config = b"[submodule \"inner\"]\npath = inner\nurl = ./../inner\n";
    let changes = [Change::File(".gitmodules", config), Change::Submodule("inner", &inner), Change::File("a", b"1")];
    let first = lib.commit_changes("main", "Library", &changes);
    let checkout = repo.with_lib(LIB, &first, Credentials::Token).await.unwrap();
    assert_eq!(paths_in(&checkout.root.join("vendor/lib")), [".gitmodules", "a", "inner", "inner/deep"]);
    assert_eq!((checkout.size.entries, repo.kept_mirrors()), (7, 2));

    let on_no_branch = lib.commit("refs/pull/1/head", &[("a", "2")]);
    let checkout = repo.with_lib(LIB, &on_no_branch, Credentials::Token).await.unwrap();
    assert_eq!(paths_in(&checkout.root.join("vendor/lib")), ["a"]);
    assert_eq!(read(&checkout, "vendor/lib/a"), "2");

    let without = repo.advance(&[]).await;
    assert_eq!(paths_in(&without.root), [".gitmodules", "vendor", "vendor/lib"]);
    let commit = repo.origin.commit_changes("main", "Remove", &[Change::Delete("vendor")]);
    assert_eq!(paths_in(&repo.check_out(&commit).await.unwrap().root), [".gitmodules"]);
}

#[tokio::test]
async fn a_mirror_that_was_fetched_without_a_token_is_not_kept() {
    let mut repo = Mirrored::new();
    let lib = repo.sibling("lib").commit("main", &[("a", "1")]);
    let checkout = repo.with_lib(LIB, &lib, Credentials::Anonymous).await.unwrap();
    assert_eq!((read(&checkout, "vendor/lib/a").as_str(), repo.kept_mirrors()), ("1", 0));
}

#[tokio::test]
async fn gitmodules_is_read_as_git_reads_it() {
    let mut repo = Mirrored::new();
    let lib = repo.sibling("lib").commit("main", &[("a", "1")]);
    for (config, is_filled) in [
        (format!("{LIB}update = rebase"), true),
        (format!("{LIB}update = none"), false),
        (format!("{LIB}path = elsewhere"), false),
        (format!("{LIB}path = -option\nurl = -option"), true),
        (format!("[submodule \"old\"]\npath = vendor/lib\nurl = ../gone\n{LIB}"), true),
        (LIB.replace("\"lib\"", "\"a/../b\""), false),
        (LIB.replace("\"lib\"", "\"\""), false),
    ] {
        let checkout = repo.with_lib(&config, &lib, Credentials::Token).await.unwrap();
        assert_eq!(checkout.root.join("vendor/lib/a").exists(), is_filled, "{config}");
    }
}

#[tokio::test]
async fn a_submodule_that_cannot_be_used_fails_the_commit_with_the_reason() {
    let mut repo = Mirrored::new();
    repo.sibling("lib").commit("main", &[]);
    let unknown = "1".repeat(40);
    for (config, access, reason) in [
        (format!("{LIB}update = !true"), Credentials::Token, "`vendor/lib` has an `update` that git does not allow"),
        (LIB.replace("url = ../lib", ""), Credentials::Token, "has no `url`"),
        (LIB.replace("../lib", "../../lib"), Credentials::Token, "is on another Git host"),
        (LIB.to_owned(), Credentials::Token, "has no commit 1111"),
        (LIB.to_owned(), Credentials::Denied, "cannot be read: it is not ours"),
        (LIB.replace("../lib", "../gone"), Credentials::Token, "cannot be read: git says"),
        (LIB.replace("../lib", "../gone"), Credentials::Anonymous, "cannot be read without a token"),
        ("[broken".to_owned(), Credentials::Token, "`.gitmodules` cannot be read"),
    ] {
        assert_fails!(repo.with_lib(&config, &unknown, access).await, GitError::Failed(_), reason);
    }
}

#[tokio::test]
async fn the_mirror_of_a_submodule_counts_towards_the_limit() {
    let mut repo = Mirrored::limited(20_000);
    let lib = repo.sibling("lib").commit_changes("main", "Large", &[Change::File("a", &noise("a", 12_000))]);
    assert_fails!(repo.with_lib(LIB, &lib, Credentials::Token).await, GitError::TooLarge(_), "files of the commit");
}

#[tokio::test]
async fn a_submodule_has_its_own_history_with_a_detached_head() {
    let mut repo = Mirrored::new();
    let lib = repo.sibling("lib").commit("main", &[("a", "1")]);
    repo.with_lib(LIB, &lib, Credentials::Token).await.unwrap();
    let history = Some(History { branch: Some("main"), base: None });
    let wanted = Wanted { submodules: Some(&Credentials::Token), history, ..plain(&repo.remote) };
    let commit = repo.origin.run(&["rev-parse", "main"]);
    let root = repo.tree.check_out(&repo.mirror, &commit, wanted).await.unwrap().root;
    assert_eq!(GitRepository { dir: root.join(".git") }.run(&["config", "submodule.active"]), ".");
    assert_eq!(fs::read_to_string(root.join("vendor/lib/.git/HEAD")).unwrap().trim(), lib);
}
