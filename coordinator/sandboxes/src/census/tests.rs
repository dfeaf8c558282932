use longshore_protocol::features::Service;

use super::*;
use crate::fixtures::{load, record, running, stopped, stored};
use crate::table::Table;

#[tokio::test]
async fn paused_sandboxes_give_way_only_if_the_others_leave_enough_memory() {
    let named = |id: &str, state| Record { id: id.to_owned(), ..record(state) };
    let mut with_service = named("c", stopped(0));
    with_service.container.equipment.services.push(Service::docker());
    let records = vec![named("a", running(u64::MAX)), named("b", stopped(0)), with_service, named("d", stored(0))];
    let sandboxes = load(&Table::default(), records).await;
    let census = Census::default();
    let mut counted: Vec<_> = sandboxes.iter().map(|sandbox| census.count(sandbox, 30)).collect();
    let evictable = |worker: &str, wanted| -> Vec<String> {
        census.evictable(&worker.parse().unwrap(), 100, wanted).iter().map(|it| it.record().id.clone()).collect()
    };
    assert_eq!((census.running(), census.paused()), (1, 3));
    assert_eq!([evictable("old", 40), evictable("old", 41), evictable("new", 0)], [vec!["b"], vec![], vec![]]);

    counted.remove(0);
    assert_eq!((census.running(), census.paused()), (0, 3));
    assert_eq!([evictable("old", 70), evictable("old", 71)], [vec!["b"], vec![]]);
    counted.clear();
    assert_eq!((census.paused(), evictable("old", 0).len()), (0, 0));
}
