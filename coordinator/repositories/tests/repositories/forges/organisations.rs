//! Listing an organisation, for which the kind of host is detected.

use longshore_coordinator_repositories::forges::repositories_of;
use longshore_fake_forge::{Dialect, FakeForge, Reply};
use longshore_wire::repositories::Access;
use serde_json::json;

use super::{github_app, token};

#[tokio::test]
async fn an_organisation_is_listed_without_its_archived_repositories() {
    for (dialect, access, route, key) in [
        (Dialect::Gitea, token(), "GET /orgs/acme/repos", None),
        (Dialect::GitHub, token(), "GET /orgs/acme/repos", None),
        (Dialect::GitHub, github_app(), "GET /installation/repositories", Some("repositories")),
    ] {
        let host = FakeForge::start(dialect).await;
        host.list(route, key, vec![json!({ "name": "app" }), json!({ "name": "old", "archived": true })]);
        let listed = repositories_of(&format!("{}/acme/", host.root), None, access).await;
        assert_eq!(listed.unwrap(), [format!("{}/acme/app.git", host.root)]);
    }
}

#[tokio::test]
async fn an_organisation_that_cannot_be_listed_says_why() {
    let host = FakeForge::start(Dialect::Gitea).await;
    let error = async |access| repositories_of(&format!("{}/acme", host.root), None, access).await.unwrap_err();
    assert!(error(token()).await.contains("no such organisation"));
    assert!(error(Access::None).await.contains("it needs a token"));
    host.answer("GET /version", Reply::status(401));
    assert!(error(token()).await.contains("refuses the token"));
    host.answer("GET /version", Reply::bytes("<html>"));
    assert!(error(token()).await.contains("it needs a token"), "a server without a known API is a plain remote");
}
