//! A snapshot whose layer is deleted from the Engine's disk between two of its children.

use longshore_core::view::RunOutcome;
use longshore_tests::Fleet;
use longshore_tests::engine::{docker, has_image, top_layer};

/// The step `reads` leaves its container for `last`.
const PIPELINE: &str = r#"
name: damage
steps:
  - {name: parent, image: "longshore-test/busybox:latest", run: "echo parent > /f; head -c 16 /dev/urandom > /unique"}
  - {name: reads, from: parent, run: "cat /unique > /dev/null"}
  - name: waits
    image: longshore-test/busybox:latest
    needs: [reads]
    run: mkfifo /dev/shm/go; echo waiting; cat /dev/shm/go
  - {name: last, from: parent, needs: [waits], run: "cat /f"}
"#;

#[tokio::test]
async fn a_snapshot_that_lost_its_layer_is_rebuilt_and_its_container_is_not_reused() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let engine = fleet.engine_of("one");
    // First delete the layer's files, then its whole directory.
    for levels_up in [0, 1] {
        let run = fleet.submit(PIPELINE).await;
        run.prints("waits", "waiting").await;
        let snapshot = run.step("parent").await.attempts[0].snapshot.clone().expect("a fork's parent is committed");
        let files = top_layer(engine, snapshot.as_str());
        assert!(files.join("unique").exists(), "{}", files.display());
        std::fs::remove_dir_all(files.ancestors().nth(levels_up).expect("it has a parent")).expect("removable");
        docker(engine, &["exec", "--detach", &run.container("waits").await, "sh", "-c", "echo > /dev/shm/go"]);

        run.settles(RunOutcome::Passed).await;
        assert_eq!(run.log("last").await, "parent\n");
        assert_eq!(run.step("parent").await.rebuilds.len(), 1);
        assert!(!has_image(engine, snapshot.as_str()), "the damaged snapshot is still there");
    }
    fleet.check_and_stop().await;
}
