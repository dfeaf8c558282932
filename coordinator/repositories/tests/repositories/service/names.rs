//! Which stored record a repository gets after renames, removals and the reuse of a name.

use longshore_fake_forge::Dialect;
use longshore_wire::repositories::requests::RepositoryView;
use serde_json::json;

use super::{World, assert_refused, path};

#[tokio::test]
async fn a_renamed_repository_keeps_its_record_even_after_it_was_removed() {
    let world = World::start(Dialect::Gitea).await;
    let first = world.connect(json!({})).await;
    world.fleet.delete(&path(&first, "")).await.ok();
    world.app.rename("acme/new");
    let second = world.connect(json!({})).await;
    assert_eq!((&second.id, second.label(), &second.url), (&first.id, &*first.name, &world.app.url()));
    assert_eq!(second.former_names, [first.name]);
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_name_that_another_repository_has_taken_needs_the_admins_consent() {
    let world = World::start(Dialect::Gitea).await;
    let first = world.connect(json!({})).await;
    world.app.rename("acme/new");
    let namesake = world.host.create("acme/app");
    let refused = world.add(&namesake, json!({})).await;
    let new_name = first.name.replace("/app", "/new");
    assert_refused(
        &refused,
        &format!("is not the repository that was connected under this name, which is now {new_name};"),
    );
    assert_eq!(world.view(&first).await.repository.url, world.app.url());

    let added: RepositoryView = world.add(&namesake, json!({ "reuse_name": true })).await.ok().parse();
    assert_eq!(added.repository.label(), format!("{}~2", first.name));
    let other: RepositoryView = world.add(&world.host.create("acme/other"), json!({})).await.ok().parse();
    assert_eq!(other.repository.label, None);
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_plain_remote_can_take_over_only_a_connected_record() {
    let world = World::start(Dialect::Gitea).await;
    let first = world.connect(json!({})).await;
    world.fleet.delete(&path(&first, "")).await.ok();
    let refused = world.add(&world.app, json!({ "forge": "git" })).await;
    assert_refused(&refused, "cannot be verified without its Git host's API, and may not be the repository");
    assert_refused(&refused, "under this name; if you trust");
    world.connect(json!({})).await;
    assert_eq!(world.connect(json!({ "forge": "git" })).await.id, first.id);
    let other: RepositoryView =
        world.add(&world.host.create("acme/other"), json!({ "forge": "git" })).await.ok().parse();
    assert_ne!(other.repository.id, first.id);
    world.fleet.check_and_stop().await;
}
