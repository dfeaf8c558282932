use longshore_documents::sandboxes::Container;

use super::*;
use crate::fixtures::{MEMORY_BYTES, planner};

/// Equips the image `i` for a caller who may also submit runs.
async fn equipped(sandboxes: &Sandboxes, extras: Value) -> Result<Template, SandboxError> {
    let mut by = Caller::acting_for("acme");
    by.grant.scopes.insert(Scope::Submit);
    Ok(sandboxes.equipped(&by, "i", &serde_json::from_value(extras).unwrap()).await?.0)
}

async fn container(sandboxes: &Sandboxes, extras: Value) -> Container {
    equipped(sandboxes, extras).await.unwrap().container
}

#[tokio::test]
async fn plain_extras_change_the_main_container_without_adding_a_member() {
    let (sandboxes, _dir) = planner().await;
    assert!(container(&sandboxes, json!({})).await.equipment.is_empty());
    let caches = json!([{ "path": "/c", "key": "k" }]);
    let extras =
        json!({ "memory_bytes": 7, "cpus": 0.5, "grows": true, "pool": "p", "shm_bytes": 9, "caches": caches });
    let Container { memory_bytes, cpus, equipment, .. } = container(&sandboxes, extras).await;
    assert_eq!((memory_bytes, cpus, equipment.grows), (7, Some(0.5), true));
    assert_eq!((equipment.pool.unwrap().as_str(), equipment.shape.shm_bytes), ("p", Some(9)));
    assert_eq!((equipment.shape.caches.len(), equipment.members.len()), (1, 0));

    let with_gpus = container(&sandboxes, json!({ "gpus": 2 })).await.equipment;
    assert_eq!((with_gpus.shape.gpus, with_gpus.members.len()), (2, 1));
}

#[tokio::test]
async fn a_service_main_replaces_the_template_and_other_services_do_not() {
    let (sandboxes, _dir) = planner().await;
    let main = json!({ "image": "own", "mem_limit": "64m", "cpus": 2, "pids_limit": 50, "user": "app" });
    let replaced = equipped(&sandboxes, json!({ "services": { "main": main } })).await.unwrap();
    let Container { image, memory_bytes, cpus, equipment, .. } = replaced.container;
    assert_eq!((image.as_str(), memory_bytes, cpus, equipment.pids), ("own", 64 << 20, Some(2.0), Some(50)));
    assert_eq!(replaced.settings.user.as_deref(), Some("app"));
    assert_eq!(equipment.forbids_sudo, !equipment.shape.sudo);

    for entrypoint in [false, true] {
        let extras = json!({ "entrypoint": entrypoint, "services": { "db": { "image": "db" } } });
        let kept = equipped(&sandboxes, extras).await.unwrap();
        assert_eq!((kept.container.image.as_str(), kept.settings.like_docker), ("i", entrypoint));
        let [db] = &kept.container.equipment.services[..] else { panic!("one service") };
        assert_eq!(db.resources.memory_bytes, Some(MEMORY_BYTES));
    }
}

#[tokio::test]
async fn a_docker_engine_gets_as_much_memory_as_its_sandbox() {
    let (sandboxes, _dir) = planner().await;
    let services = json!({ "main": { "image": "i", "mem_limit": "64m" }, "db": { "image": "db" } });
    for (mut extras, image) in [(json!({ "docker": true }), "docker:dind"), (json!({ "docker_image": "own" }), "own")] {
        extras["services"] = services.clone();
        let equipment = container(&sandboxes, extras).await.equipment;
        let got: Vec<_> = equipment.services.iter().map(|it| (it.image.as_str(), it.resources.memory_bytes)).collect();
        assert_eq!(got, [("db", Some(MEMORY_BYTES)), (image, Some(64 << 20))]);
    }
}

#[tokio::test]
async fn extras_that_contradict_each_other_or_lack_their_project_are_invalid() {
    let (sandboxes, _dir) = planner().await;
    let db = |service: Value| json!({ "db": service });
    for (extras, reason) in [
        (json!({ "compose": "c", "dockerfile": "d" }), "`compose` excludes"),
        (json!({ "compose": "c", "entrypoint": true }), "`compose` excludes"),
        (json!({ "compose": "c", "services": db(json!({})) }), "`compose` excludes"),
        (json!({ "main": "m" }), "`main` needs `compose`"),
        (json!({ "dockerfile": "d", "services": { "main": {} } }), "a service `main` excludes"),
        (json!({ "compose": "c", "main": "m" }), "need a `project`"),
        (json!({ "dockerfile": "d" }), "need a `project`"),
        (json!({ "services": db(json!({ "image": "i", "volumes": ["./a:/a"] })) }), "need a `project`"),
        (json!({ "compose": "c", "project": "p" }), "was not uploaded"),
    ] {
        let refused = equipped(&sandboxes, extras.clone()).await;
        assert!(matches!(&refused, Err(SandboxError::Invalid(it)) if it.contains(reason)), "{extras}: {refused:?}");
    }
}

#[tokio::test]
async fn a_pool_and_caches_need_the_scope_submit() {
    let (sandboxes, _dir) = planner().await;
    for extras in [json!({ "pool": "p" }), json!({ "caches": [{ "path": "/c", "key": "k" }] })] {
        let extras = serde_json::from_value(extras).unwrap();
        let refused = sandboxes.equipped(&Caller::acting_for("acme"), "i", &extras).await.map(drop);
        assert!(matches!(refused, Err(SandboxError::Service(ServiceError::Forbidden(Scope::Submit)))), "{refused:?}");
    }
}
