//! Signing in with an account at the Git host.

use longshore_coordinator_repositories::forges::{ForgeError, SignInApps};
use longshore_documents::accounts::Right;
use longshore_fake_forge::{Dialect, FakeForge, Reply};
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::requests::RepositoryView;
use serde_json::json;

use super::{World, assert_refused, path};
use crate::secrets_key;

const TOKEN: &str = "POST /login/oauth/access_token";

#[tokio::test]
async fn a_person_gets_the_rights_that_the_git_host_gives_them() {
    let world = World::start(Dialect::Gitea).await;
    let mut repositories = Vec::new();
    for (name, pull, push) in [("acme/written", true, true), ("acme/read", true, false), ("acme/hidden", false, false)]
    {
        let hosted = world.host.create(name);
        hosted.state().about["permissions"] = json!({ "pull": pull, "push": push });
        repositories.push(world.add(&hosted, json!({})).await.ok().parse::<RepositoryView>().repository);
    }
    let other_host = FakeForge::start(Dialect::Gitea).await;
    let url = format!("{}/acme/written.git", other_host.root);
    repositories.push(Repository { id: "elsewhere".to_owned(), url, ..repositories[0].clone() });
    let credentials = json!({ "client_id": "our id", "client_secret": "secret" });
    let set = world.fleet.put(&path(&repositories[0], "/sign-in"), &credentials).await.ok().json();
    assert_eq!(set, json!({ "forge": world.host.root, "redirect_uri": world.fleet.url("/signed-in") }));

    let app = world.documents::<SignInApps>().await.remove(0);
    let query =
        "client_id=our%20id&redirect_uri=%2Fback&response_type=code&state=s&scope=read%3Auser%20read%3Arepository";
    assert_eq!(app.authorize_url("/back", "s"), format!("{}/login/oauth/authorize?{query}", world.host.root));
    let sign_in = async || app.person("code", "/back", repositories.clone(), &secrets_key()).await;
    world.host.answer(TOKEN, Reply::json(json!({ "error": "bad_code" })));
    assert_fails!(sign_in().await, ForgeError::Rejected(_), "bad_code");
    world.host.answer(TOKEN, Reply::json(json!({ "access_token": "personal" })));
    world.host.answer("GET /user", Reply::json(json!({ "login": "ada" })));
    let person = sign_in().await.unwrap();
    let rights = [(repositories[0].id.clone(), Right::Write), (repositories[1].id.clone(), Right::Read)];
    assert_eq!((person.login.as_str(), person.rights), ("ada", rights.into()));
    assert_eq!(world.host.requests(TOKEN)[0].json()["client_secret"], "secret");
    assert_eq!(world.host.requests("GET /user")[0].header("authorization"), Some("Bearer personal"));
    world.host.answer("GET /repos/acme/read", Reply::status(503));
    assert_fails!(sign_in().await, ForgeError::Unavailable(_), "");

    let plain = world.connect(json!({ "forge": "git" })).await;
    assert_refused(&world.fleet.put(&path(&plain, "/sign-in"), &credentials).await, "does not support sign-in");
    world.fleet.check_and_stop().await;
}
