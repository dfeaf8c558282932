//! How the reporter empties the outbox.

use std::time::Duration;

use longshore_documents::repositories::{CommitState, Status, Tip};
use longshore_driver::queue::{Consumer as _, NextPass};
use longshore_fake_forge::Reply;
use longshore_pipeline::EventName;
use longshore_protocol::RunId;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::batch::{Batch, RunRow};
use longshore_storage::store::documents::DocumentChanges;
use longshore_wire::repositories::note::Topic;
use longshore_wire::repositories::trigger::Trigger;
use serde_json::json;
use tokio::time::Instant;

use super::{Rig, assert_due, deadline_of};
use crate::reporter::Reporter;

const SET: &str = "POST /repos/acme/app/statuses/*";

impl Rig {
    /// Appends statuses to an empty outbox, and makes a pass.
    async fn report(&self, statuses: Vec<Status>) -> NextPass {
        let queue = |(n, status): (usize, Status)| status.queue_for_event(&self.repository.id, 1, n, wall_ms());
        self.save(statuses.into_iter().enumerate().flat_map(queue).collect()).await;
        let connection = self.connection();
        Reporter::new(self.service(), &self.repository, &self.upstream(&connection)).pass().await
    }

    /// The statuses that were sent since the last call, as `CONTEXT: STATE: DESCRIPTION`.
    fn take_sent(&self) -> Vec<String> {
        let sent = std::mem::take(&mut self.app.state().statuses);
        sent.iter()
            .map(|it| ["context", "state", "description"].map(|key| it[key].as_str().unwrap()).join(": "))
            .collect()
    }
}

fn status(commit: &str, branch: &str, order: u64, state: CommitState) -> Status {
    let trigger = Trigger { order, ..Trigger::new(EventName::Push, format!("refs/heads/{branch}"), commit.to_owned()) };
    Status { context: "ci".to_owned(), page: "/page".to_owned(), ..Status::of_file("id", &trigger, "", state, "Text") }
}

#[tokio::test]
async fn statuses_are_sent_in_order_and_then_leave_the_outbox() {
    let rig = Rig::gitea().await;
    let commit = rig.app.git.commit("main", &[]);
    let start = Instant::now();
    let next =
        rig.report([CommitState::Running, CommitState::Passed].map(|it| status(&commit, "main", 1, it)).into()).await;
    assert_due(deadline_of(next), start, Duration::from_mins(5));
    assert_eq!(rig.app.state().statuses[0]["target_url"], "url/page");
    assert_eq!(rig.take_sent(), ["ci: pending: Text", "ci: success: Text"]);
    assert!(rig.outbox().await.is_empty());
}

#[tokio::test]
async fn a_status_that_the_host_will_never_take_is_dropped_with_a_note() {
    let rig = Rig::gitea().await;
    let commit = rig.app.git.commit("main", &[]);
    rig.host.answer(SET, Reply::status(422));
    rig.report([&commit, &"1".repeat(40)].map(|it| status(it, "main", 1, CommitState::Passed)).into()).await;
    assert!(rig.outbox().await.is_empty());
    assert!(
        rig.note(Topic::Refused).await.starts_with(&format!("commit {} did not get its status `ci`", &commit[..10]))
    );
    assert_eq!(rig.note(Topic::Gone).await, "the Git host no longer has commit 1111111111, which gets no status");
}

#[tokio::test]
async fn a_commit_on_which_the_host_fails_delays_only_its_own_statuses() {
    let rig = Rig::gitea().await;
    let [bad, good] = [(); 2].map(|()| rig.app.git.commit("main", &[]));
    let route = format!("POST /repos/acme/app/statuses/{bad}");
    rig.host.answer(&route, Reply::status(500));
    // The failing commit fills more than one page of the outbox.
    let mut statuses = vec![status(&bad, "main", 1, CommitState::Running); 101];
    statuses.push(status(&good, "main", 2, CommitState::Passed));
    assert!(matches!(rig.report(statuses).await, NextPass::NotBefore(_)));
    assert_eq!(rig.take_sent(), ["ci: success: Text"]);
    assert_eq!((rig.host.requests(&route).len(), rig.outbox().await.len()), (1, 101));
    assert!(rig.note(Topic::Statuses).await.contains("500"));
}

#[tokio::test]
async fn a_pass_ends_at_an_outage_or_after_many_failing_commits() {
    for (code, requests) in [(503, 1), (500, 11)] {
        let rig = Rig::gitea().await;
        rig.host.answer(SET, Reply::status(code));
        rig.host.answer("GET /repos/acme/app/git/commits/*", Reply::status(200));
        rig.report((0..12).map(|n| status(&n.to_string(), "main", 1, CommitState::Passed)).collect()).await;
        assert_eq!((rig.host.requests(SET).len(), rig.outbox().await.len()), (requests, 12));
    }
}

#[tokio::test]
async fn the_unfinished_run_of_another_branch_counts_while_that_branch_exists() {
    let rig = Rig::gitea().await;
    let commit = rig.app.git.commit("main", &[]);
    rig.report(vec![status(&commit, "other", 1, CommitState::Running)]).await;
    for (missing, shown) in [(false, "ci: pending: Text (branch other)"), (true, "ci: success: Text")] {
        let mut changes = DocumentChanges::new();
        Tip { missing, ..Tip::new("refs/heads/other", &commit) }.save(&rig.repository.id, &mut changes);
        rig.save(changes).await;
        rig.report(vec![status(&commit, "main", 2, CommitState::Passed)]).await;
        assert_eq!(rig.take_sent().pop().unwrap(), shown);
    }
}

#[tokio::test]
async fn a_status_is_combined_only_with_those_of_its_commit_and_name() {
    let rig = Rig::gitea().await;
    let [commit, other] = [(); 2].map(|()| rig.app.git.commit("main", &[]));
    let late = |commit| status(commit, "main", 1, CommitState::Passed);
    let mut of_earlier_release = late(&commit);
    of_earlier_release.origin.reference.clear();
    let other_name = Status { context: "docs".to_owned(), ..late(&commit) };
    let failed = status(&commit, "main", 2, CommitState::Failed);
    rig.report(vec![failed, late(&commit), late(&other), other_name, of_earlier_release]).await;
    let expected = ["ci: failure", "ci: failure", "ci: success", "docs: success", "ci: success"];
    assert_eq!(rig.take_sent(), expected.map(|start| format!("{start}: Text")));
}

#[tokio::test]
async fn a_new_event_replaces_the_statuses_of_the_steps_of_an_earlier_one() {
    let rig = Rig::gitea().await;
    let [commit, other] = [(); 2].map(|()| rig.app.git.commit("main", &[]));
    let step = |commit, name: &str| status(commit, "main", 1, CommitState::Failed).for_step(&name.into());
    rig.report(vec![step(&commit, "old"), step(&other, "elsewhere")]).await;
    rig.take_sent();
    rig.report(vec![status(&commit, "main", 2, CommitState::Passed)]).await;
    let inherited = "ci / old: success: Not a step of the newest run, which has passed";
    assert_eq!(rig.take_sent(), [inherited, "ci: success: Text"]);
}

#[tokio::test]
async fn a_failed_run_from_before_claims_were_stored_still_counts() {
    for (order, shown) in [("0", "ci: failure: Failed (branch old)"), ("1", "ci: success: Text")] {
        let rig = Rig::gitea().await;
        let commit = rig.app.git.commit("main", &[]);
        let labels = json!({
            "longshore.repository": rig.repository.label(), "longshore.status": "ci", "longshore.order": order,
            "commit": commit, "branch": "old",
        });
        let summary = json!({
            "run": RunId::new(), "name": "p", "tenant": "team", "labels": labels, "submitted_at_ms": 0,
            "outcome": "failed", "cancelling": false, "steps_total": 0, "steps_settled": 0,
        });
        let summary = serde_json::from_value(summary).unwrap();
        let runs = vec![RunRow { change: 1, summary, pipeline_hash: "hash".to_owned(), done: true }];
        rig.service().store.save(rig.epoch, &Batch { runs, ..Batch::default() }).await.unwrap();
        rig.report(vec![status(&commit, "main", 2, CommitState::Passed)]).await;
        assert_eq!(rig.take_sent(), [shown]);
    }
}
