//! What the checks of a GitHub App quote from a run.

use longshore_memory_fleet::eventually;

use crate::world::{FILE, World};

impl World {
    /// Waits until a check has ended, and returns its Markdown after the link.
    async fn summary(&self, name: &str) -> String {
        eventually(&format!("the check `{name}` has ended"), async || {
            let state = self.app.state();
            let check = state.checks.iter().rfind(|it| it["name"] == name && it["status"] == "completed")?;
            Some(check["output"]["summary"].as_str()?.split_once("\n\n\n")?.1.to_owned())
        })
        .await
    }
}

#[tokio::test]
async fn a_check_quotes_the_logs_of_failed_steps_and_the_summaries_of_its_own_steps() {
    let world = World::github_app().await;
    let file = "
name: ci
on: push
statuses: steps
steps:
- {name: good, image: i, run: 'echo unseen; echo -n All well > $LONGSHORE_SUMMARY'}
- {name: bad, image: i, needs: [good], run: 'echo the cause; false'}
";
    world.push("main", &[(FILE, file)]).await;
    let failure = "### `bad` failed\n\n    the cause\n\n";
    let summary = "### `good`\n\nAll well\n\n";
    assert_eq!(world.summary("longshore/ci (push)").await, format!("{failure}{summary}"));
    assert_eq!(world.summary("longshore/ci (push) / bad").await, failure);
    assert_eq!(world.summary("longshore/ci (push) / good").await, summary);
    world.fleet.check_and_stop().await;
}
