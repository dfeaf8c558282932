use tokio::time::advance;

use super::*;
use crate::fixtures::launch;

fn add(spares: &Spares, template: &str) -> RunId {
    let run = RunId::new();
    spares.of(&launch(template), |stock| stock.runs.push_back((Instant::now(), run))).unwrap();
    run
}

fn is_in_use(spares: &Spares, template: &str) -> bool {
    spares.of(&launch(template), |stock| stock.is_in_use).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_request_takes_the_oldest_spare_that_is_younger_than_90_seconds() {
    let spares = Spares::default();
    assert_eq!(spares.take(&launch("t")), (None, vec![]));
    assert!(!is_in_use(&spares, "t"));
    let [first, second] = [add(&spares, "t"), add(&spares, "t")];
    advance(Duration::from_millis(89_999)).await;
    let third = add(&spares, "t");
    assert_eq!(spares.count(), 3);
    assert_eq!(spares.take(&launch("t")), (Some(first), vec![]));
    assert!(is_in_use(&spares, "t"));

    advance(Duration::from_millis(1)).await;
    assert_eq!(spares.count(), 1);
    assert_eq!(spares.take(&launch("t")), (Some(third), vec![second]));
}

#[tokio::test(start_paused = true)]
async fn a_template_is_forgotten_after_90_seconds_or_behind_32_others() {
    let spares = Spares::default();
    spares.take(&launch("idle"));
    advance(Duration::from_secs(90)).await;
    let idle = add(&spares, "idle");
    assert_eq!(spares.take(&launch("oldest")), (None, vec![idle]));
    let oldest = add(&spares, "oldest");
    for number in 1..32 {
        assert_eq!(spares.take(&launch(&number.to_string())), (None, vec![]));
    }
    assert_eq!(spares.take(&launch("32")), (None, vec![oldest]));

    add(&spares, "32");
    spares.clear();
    assert_eq!(spares.count(), 0);
}
