//! Who sees a repository's problems and jobs.

use longshore_documents::accounts::Right;
use longshore_documents::repositories::{NoteKey, Notes, RunnersViews, note_changes};
use longshore_fake_forge::Dialect;
use longshore_service::caller::{Caller, KnownBy};
use longshore_storage::store::documents::Collection as _;
use longshore_wire::repositories::Repository;
use longshore_wire::repositories::note::{Note, Topic};
use longshore_wire::repositories::runners::{RunnerSettings, RunnersView};
use serde_json::json;

use super::World;
use crate::reading;

#[tokio::test]
async fn a_visitor_who_only_reads_sees_neither_notes_nor_jobs() {
    let mut world = World::start(Dialect::Gitea).await;
    let repository = world.connect(json!({})).await;
    let expired = Note { topic: Topic::Gone, message: String::new(), at_ms: 0, lasts: false };
    let mut documents = Notes::put(NoteKey { repository: &repository.id, topic: Topic::Gone }, &expired, None);
    documents.extend(note_changes(Topic::Deleted, &repository.id, Some("current")));
    documents.extend(RunnersViews::put(&repository.id, &RunnersView::default(), None));
    world.store(documents).await;

    let repositories = reading(&world.fleet.site().database());
    let visitor = |right: Right| Caller::visitor(String::new(), KnownBy::Session, right.scopes(), [].into());
    for (caller, has_runners, notes, shows_jobs) in [
        (Caller::acting_for("team"), true, 1, true),
        (visitor(Right::Write), false, 1, false),
        (visitor(Right::Read), true, 0, false),
    ] {
        let repository = Repository { runners: has_runners.then(RunnerSettings::default), ..repository.clone() };
        let view = repositories.view_of(&caller, repository).await.unwrap();
        assert_eq!((view.notes.len(), view.jobs.is_some()), (notes, shows_jobs), "{caller:?}");
    }
    world.fleet.check_and_stop().await;
}
