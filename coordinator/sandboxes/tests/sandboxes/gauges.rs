//! What the metrics say about sandboxes.

use longshore_memory_fleet::until;
use metrics_exporter_prometheus::PrometheusBuilder;
use serde_json::json;

use crate::support::{builder, plain};

#[tokio::test]
async fn the_leader_counts_running_paused_and_spare_sandboxes_and_a_former_leader_counts_none() {
    // The whole fleet runs on this thread, so other tests do not reach this recorder.
    let recorder = PrometheusBuilder::new().build_recorder();
    let _installed = metrics::set_default_local_recorder(&recorder);
    let has = |line: &str| recorder.handle().render().lines().any(|it| it == line);
    let counts_are = |counts: [u32; 3]| {
        let mut states = ["running", "paused", "spare"].into_iter().zip(counts);
        states.all(|(state, count)| has(&format!("longshore_sandboxes{{state=\"{state}\"}} {count}")))
    };
    let fleet = builder().sandboxes_with(|config| config.spares = 2).start().await;
    let paused = plain(&fleet).await;
    plain(&fleet).await;
    plain(&fleet).await;
    paused.post("pause", &json!({})).await.ok();
    until("all are counted", async || counts_are([2, 1, 2])).await;
    paused.kill().await.ok();
    until("the killed one is no longer counted", async || counts_are([2, 0, 2])).await;
    assert!(has(r#"longshore_sandboxes_ended_total{cause="killed"} 1"#));
    plain(&fleet).await;
    assert!(recorder.handle().render().contains(r#"longshore_sandbox_start_seconds_count{container="spare"}"#));

    fleet.check_and_stop().await;
    assert!(counts_are([0, 0, 0]));
}
