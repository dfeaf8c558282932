//! The documents of formats 12 and 13 can be read without loss. The fixtures have rows of the table `documents`, copied
//! from a coordinator while it served a real Gitea.

use longshore_documents::repositories::{CacheEntries, RunnersViews, TakenJobs};
use longshore_storage::store::documents::Collection;
use serde_json::Value;

use crate::layers::Layers;
use crate::runner::Records;

fn check<C: Collection>(fixture: &Value) {
    for stored in fixture[C::KIND.word()].as_array().unwrap() {
        let read: C::Value = serde_json::from_value(stored.clone()).unwrap();
        assert_eq!(serde_json::to_value(read).unwrap(), *stored);
    }
}

#[test]
fn format_12_has_runners_layers_queued_jobs_and_taken_jobs() {
    let fixture = serde_json::from_str(include_str!("../fixtures/format-12.json")).unwrap();
    check::<Records>(&fixture);
    check::<Layers>(&fixture);
    check::<RunnersViews>(&fixture);
    check::<TakenJobs>(&fixture);
}

#[test]
fn format_13_has_the_entries_of_actions_cache() {
    check::<CacheEntries>(&serde_json::from_str(include_str!("../fixtures/format-13.json")).unwrap());
}
