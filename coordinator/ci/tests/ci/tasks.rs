//! The tasks of a repository follow its stored record.

use longshore_documents::secrets::{SecretSource, SecretsKey};
use longshore_memory_fleet::until;
use serde_json::json;

use crate::world::{FILE, World};

const PIPELINE: &str = "{name: ci, on: push, steps: [{name: a, image: i, run: 'true'}]}";

#[tokio::test]
async fn new_settings_take_effect_with_the_same_mirror_and_a_removal_deletes_it() {
    let world = World::gitea().await;
    world.push("main", &[(FILE, PIPELINE)]).await;
    let mark = world.fleet.dir().join("mirrors").join(&world.id).join("mark");
    std::fs::write(&mark, "").unwrap();
    let request = json!({ "url": world.app.url(), "access": { "token": "renewed" } });
    world.fleet.post("/v1/repositories", &request).await.ok();
    until("the new token is in use", async || {
        let requests = world.host.requests("GET /acme/app.git/info/refs");
        // Connecting has sent one such request itself.
        let renewed = requests.iter().filter(|it| it.header("authorization") != requests[0].header("authorization"));
        renewed.count() > 1
    })
    .await;
    assert!(mark.exists());
    world.fleet.delete(&world.path("")).await.ok();
    until("the mirror is deleted", async || !mark.exists()).await;
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_rename_is_stored_and_the_runs_keep_their_label() {
    let world = World::gitea().await;
    let before = world.run(&world.push("main", &[(FILE, PIPELINE)]).await).await.summary;
    world.app.rename("acme/new");
    let after = world.run(&world.push("main", &[]).await).await.summary;
    until("the new address is stored", async || world.view().await.repository.url == world.app.url()).await;
    assert_eq!(after.labels["longshore.repository"], before.labels["longshore.repository"]);
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_token_under_another_key_leaves_a_note() {
    let mut world = World::gitea().await;
    world.fleet.reconfigure(|config, _| config.secrets = SecretSource::Stored(SecretsKey::new(&[b'x'; 32]).unwrap()));
    world.fleet.restart_coordinator().await;
    let is_noted = async || world.view().await.notes.iter().any(|note| note.message.contains("another --secrets-key"));
    until("the repository has a note", is_noted).await;
    world.fleet.check_and_stop().await;
}
