//! What the checkout of an event may read, and with which credentials.

use longshore_documents::repositories::StoredRepositories;
use longshore_fake_forge::{Change, GitRepository, Hosted, Reply, sha256};
use longshore_pipeline::{EventName, triggers_of};
use longshore_repositories::git::{CheckedOut, GitError};
use longshore_storage::store::documents::Collection as _;
use longshore_wire::repositories::trigger::{Pull, Trigger};
use longshore_wire::repositories::{ForgeKind, Repository};
use serde_json::json;

use super::{Rig, record_of, stored, token};
use crate::upstream::{Upstream as _, UpstreamError};

const FETCH_LIB: &str = "GET /acme/lib.git/info/refs";

impl Rig {
    /// Checks `main` out with its history, as the head of a pull request.
    async fn check_out(&self, fork: bool) -> Result<CheckedOut, UpstreamError> {
        let base = "main".to_owned();
        let pull = Pull { number: 1, branch: "topic".to_owned(), base, fork, needs_approval: false, approved_by: None };
        let trigger = Trigger::new(EventName::PullRequest, String::new(), self.app.git.run(&["rev-parse", "main"]));
        let file = "{name: p, on: push, checkout: {history: true}, steps: [{name: a, image: i, run: x}]}";
        let on = triggers_of("ci.yaml", file).unwrap().unwrap();
        let connection = self.connection();
        let upstream = self.upstream(&connection);
        upstream.fetch().await?;
        upstream.check_out(&Trigger { pull: Some(pull), ..trigger }, &on).await
    }

    /// Creates `acme/lib`, and commits it as a submodule.
    fn add_lib(&self) -> Hosted {
        let lib = self.host.create("acme/lib");
        let commit = lib.git.commit("main", &[("a", "1")]);
        let config = b"[submodule \"lib\"]\npath = lib\nurl = ../lib.git\n";
        self.app.git.commit_changes(
            "main",
            "Add",
            &[Change::File(".gitmodules", config), Change::Submodule("lib", &commit)],
        );
        lib
    }

    /// The header `Authorization` of the last fetch of `acme/lib`.
    fn lib_credentials(&self) -> Option<String> {
        self.host.requests(FETCH_LIB).pop().unwrap().headers.remove("authorization")
    }

    async fn own_credentials(&self) -> Option<String> {
        self.connection().remote().await.unwrap().authorization.map(|it| it.0)
    }
}

#[tokio::test]
async fn a_fork_gets_no_token_for_submodules_and_no_branch() {
    let rig = Rig::gitea().await;
    rig.add_lib();
    for (is_fork, head) in [(false, "refs/heads/topic"), (true, "HEAD")] {
        let root = rig.check_out(is_fork).await.unwrap().root;
        assert!(root.join("lib/a").exists());
        assert_eq!(rig.lib_credentials(), rig.own_credentials().await.filter(|_| !is_fork));
        assert_eq!(GitRepository { dir: root.join(".git") }.run(&["rev-parse", "--symbolic-full-name", "HEAD"]), head);
    }
}

#[tokio::test]
async fn an_app_reads_a_submodule_with_the_token_of_the_tenants_own_connected_repository() {
    let rig = Rig::github_app().await;
    let lib = rig.add_lib();
    let connect = async |record: Repository| {
        let sibling = stored(Repository { forge: ForgeKind::Github, ..record }, token("sibling"));
        rig.save(StoredRepositories::put(&sibling.repository.id, &sibling, None)).await;
    };
    connect(record_of(&rig.host.create("acme/unrelated"))).await;
    connect(Repository { tenant: "other".to_owned(), ..record_of(&lib) }).await;
    rig.check_out(false).await.unwrap();
    assert_eq!(rig.lib_credentials(), rig.own_credentials().await);

    rig.host.answer(FETCH_LIB, Reply::status(403));
    let refused = rig.check_out(false).await.err().unwrap();
    assert!(refused.to_string().contains("only if that is a connected repository of the same tenant"), "{refused}");
    rig.host.remove_route(FETCH_LIB);

    connect(record_of(&lib)).await;
    rig.check_out(false).await.unwrap();
    assert_eq!(rig.lib_credentials().unwrap(), "Basic eC1hY2Nlc3MtdG9rZW46c2libGluZw==");
    lib.state().is_deleted = true;
    assert!(matches!(rig.check_out(false).await, Err(UpstreamError::Git(GitError::Failed(_)))));
    rig.host.answer("GET /repos/acme/lib", Reply::status(503));
    assert!(matches!(rig.check_out(false).await, Err(UpstreamError::Git(GitError::Unavailable(_)))));
}

#[tokio::test]
async fn an_lfs_object_that_the_repository_lacks_is_taken_from_the_fork() {
    let rig = Rig::gitea().await;
    let oid = sha256(b"content");
    let pointer = format!("version https://git-lfs.github.com/spec/v1\noid sha256:{oid}\nsize 7\n");
    let commit = rig.app.git.commit("main", &[(".gitattributes", "a filter=lfs"), ("a", &pointer)]);
    rig.app.set_pull(1, "eve", &rig.host.create("eve/app"), "topic", &commit);
    let object = json!({ "oid": oid, "actions": { "download": { "href": format!("{}/object", rig.host.root) } } });
    rig.host.answer("POST /eve/app.git/info/lfs/objects/batch", Reply::json(json!({ "objects": [object] })));
    rig.host.answer("GET /object", Reply::bytes("content"));
    let root = rig.check_out(true).await.unwrap().root;
    assert_eq!(std::fs::read_to_string(root.join("a")).unwrap(), "content");
}
