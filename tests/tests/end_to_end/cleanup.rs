//! `longshore gc` on a fleet. `make test-fleet` has the scenarios that need several hosts.

use std::fs::File;
use std::time::{SystemTime, UNIX_EPOCH};

use longshore_tests::Fleet;

/// A coordinator that is killed during an upload leaves a partial file. A recent partial file must be kept, because
/// another coordinator may still be writing it.
#[tokio::test]
async fn p27_an_abandoned_upload_goes_without_a_restart() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let uploads = [("old", UNIX_EPOCH), ("young", SystemTime::now())].map(|(name, written)| {
        let path = fleet.coordinator_state().join("blobs/incoming").join(name);
        File::create(&path).unwrap().set_modified(written).unwrap();
        path
    });
    let left = || uploads.each_ref().map(|path| path.exists());
    fleet.cli(&["gc", "--dry-run"]).await;
    assert_eq!(left(), [true, true]);
    fleet.cli(&["gc"]).await;
    assert_eq!(left(), [false, true]);
    fleet.check_and_stop().await;
}
