//! The overview of the default branch, and its schedules.

use std::time::Duration;

use longshore_documents::repositories::Overviews;
use longshore_driver::queue::Consumer as _;
use longshore_fake_forge::Reply;
use longshore_pipeline::EventName;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::Collection as _;
use longshore_wire::repositories::Overview;
use tokio::time::Instant;

use super::{Rig, deadline_of, pipeline};
use crate::watcher::Watcher;

const TWO_SCHEDULES: &str = "{schedule: [{cron: '0 0 1 1 *'}, {cron: '0 0 1 7 *'}]}";

impl Rig {
    async fn overview(&self) -> Overview {
        self.documents::<Overviews>().await.remove(0)
    }

    /// Makes the first schedule of the first file due at this time.
    async fn set_due(&self, due_at_ms: u64) {
        let mut overview = self.overview().await;
        overview.pipelines[0].timers[0].due_at_ms = Some(due_at_ms);
        self.save(Overviews::put(&self.repository.id, &overview, None)).await;
    }
}

#[tokio::test]
async fn the_overview_describes_the_files_of_the_default_branch_while_that_exists() {
    let rig = Rig::gitea().await;
    let without_on = "{name: p, steps: [{name: a, image: i, run: x}]}";
    let files =
        [(".longshore/a.yaml", &*pipeline("manual")), (".longshore/b.yaml", without_on), (".longshore/c.yaml", "{")];
    let commit = rig.app.git.commit("main", &files);
    rig.watch().await;
    let overview = rig.overview().await;
    assert_eq!((&*overview.default_branch, overview.commit), ("main", Some(commit)));
    let found: Vec<_> =
        overview.pipelines.iter().map(|it| (&*it.file, it.manual.is_some(), it.problem.is_some())).collect();
    assert_eq!(found, [("a.yaml", true, false), ("b.yaml", false, true), ("c.yaml", false, true)]);

    rig.app.git.delete_ref("main");
    rig.watch().await;
    assert_eq!(rig.overview().await, Overview { default_branch: "main".to_owned(), ..Overview::default() });
}

#[tokio::test]
async fn a_due_schedule_fires_once_even_if_its_file_has_a_new_commit() {
    let rig = Rig::gitea().await;
    rig.app.git.commit(
        "main",
        &[(".longshore/a.yaml", &pipeline(TWO_SCHEDULES)), (".longshore/b.yaml", &pipeline(TWO_SCHEDULES))],
    );
    assert_eq!(rig.watch().await.len(), 1, "only the push has an event");
    let before = rig.overview().await.pipelines;
    rig.set_due(wall_ms() - 1).await;
    let commit = rig.app.git.commit("main", &[]);
    let [_, event] = &rig.watch().await[..] else { panic!("the push and one schedule have an event") };
    assert_eq!((event.event, event.file.as_deref(), &event.commit), (EventName::Schedule, Some("a.yaml"), &commit));
    assert_eq!(rig.overview().await.pipelines, before);
}

#[tokio::test]
async fn the_watcher_wakes_for_the_next_schedule() {
    let mut rig = Rig::gitea().await;
    rig.repository.poll_ms = 60_000;
    rig.app.git.commit("main", &[(".longshore/a.yaml", &pipeline(TWO_SCHEDULES))]);
    rig.watch().await;
    let start = Instant::now();
    rig.set_due(wall_ms() + 25_000).await;
    let connection = rig.connection();
    let upstream = rig.upstream(&connection);
    let next = Watcher::load(rig.service(), &rig.repository, &upstream).await.unwrap().pass().await;
    let wait = deadline_of(next) - start;
    assert!(wait.abs_diff(Duration::from_secs(25)) < Duration::from_secs(3), "{wait:?}");
}

#[tokio::test]
async fn a_repository_counts_as_private_once_the_host_hides_it_but_not_during_an_outage() {
    let rig = Rig::gitea().await;
    rig.host.answer("GET /repositories/1", Reply::status(404));
    let mut private = rig.app.state().about.clone();
    private["private"] = true.into();
    for (reply, is_private) in [(Reply::json(private), true), (Reply::status(503), false), (Reply::status(404), true)] {
        rig.watch().await;
        assert!(!rig.overview().await.is_private);
        rig.host.answer("GET /repos/acme/app", reply);
        rig.watch().await;
        assert_eq!(rig.overview().await.is_private, is_private);
        rig.host.remove_route("GET /repos/acme/app");
    }
}
