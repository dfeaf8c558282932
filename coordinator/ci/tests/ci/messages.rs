//! What a team's chat is told about a pipeline file that cannot run.

use longshore_fake_forge::Reply;
use longshore_memory_fleet::eventually;
use serde_json::json;

use crate::world::{FILE, PUSH, World};

const GOOD: &str = "{name: ci, on: push, steps: [{name: a, image: i, run: 'true'}]}";

impl World {
    /// The fake Git host also stands in for the chat.
    async fn with_chat() -> Self {
        let world = Self::gitea().await;
        world.host.answer("POST /chat", Reply::status(200));
        let url = format!("{}/chat", world.host.root);
        let hook = json!({ "url": url, "events": ["branch.failed", "branch.fixed"], "format": "slack" });
        world.fleet.post("/v1/webhooks", &hook).await.ok();
        world
    }

    /// Waits for the chat's message with this number, which must be its last.
    async fn message(&self, number: usize) -> String {
        let arrived = async || Some(self.host.requests("POST /chat")).filter(|all| all.len() >= number);
        let all = eventually(&format!("message {number} has arrived"), arrived).await;
        assert_eq!(all.len(), number);
        all[number - 1].json()["text"].as_str().unwrap().to_owned()
    }

    /// Pushes a file to `main`, and returns the link of its final status.
    async fn link_after(&self, path: &str, content: &str) -> String {
        let commit = self.push("main", &[(path, content)]).await.commit;
        self.verdict(&commit, PUSH).await;
        self.statuses(&commit, PUSH, 1).await.last().unwrap()["target_url"].as_str().unwrap().to_owned()
    }
}

#[tokio::test]
async fn a_file_with_an_error_makes_the_branch_red_until_it_is_repaired() {
    let world = World::with_chat().await;
    world.link_after(FILE, GOOD).await;
    let link = world.link_after(FILE, "on: [push]\nstpes: []\n").await;
    world.push_with_message("Not a repair [skip ci]", "README", "1").await;
    world.link_after("README", "2").await;
    let red = world.message(1).await;
    let name = world.view().await.repository.name;
    assert!(red.contains(&format!("main of {name} is red: <{link}|ci.yaml> cannot run")), "{red}");
    assert!(red.contains("stpes"), "{red}");

    let link = world.link_after(FILE, GOOD).await;
    assert!(world.message(2).await.contains(&format!("<{link}|ci #2> is green again on main")));
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_repair_is_told_although_only_another_file_runs() {
    let world = World::with_chat().await;
    world.push("main", &[(FILE, GOOD), (".longshore/review.yaml", "stpes: []\n")]).await;
    assert!(world.message(1).await.contains("|review.yaml> cannot run"));
    world.push("main", &[(".longshore/review.yaml", &GOOD.replace("push", "pull_request"))]).await;
    assert!(world.message(2).await.contains("|review.yaml> no longer has an error on main"));
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_file_with_an_error_stays_red_when_a_push_does_not_match_its_paths() {
    let world = World::with_chat().await;
    let good = GOOD.replace("push", "{push: {paths: [src]}}");
    world.push("main", &[(FILE, &good.replace("run:", "needs: [missing], run:")), ("src/a", "1")]).await;
    let words = world.push("main", &[("README", "1")]).await;
    assert_eq!(world.verdict(&words.commit, PUSH).await, "failure");
    assert!(world.message(1).await.contains("ci.yaml> cannot run"));
    let repair = world.push("main", &[(FILE, &good)]).await;
    assert_eq!(world.verdict(&repair.commit, PUSH).await, "success");
    assert!(world.message(2).await.contains("is green again"));
    world.fleet.check_and_stop().await;
}
