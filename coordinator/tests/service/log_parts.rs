//! Reading a log in stored parts gives the same lines as reading it line by line.

use std::path::PathBuf;

use longshore_core::view::Missing;
use longshore_protocol::control::Control;
use longshore_protocol::job::Job;
use longshore_protocol::output::{Line, Offsets, Segment};
use longshore_protocol::{Outcome, RunId};
use longshore_storage::store::sqlite::SqliteStore;
use longshore_wire::logs::parts::LogPart;

use crate::support::{Fleet, ONE_STEP, ScriptedWorker, claim, line};

/// Generates `count` lines of about 100 bytes.
fn lines(count: usize) -> Vec<Line> {
    let mut offset = 0;
    let next = |n| {
        let line = line(offset, &format!("line {n:06} {}", "x".repeat(90)));
        offset = line.end();
        line
    };
    (1..=count).map(next).collect()
}

/// Finishes the job and waits until some of its log is sealed.
async fn finish_and_seal(fleet: &Fleet, worker: &mut ScriptedWorker, job: &Job, lines: &[Line]) {
    worker.finished(job, Outcome::Passed, Offsets { stdout: lines.last().unwrap().end(), stderr: 0 }).await;
    worker.control_matching(|control| matches!(control, Control::Settled { .. })).await;
    let store = SqliteStore::open(&fleet.file()).await.unwrap();
    crate::support::wait_for("the sealing", async {
        while crate::support::chunks(&store, job).await.len() < 2 {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

/// Step and number of each line, lost ones included.
fn numbers(parts: &[(String, LogPart)]) -> Vec<(String, u64)> {
    let mut numbers = Vec::new();
    for (_, part) in parts {
        match part {
            LogPart::Lines(lines) => {
                let runs = lines.runs().unwrap();
                let texts: Vec<Line> = runs.iter().flat_map(Segment::lines).collect();
                assert_eq!(texts.len() as u64, lines.lines);
                for (n, line) in (lines.n..).zip(texts) {
                    assert!(line.data.0.starts_with(format!("line {n:06} ").as_bytes()), "{line:?}");
                    numbers.push((lines.step.to_string(), n));
                }
            }
            LogPart::Gap { step, gap: Missing::Lines { first, count }, .. } => {
                numbers.extend((*first..first + count).map(|n| (step.to_string(), n)));
            }
            LogPart::End => {}
            other => panic!("{other:?}"),
        }
    }
    numbers
}

#[tokio::test]
async fn a_sealed_chunk_is_one_part_and_readers_resume_after_any() {
    let fleet = Fleet::start().await;
    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    let run = fleet.submitted(ONE_STEP).await;
    let job = worker.next_job().await;
    worker.started(&job).await;
    let lines = lines(40_000);
    for some in lines.chunks(400) {
        worker.output(&claim(&job), some.to_vec()).await;
    }
    finish_and_seal(&fleet, &mut worker, &job, &lines).await;
    let store = SqliteStore::open(&fleet.file()).await.unwrap();
    // The sealing may go on, so only the chunks from before the reading are certain to be sent as they are.
    let chunks = crate::support::chunks(&store, &job).await;
    let path = format!("/v1/runs/{run}/logs?step=build");
    let parts = fleet.parts(&path, None).await;
    let expected: Vec<(String, u64)> = (1..=40_000).map(|n| ("build".to_owned(), n)).collect();
    assert!(numbers(&parts) == expected, "each line once, in order");
    assert_eq!(parts.last().unwrap().1, LogPart::End);
    let of_chunk = |part: &LogPart, (first, count): (u64, u64)| matches!(part, LogPart::Lines(lines) if (lines.n, lines.lines) == (first, count));
    for (index, chunk) in chunks.iter().enumerate() {
        assert!(of_chunk(&parts[index].1, *chunk), "chunk {index} is sent as it is stored");
    }
    let file = |first: u64| -> PathBuf {
        let name = format!("{}-{}-{first}.zst", job.execution.to_hex(), job.attempt);
        fleet.blob_dir().join("logs").join(run.to_string()).join(name)
    };
    let LogPart::Lines(first) = &parts[0].1 else { panic!("{:?}", parts[0]) };
    assert!(first.packed == std::fs::read(file(1)).unwrap(), "exactly the bytes of the file");

    for (at, (place, _)) in parts.iter().enumerate().step_by(5) {
        let rest = fleet.parts(&path, Some(place)).await;
        let known = numbers(&parts[..=at]).len();
        assert!(numbers(&rest) == expected[known..], "after {place}");
    }
    // Read from the middle of a chunk, the whole run, and the last lines.
    let from = numbers(&fleet.parts(&format!("{path}&from=15001"), None).await);
    assert!(from == expected[15_000..]);
    assert!(numbers(&fleet.parts(&format!("/v1/runs/{run}/logs?follow=true"), None).await) == expected);
    assert!(numbers(&fleet.parts(&format!("{path}&tail=25000"), None).await) == expected[15_000..]);

    // A damaged chunk shows as a gap. The other lines are still readable.
    let damaged = std::fs::File::options().write(true).open(file(chunks[1].0)).unwrap();
    damaged.set_len(damaged.metadata().unwrap().len() - 1).unwrap();
    let parts = fleet.parts(&path, None).await;
    assert!(numbers(&parts) == expected);
    let lost = |part: &LogPart| match part {
        LogPart::Gap { gap: Missing::Lines { first, count }, .. } => Some((*first, *count)),
        _ => None,
    };
    assert_eq!(parts.iter().filter_map(|(_, part)| lost(part)).collect::<Vec<_>>(), [chunks[1]]);
}

/// Two steps write in turns. Their lines keep the order of arrival, even when they are sealed.
#[tokio::test]
#[ignore = "long: stores a large log"]
async fn the_logs_of_a_run_keep_the_order_of_storing() {
    let fleet = Fleet::start().await;
    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    let pipeline = "name: two\nsteps:\n  - {name: a, image: busybox, run: x}\n  - {name: b, image: busybox, run: x}\n";
    let run: RunId = fleet.submitted(pipeline).await;
    let jobs = [worker.next_job().await, worker.next_job().await];
    for job in &jobs {
        worker.started(job).await;
    }
    let lines = lines(25_000);
    for some in lines.chunks(1_000) {
        for job in &jobs {
            worker.output(&claim(job), some.to_vec()).await;
        }
    }
    for job in &jobs {
        finish_and_seal(&fleet, &mut worker, job, &lines).await;
    }
    let path = format!("/v1/runs/{run}/logs");
    let parts = fleet.parts(&path, None).await;
    let by_lines = fleet.events(&path, None).await.rest().await;
    let expected: Vec<(String, u64)> = by_lines
        .iter()
        .filter_map(|(_, event)| Some((event["step"].as_str()?.to_owned(), event["n"].as_u64()?)))
        .collect();
    assert_eq!(expected.len(), 50_000);
    assert!(numbers(&parts) == expected);
    for (place, _) in parts.iter().step_by(20) {
        let known = parts.iter().position(|(other, _)| other == place).unwrap();
        assert!(numbers(&fleet.parts(&path, Some(place)).await) == expected[numbers(&parts[..=known]).len()..]);
    }
}
