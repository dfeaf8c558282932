//! Small versions of what `make bench` measures with a million steps, and a fleet that is too large for its
//! coordinator.

use std::time::Duration;

use longshore_sim::runner::temp_dir;
use longshore_sim::scale::{measure, overload};

#[test]
fn a_fleet_without_faults_violates_no_rule_and_its_coordinator_is_measured() {
    let dir = temp_dir();
    let measured = measure(20, 2_000, dir.path());
    assert!(measured.steps >= 2_000 / 16, "{measured:?}");
    assert!(!measured.coordinator.is_zero(), "{measured:?}");
}

/// P8: a heartbeat expires once it has been in the queue for one lease period. If all workers send heartbeats at the
/// same moment, an overloaded coordinator misses the same workers' heartbeats every time. It must not conclude from the
/// heartbeats that it does receive that those workers are silent.
#[test]
fn p8_an_overloaded_coordinator_ends_no_lease() {
    let dir = temp_dir();
    assert_eq!(overload(100, Duration::from_mins(10), dir.path()), Vec::<String>::new());
}
