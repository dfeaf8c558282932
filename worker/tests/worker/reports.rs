//! P7, P9, P11, P14, P15, P16: heartbeats, events and output, and their order.

use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, Instant};

use longshore_protocol::control::Control;
use longshore_protocol::event::{Event, Phase};
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::job::{Handover, Job};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::output::{Offsets, Stream, WINDOW_BYTES, WINDOW_BYTES_MIN, window_bytes};
use longshore_protocol::{Outcome, SnapshotId};

use crate::fleet::{Fleet, claim, claims, fence};
use crate::tap::Mode;

#[tokio::test]
async fn p7_a_heartbeat_describes_the_current_state() {
    let mut fleet = Fleet::new().await;
    fleet.slots = 2;
    let (worker, _) = fleet.started().await;
    let kept = Job { handover: Handover::Snapshot, ..fleet.job("a", "true") };
    fleet.run_job(&kept).await;
    let job = fleet.job("b", "sleep 1000");
    fleet.dispatch(&job).await;
    let heartbeat = fleet.heartbeat_where(|hb| hb.attempts.iter().any(|held| held.phase == Phase::Running)).await;
    assert_eq!((&heartbeat.worker, heartbeat.incarnation), (&worker.id, worker.incarnation));
    assert_eq!((heartbeat.slots, heartbeat.slots_free), (2, 1));
    assert_eq!(claims(&heartbeat.attempts).len(), 2, "the finished attempt is listed until it is settled");
    assert_eq!(heartbeat.snapshots, [SnapshotId::ephemeral(&fence(&kept, &worker.id))]);
    assert!(heartbeat.last_event >= 5, "hello, three of the first, accepted: {}", heartbeat.last_event);
    assert_eq!(heartbeat.engine.as_str(), "fake");
    worker.stop().await;
}

#[tokio::test]
async fn p7_heartbeats_carry_changes_while_the_leader_has_the_lists() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let [first, second] = ["a", "b"].map(|name| Job { handover: Handover::Snapshot, ..fleet.job(name, "true") });
    let name = |job| SnapshotId::ephemeral(&fence(job, &worker.id));
    fleet.run_job(&first).await;
    let version = fleet.heartbeat_where(|hb| hb.snapshots == [name(&first)]).await.inventory.unwrap().version;
    fleet.control(&worker, Control::Listed { version }).await;

    fleet.run_job(&second).await;
    let adds_second = |hb: &Heartbeat| hb.inventory.as_ref().unwrap().snapshots.added == [name(&second)];
    let changes = fleet.heartbeat_where(adds_second).await;
    assert_eq!((changes.snapshots, changes.inventory.unwrap().since), (Vec::new(), Some(version)));

    // This is how a new leader answers, and how a leader of 0.4.0 does.
    for answer in [Control::List, Control::Evict { snapshots: changes.evictable }] {
        fleet.control(&worker, answer).await;
        let version = fleet.heartbeat_where(|hb| hb.snapshots.len() == 2).await.inventory.unwrap().version;
        fleet.control(&worker, Control::Listed { version }).await;
        fleet.heartbeat_where(|hb| hb.snapshots.is_empty()).await;
    }
    assert_eq!(fleet.snapshots().await.len(), 2);
    worker.stop().await;
}

#[tokio::test]
async fn p7_a_heartbeat_that_cannot_be_sent_delays_nothing() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    worker.tap.set(".heartbeats", Mode::Hold);
    worker.tap.holds("\"heartbeat\"").await;
    assert_eq!(fleet.run_job(&fleet.job("a", "true")).await.result.outcome, Outcome::Passed);
    worker.tap.set(".heartbeats", Mode::Pass);
    fleet.heartbeat_where(|hb| hb.attempts.len() == 1).await;
    worker.stop().await;
}

#[tokio::test]
async fn p9_unconfirmed_events_are_resent_in_order() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    // The first heartbeat comes after `hello` was confirmed, so only later confirms are lost.
    fleet.heartbeat().await;
    worker.tap.set(".events", Mode::LoseConfirms(3));
    fleet.dispatch(&fleet.job("a", "true")).await;
    let mut numbers = Vec::new();
    let mut words = Vec::new();
    // Repeated numbers are dropped, as the coordinator does.
    while words.len() < 3 {
        let message = fleet.message().await;
        let known = numbers.iter().max().copied().unwrap_or(1);
        assert!(message.number <= known + 1, "{} after {numbers:?}", message.number);
        numbers.push(message.number);
        if message.number > known {
            words.push(match message.event {
                Event::Accepted(_) => "accepted",
                Event::Started(_) => "started",
                Event::Finished(_) => "finished",
                other => panic!("{other:?}"),
            });
        }
    }
    assert_eq!(words, ["accepted", "started", "finished"]);
    assert!(numbers.iter().filter(|number| **number == 2).count() > 1, "accepted came again: {numbers:?}");
    assert_eq!(worker.tap.confirms_lost(), 3);
    worker.stop().await;
}

#[tokio::test]
async fn p9_a_sync_is_answered_with_all_records_and_the_next_number() {
    let mut fleet = Fleet::new().await;
    fleet.slots = 2;
    let (worker, _) = fleet.started().await;
    let ended = fleet.job("a", "exit 7");
    let running = fleet.job("b", "sleep 1000");
    fleet.run_job(&ended).await;
    fleet.dispatch(&running).await;
    assert_eq!(fleet.accepted().await, claim(&running));
    let started = fleet.message().await;
    assert!(matches!(started.event, Event::Started(_)));
    fleet.control(&worker, Control::Sync).await;
    let message = fleet.message().await;
    assert_eq!(message.number, started.number + 1);
    let Event::Records { records } = message.event else { panic!("records were expected") };
    let phase = |job: &Job| records.iter().find(|record| record.claim == claim(job)).map(|record| &record.phase);
    assert_eq!(phase(&running), Some(&Phase::Running));
    assert!(
        matches!(phase(&ended), Some(Phase::Finished(finished)) if finished.result.outcome == Outcome::Failed { exit: 7 })
    );
    worker.stop().await;
}

#[tokio::test]
async fn p9_syncs_block_nothing_while_no_event_can_be_sent() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "sleep 1000");
    fleet.dispatch(&job).await;
    assert_eq!(fleet.accepted().await, claim(&job));
    assert!(matches!(fleet.event().await, Event::Started(_)));
    worker.tap.set(".events", Mode::Hold);
    for _ in 0..100 {
        fleet.control(&worker, Control::Sync).await;
    }
    fleet.control(&worker, Control::Cancel { claim: claim(&job), by: CancelledBy::User, at_once: false }).await;
    fleet.heartbeat_where(|hb| matches!(hb.attempts[0].phase, Phase::Finished(_))).await;
    worker.tap.set(".events", Mode::Pass);
    let mut answers = 0;
    let finished = loop {
        match fleet.event().await {
            Event::Records { .. } => answers += 1,
            Event::Finished(finished) => break finished,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(finished.result.outcome, Outcome::Cancelled { by: CancelledBy::User });
    // Expect one or two responses: one may already have been numbered for sending, and a single further one covers all
    // later `sync` requests.
    assert!((1..=2).contains(&answers), "{answers}");
    worker.stop().await;
}

#[tokio::test]
async fn p11_finished_does_not_wait_for_the_log() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    worker.tap.set(".output", Mode::Hold);
    let job = fleet.job("a", "echo one; echo -n two");
    let finished = fleet.run_job(&job).await;
    assert_eq!(finished.result.output, Offsets { stdout: 7, stderr: 0 }, "P14: final, although nothing was sent");
    worker.tap.set(".output", Mode::Pass);
    let log = fleet.log(&claim(&job), Offsets::default(), finished.result.output).await;
    assert_eq!(log.text(Stream::Stdout), "one\ntwo");
    worker.stop().await;
}

#[tokio::test]
async fn p14_output_is_resent_from_any_offset() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    // Print enough to need more than one read of the spool, and more than one message.
    let job = fleet.job("a", "seq 200000; echo oh >&2");
    let finished = fleet.run_job(&job).await;
    let whole = (1..=200_000).map(|n| n.to_string()).collect::<Vec<_>>().join("\n") + "\n";
    assert_eq!(finished.result.output, Offsets { stdout: whole.len() as u64, stderr: 3 });
    let log = fleet.log(&claim(&job), Offsets::default(), finished.result.output).await;
    assert!(log.text(Stream::Stdout) == whole, "complete and in order");
    let middle = whole[..whole.len() / 2].rfind('\n').unwrap() + 1;
    for stdout in [0, 2, middle, whole.len()] {
        let stored = Offsets { stdout: stdout as u64, stderr: 0 };
        fleet.control(&worker, Control::Resend { claim: claim(&job), stored }).await;
        let log = fleet.log(&claim(&job), stored, finished.result.output).await;
        assert!(log.text(Stream::Stdout) == whole[stdout..], "from {stdout}");
        assert_eq!(log.text(Stream::Stderr), "oh\n");
    }
    worker.stop().await;
}

#[tokio::test]
async fn p14_output_is_complete_even_if_confirms_are_lost() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    worker.tap.set(".output", Mode::LoseConfirms(2));
    let job = fleet.job("a", "seq 1000");
    let finished = fleet.run_job(&job).await;
    let log = fleet.log(&claim(&job), Offsets::default(), finished.result.output).await;
    assert_eq!(log.text(Stream::Stdout).lines().count(), 1000);
    worker.stop().await;
}

#[tokio::test]
async fn p15_output_beyond_the_limit_is_counted_and_the_outcome_stays() {
    let mut fleet = Fleet::new().await;
    fleet.output_bytes_max = 4096;
    let (worker, _) = fleet.started().await;
    for (step, output_max) in [("a", None), ("b", Some(200_000))] {
        let mut job = fleet.job(step, "head -c 1000000 /dev/zero");
        job.spec.output_max = output_max;
        let finished = fleet.run_job(&job).await;
        assert_eq!(finished.result.outcome, Outcome::Passed);
        let log = fleet.log(&claim(&job), Offsets::default(), finished.result.output).await;
        let bound = output_max.unwrap_or(4096);
        assert_eq!(log.text(Stream::Stdout).len() as u64, bound);
        let missing = 1_000_000 - bound;
        let marker = log.text(Stream::Stderr);
        assert!(marker.contains(&format!("{missing} bytes of stdout")), "{marker}");
    }
    worker.stop().await;
}

#[tokio::test]
async fn p15_no_more_than_the_window_is_sent_until_something_is_stored() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "head -c 20000000 /dev/zero; echo end >&2");
    let finished = fleet.run_job(&job).await;
    let mut end = Offsets::default();
    let mut stored = Offsets::default();
    while end != finished.result.output {
        // Without an acknowledgement, the worker sends the whole window, and at most one batch more.
        while end.total() < (stored.total() + WINDOW_BYTES).min(finished.result.output.total()) {
            for run in fleet.output().await.runs {
                *end.of_mut(run.stream) = run.end();
            }
        }
        assert!(end.total() <= stored.total() + WINDOW_BYTES + 1024 * 1024, "{end:?} of {stored:?}");
        // Acknowledge the output in parts, so that only an acknowledgement can cause more output.
        stored.stdout = end.stdout.min(stored.stdout + 5_000_000);
        stored.stderr = end.stderr;
        fleet.control(&worker, Control::Stored { claim: claim(&job), stored }).await;
    }
    worker.stop().await;
}

/// The rate is 8 MiB/s and the steps share the window: the lines of one step wait behind the output of the others.
#[tokio::test]
async fn p15_beside_other_steps_the_window_is_smaller_and_the_rate_is_limited() {
    let mut fleet = Fleet::new().await;
    fleet.slots = 2;
    let (worker, _) = fleet.started().await;
    fleet.start_job(&fleet.job("quiet", "sleep 1000")).await;
    let job = fleet.job("noisy", "head -c 20000000 /dev/zero");
    let finished = fleet.run_job(&job).await;
    let share = window_bytes(2);
    let mut end = 0;
    let mut stored = 0;
    let began = Instant::now();
    while end < finished.result.output.stdout {
        while end < (stored + share).min(finished.result.output.stdout) {
            end = fleet.output().await.runs.last().unwrap().end();
        }
        if stored == 0 {
            // Wait long enough that the rate limit alone would allow three MiB more.
            fleet.wait_for_heartbeats(20).await;
            while let Some(more) = fleet.try_output().await {
                end = more.runs.last().unwrap().end();
            }
        }
        assert!(end <= stored + share + WINDOW_BYTES_MIN, "{end} of {stored}");
        stored = end;
        let stored = Offsets { stdout: stored, stderr: 0 };
        fleet.control(&worker, Control::Stored { claim: claim(&job), stored }).await;
    }
    // At most a share of the window was sent before the test read anything.
    let least = (finished.result.output.stdout - share) as f64 / (8.0 * 1024.0 * 1024.0);
    assert!(began.elapsed().as_secs_f64() >= least, "{:?} instead of {least} s", began.elapsed());
    worker.stop().await;
}

/// If output is lost together with its queue, the coordinator never asks for it. Without a resend, the worker's send
/// window would stay full.
#[tokio::test]
async fn p15_output_without_an_answer_is_resent() {
    let mut fleet = Fleet::with_lease(Duration::from_millis(200)).await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "head -c 20000000 /dev/zero");
    let finished = fleet.run_job(&job).await;
    let mut sent = 0;
    while sent < WINDOW_BYTES {
        sent = fleet.output().await.runs.last().unwrap().end();
    }
    // The output is not resent at once: the coordinator has one lease period to acknowledge it.
    let again = loop {
        let runs = fleet.output().await.runs;
        if runs[0].offset < sent {
            break runs;
        }
        sent = runs.last().unwrap().end();
    };
    assert_eq!(again[0].offset, 0);
    assert!(again.last().unwrap().end() < 1_000_000, "only one message, because there may be no coordinator");
    let stored = Offsets { stdout: again.last().unwrap().end(), stderr: 0 };
    fleet.control(&worker, Control::Resend { claim: claim(&job), stored }).await;
    fleet.control(&worker, Control::Stored { claim: claim(&job), stored: finished.result.output }).await;
    worker.stop().await;
}

/// The positions that the sender remembers are further apart than one read.
#[tokio::test]
async fn p15_output_without_an_answer_is_resent_from_the_stored_offset() {
    let mut fleet = Fleet::with_lease(Duration::from_millis(200)).await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "head -c 20000000 /dev/zero");
    fleet.run_job(&job).await;
    let mut sent = 0;
    for stdout in [700_000, 1_400_000, 2_100_000, 2_800_000] {
        let stored = Offsets { stdout, stderr: 0 };
        fleet.control(&worker, Control::Stored { claim: claim(&job), stored }).await;
        loop {
            let runs = fleet.output().await.runs;
            if runs[0].offset == stdout && sent > stdout {
                break;
            }
            sent = sent.max(runs.last().unwrap().end());
        }
    }
    worker.stop().await;
}

#[tokio::test]
async fn p15_a_step_that_waits_for_space_asks_less_often_while_nobody_answers() {
    let mut fleet = Fleet::new().await;
    fleet.spools_bytes_max = Some(0);
    let (worker, _) = fleet.started().await;
    let noisy = fleet.job("a", "head -c 30000000 /dev/zero");
    fleet.start_job(&noisy).await;
    fleet.heartbeat_where(|hb| hb.full == [claim(&noisy)]).await;
    let mut sent = 0;
    let mut asked = Vec::new();
    let mut read = 0;
    while asked.len() < 2 {
        let runs = fleet.output().await.runs;
        read += 1;
        if runs[0].offset < sent {
            assert_eq!(runs[0].offset, 0, "one message each time");
            asked.push(worker.tap.published(".output", read));
        }
        sent = sent.max(runs.last().unwrap().end());
    }
    // The sender waits one second before the first repeat, then two.
    let between = asked[1] - asked[0];
    assert!(between >= Duration::from_secs(2), "{between:?}");
    worker.stop().await;
}

/// The sender restarts from a position far before the stored offset. Output that has been freed from the spool can no
/// longer be read.
#[tokio::test]
async fn p15_output_that_was_stored_meanwhile_is_not_resent() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "head -c 27000000 /dev/zero");
    fleet.start_job(&job).await;
    let mut end = Offsets::default();
    while end.stdout < 20_000_000 {
        end.stdout = fleet.output().await.runs.last().unwrap().end();
        if end.stdout < 12_500_000 {
            fleet.control(&worker, Control::Stored { claim: claim(&job), stored: end }).await;
        }
    }
    // The output is resent from the beginning, but before it arrives everything is stored and freed.
    worker.tap.set(".output", Mode::Hold);
    let first = Offsets { stdout: 1, stderr: 0 };
    fleet.control(&worker, Control::Resend { claim: claim(&job), stored: first }).await;
    fleet.control(&worker, Control::Stored { claim: claim(&job), stored: end }).await;
    worker.tap.set(".output", Mode::Pass);
    let finished = fleet.finished().await;
    let log = fleet.log(&claim(&job), end, finished.result.output).await;
    assert_eq!(log.text(Stream::Stdout).len() as u64, finished.result.output.stdout - end.stdout);
    worker.stop().await;
}

#[tokio::test]
async fn p15_a_step_that_prints_too_fast_waits_and_loses_no_output() {
    let mut fleet = Fleet::new().await;
    fleet.spool_bytes_max = 24 << 20;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "head -c 60000000 /dev/zero");
    fleet.start_job(&job).await;
    let spool = fleet.state().join(format!("spool/{}-{}.log", job.execution.to_hex(), job.attempt));
    let mut end = Offsets::default();
    while end.stdout < 60_000_000 {
        for run in fleet.output().await.runs {
            assert_eq!(run.offset, end.of(run.stream), "P14: contiguous");
            *end.of_mut(run.stream) = run.end();
        }
        // Measure the spool's allocated blocks rather than its length, because a freed part has no blocks.
        let held = std::fs::metadata(&spool).unwrap().blocks() * 512;
        assert!(held < 27 << 20, "{held} bytes are held");
        fleet.control(&worker, Control::Stored { claim: claim(&job), stored: end }).await;
    }
    let finished = fleet.finished().await;
    assert_eq!((finished.result.outcome, finished.result.output), (Outcome::Passed, end));
    worker.stop().await;
}

/// Output that was stored and freed before the crash is neither read nor sent again.
#[tokio::test]
async fn p15_a_restarted_worker_continues_behind_freed_output() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "head -c 30000000 /dev/zero; await end; echo end");
    fleet.start_job(&job).await;
    let mut stored = Offsets::default();
    while stored.stdout < 29_900_000 {
        for run in fleet.output().await.runs {
            *stored.of_mut(run.stream) = run.end();
        }
        fleet.control(&worker, Control::Stored { claim: claim(&job), stored }).await;
    }
    let spool = fleet.state().join(format!("spool/{}-{}.log", job.execution.to_hex(), job.attempt));
    fleet.heartbeat_where(|_| std::fs::metadata(&spool).is_ok_and(|spool| spool.blocks() * 512 < 20_000_000)).await;
    worker.crash().await;
    let (worker, _) = fleet.started().await;
    fleet.engine.raise("end");
    let finished = fleet.finished().await;
    assert_eq!((finished.result.outcome, finished.result.output.stdout), (Outcome::Passed, 30_000_004));
    // The restarted worker resends only the output that is still on its disk, which is less than half.
    let first = loop {
        let message = fleet.output().await;
        if message.incarnation == worker.incarnation {
            break message.runs;
        }
    };
    assert!(first[0].offset >= 16_000_000, "{}", first[0].offset);
    // Output that is reported as stored meanwhile is skipped.
    let stored = Offsets { stdout: 29_000_000, stderr: 0 };
    fleet.control(&worker, Control::Stored { claim: claim(&job), stored }).await;
    let log = fleet.log(&claim(&job), stored, finished.result.output).await;
    assert!(log.text(Stream::Stdout).ends_with("\0end\n"));
    worker.stop().await;
}

#[tokio::test]
async fn p16_output_is_on_the_disk_before_it_is_published() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    worker.tap.set(".output", Mode::Hold);
    let job = fleet.job("a", "echo a-line; sleep 1000");
    fleet.dispatch(&job).await;
    worker.tap.holds("a-line").await;
    let name = format!("spool/{}-{}.log", job.execution.to_hex(), job.attempt);
    let spooled = std::fs::read(fleet.state().join(name)).unwrap();
    assert!(String::from_utf8_lossy(&spooled).contains("a-line"));
    worker.crash().await;
}

/// P15: a step without space waits, and the heartbeat says so. A step that prints little is not delayed.
#[tokio::test]
async fn p15_steps_share_the_disk_and_only_a_step_without_space_waits() {
    const MIB: u64 = 1024 * 1024;
    let mut fleet = Fleet::new().await;
    fleet.slots = 2;
    fleet.spools_bytes_max = Some(4 * MIB);
    let (worker, _) = fleet.started().await;
    let noisy = fleet.job("a", "head -c 30000000 /dev/zero");
    fleet.start_job(&noisy).await;
    fleet.heartbeat_where(|hb| hb.full == [claim(&noisy)]).await;
    let held = fleet.spool(&claim(&noisy)).len() as u64;
    assert!((11 * MIB..=12 * MIB).contains(&held), "its own space and the shared space: {held}");
    let quiet = fleet.job("b", "echo quiet");
    assert_eq!(fleet.run_job(&quiet).await.result.outcome, Outcome::Passed);
    // The waiting step continues as its output is stored, and nothing is missing.
    let mut stored = Offsets::default();
    while stored.stdout < 30_000_000 {
        let message = fleet.output().await;
        if message.claim == claim(&noisy) {
            let end = message.runs.last().unwrap().end();
            stored.stdout = stored.stdout.max(end);
            fleet.control(&worker, Control::Stored { claim: claim(&noisy), stored }).await;
        }
    }
    let finished = fleet.finished().await;
    assert_eq!((finished.result.outcome, finished.result.output), (Outcome::Passed, stored));
    worker.stop().await;
}

/// Somebody who looks at a silent log wants to see `waiting for the database...`.
#[tokio::test]
async fn an_unfinished_line_is_shown_after_a_second_and_stored_when_it_ends() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "echo begun; echo -n 'waiting...'; await more; echo -n '.'; await end; echo ' ready'");
    fleet.dispatch(&job).await;
    let whole = fleet.output().await;
    assert_eq!(whole.runs.iter().map(|run| &run.bytes[..]).collect::<Vec<_>>(), [b"begun\n"]);
    let shown = async |fleet: &mut Fleet| {
        let message = fleet.output().await;
        assert!(message.runs.is_empty(), "{message:?}");
        let [partial] = &message.partial[..] else { panic!("{message:?}") };
        assert_eq!((partial.stream, partial.offset), (Stream::Stdout, 6));
        String::from_utf8(partial.bytes.clone()).unwrap()
    };
    assert_eq!(shown(&mut fleet).await, "waiting...");
    fleet.engine.raise("more");
    assert_eq!(shown(&mut fleet).await, "waiting....");
    fleet.engine.raise("end");
    let line = fleet.output().await;
    assert_eq!(
        line.runs.iter().map(|run| (run.offset, &run.bytes[..])).collect::<Vec<_>>(),
        [(6, &b"waiting.... ready\n"[..])]
    );
    assert!(line.partial.is_empty());
    worker.stop().await;
}
