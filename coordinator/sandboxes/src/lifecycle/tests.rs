use super::*;
use crate::fixtures::{ended, files, place, record, running, stopped, stored};

const DAY_MS: Millis = 86_400_000;

#[test]
fn every_event_in_every_state() {
    let states = [first_state(place("old"), 60, 40), stopped(20), stored(30), ended(40)];
    let restarted = Running { place: place("new"), times_out_at_ms: 57 };
    for (event, row) in [
        (Event::RunFor { timeout_ms: 7 }, [Some(running(57)), Some(running(57)), None, None]),
        (Event::Restart { place: place("new"), timeout_ms: 7 }, [None, None, Some(restarted), None]),
        (Event::Pause, [Some(stopped(50)), None, None, None]),
        (Event::AutoPause, [Some(stopped(100)), None, None, None]),
        (Event::StoreFiles(files()), [Some(stored(100)), Some(stored(20)), None, None]),
        (Event::End(Ending::Killed), [Some(ended(50)), Some(ended(50)), Some(ended(50)), None]),
        (Event::ClockJumped { by_ms: -5 }, [running(95), stopped(15), stored(25), ended(35)].map(Some)),
    ] {
        for (state, expected) in states.iter().zip(row) {
            let after = next(&record(state.clone()), event.clone(), 50);
            assert_eq!(after.ok().map(|record| record.state), expected, "{event:?} in {state:?}");
        }
    }
}

#[test]
fn a_record_remembers_its_last_pause_and_timeout_and_forgets_its_secrets() {
    let mut record = record(stopped(20));
    for (event, lost_processes, timeout_ms) in [
        (Event::StoreFiles(files()), true, 60),
        (Event::Restart { place: place("new"), timeout_ms: 7 }, true, 7),
        (Event::RunFor { timeout_ms: 8 }, true, 8),
        (Event::Pause, true, 8),
        (Event::RunFor { timeout_ms: 0 }, false, 8),
    ] {
        record = next(&record, event.clone(), 50).unwrap();
        assert_eq!(record.lost_processes, lost_processes, "{event:?}");
        assert_eq!(record.timeout_ms, timeout_ms, "{event:?}");
    }
    assert!(!record.settings.env.is_empty());
    assert!(next(&record, Event::End(Ending::Killed), 50).unwrap().settings.env.is_empty());
}

#[test]
fn each_deadline_is_due_at_its_millisecond() {
    let timing_out = |on_timeout| Record { on_timeout, ..record(running(100)) };
    for (record, at_ms, before, after) in [
        (timing_out(OnTimeout::End), 2100, None, Some(Due::End)),
        (timing_out(OnTimeout::Pause), 100, None, Some(Due::AutoPause)),
        (timing_out(OnTimeout::Doze), 100, None, Some(Due::AutoPause)),
        (timing_out(OnTimeout::Store), 100, None, Some(Due::AutoPauseAndStoreFiles)),
        (record(stopped(20)), 20 + DAY_MS, None, Some(Due::StoreFiles)),
        (record(stopped(20)), 20 + 7 * DAY_MS, Some(Due::StoreFiles), Some(Due::End)),
        (Record { retention_ms: Some(5), ..record(stopped(20)) }, 25, None, Some(Due::End)),
        (record(stored(30)), 30 + 7 * DAY_MS, None, Some(Due::End)),
        (record(ended(40)), 40 + 7 * DAY_MS, None, None),
    ] {
        assert_eq!(due(&record, at_ms - 1), before, "{record:?}");
        assert_eq!(due(&record, at_ms), after, "{record:?}");
    }
}

#[test]
fn the_next_deadline_is_the_first_time_at_which_anything_can_happen() {
    let mut with_service = record(stopped(20));
    with_service.container.equipment.services.push(longshore_protocol::features::Service::docker());
    assert_eq!(due(&with_service, 20 + DAY_MS), None);
    for (record, at_ms) in [
        (record(running(100)), 100),
        (record(stopped(20)), 20 + DAY_MS),
        (Record { retention_ms: Some(5), ..record(stopped(20)) }, 25),
        (with_service, 20 + 7 * DAY_MS),
        (record(stored(30)), 30 + 7 * DAY_MS),
        (record(ended(40)), 40 + 15 * 60_000),
    ] {
        assert_eq!(next_deadline(&record), at_ms, "{record:?}");
    }
}

#[test]
fn a_new_leader_leaves_a_sandbox_at_most_its_timeout() {
    for (before, after) in [(running(1000), running(110)), (running(70), running(70)), (stopped(1000), stopped(1000))] {
        let mut record = record(before);
        take_over(&mut record, 50);
        assert_eq!(record.state, after);
    }
}
