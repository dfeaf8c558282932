//! Minimal rows for these tests.

use longshore_core::journal::{Entry, JobQueue};
use longshore_core::view::{RunOutcome, RunSummary, StepPhase, StepView};
use longshore_protocol::event::AttemptId;
use longshore_protocol::output::{Ending, Offsets, Segment, Stream};
use longshore_protocol::topology::Address;
use longshore_protocol::{Attempt, ExecutionId, Incarnation, PoolName, RunId, WorkerId};
use longshore_storage::store::batch::{
    Batch, ChunkRow, LogEnd, LogRow, NewLog, OutboxAbout, OutboxRow, RowContent, RunRow, StepRow,
};
use longshore_storage::store::log_rows::RowPlace;
use longshore_storage::store::recover::JournalRow;
use longshore_wire::logs::packed::pack;
use serde_json::json;

fn worker() -> WorkerId {
    "w1".parse().expect("a worker's name")
}

/// A journal entry that says that a worker's events have been received up to `number`.
pub fn heard(seq: u64, number: u64) -> JournalRow {
    let entry = Entry::EventsProcessed { worker: worker(), incarnation: Incarnation { start: 1, nonce: 1 }, number };
    JournalRow { seq, at_ms: seq, entry }
}

/// A journal entry that says that the worker used by `heard` is lost.
pub fn lost(seq: u64) -> JournalRow {
    JournalRow { seq, at_ms: seq, entry: Entry::LeaseEnded { worker: worker(), left: false } }
}

/// A journal entry that says that a worker has started. The entry's number is also that of the start.
pub fn joined(seq: u64, worker: &str) -> JournalRow {
    let hello = json!({ "engine": "e", "pool": "default", "slots": 1, "version": "0", "host": "h", "records": [] });
    let hello = serde_json::from_value(hello).expect("a hello");
    let worker = worker.parse().expect("a worker's name");
    JournalRow {
        seq,
        at_ms: seq,
        entry: Entry::Joined { worker, incarnation: Incarnation { start: seq, nonce: 1 }, hello },
    }
}

/// A journal entry that says that a worker has accepted the step `s` of a run.
pub fn accepted(seq: u64, run: RunId, worker: &str) -> JournalRow {
    let execution = ExecutionId::of_step(run, &"s".into());
    let worker = worker.parse().expect("a worker's name");
    JournalRow { seq, at_ms: seq, entry: Entry::Accepted { run, execution, attempt: Attempt(1), worker, number: 1 } }
}

/// An entry about a run.
pub fn settled(seq: u64, run: RunId) -> JournalRow {
    JournalRow { seq, at_ms: seq, entry: Entry::RunSettled { run, outcome: RunOutcome::Passed } }
}

/// A batch with nothing but these entries.
pub fn entries(entries: Vec<JournalRow>) -> Batch {
    Batch { entries, ..Batch::default() }
}

/// A batch with nothing but these messages.
pub fn outbox(outbox: Vec<OutboxRow>) -> Batch {
    Batch { outbox, ..Batch::default() }
}

/// A message whose body is not text. The id must fit a byte.
pub fn message(id: i64) -> OutboxRow {
    let about = OutboxAbout::Job { queue: JobQueue::Pool(PoolName::default()), claim: claim(RunId::new()) };
    let to = Address { exchange: "jobs".to_owned(), routing_key: "pool".to_owned() };
    OutboxRow { id, about, to, body: vec![0, 255, u8::try_from(id).expect("a small id")] }
}

/// A run in a list.
pub fn summary(run: RunId, submitted_at_ms: u64) -> RunSummary {
    RunSummary {
        run,
        name: "n".to_owned(),
        tenant: "default".to_owned(),
        labels: [].into(),
        submitted_at_ms,
        settled_at_ms: None,
        retried_at_ms: None,
        retries: 0,
        outcome: None,
        cancelling: false,
        steps: 1,
        steps_settled: 0,
        detached: false,
        interrupted: false,
    }
}

/// A run's row.
pub fn run_row(change: u64, run: RunId, done: bool) -> RunRow {
    RunRow { change, summary: summary(run, 1), pipeline_hash: "h".to_owned(), done }
}

/// A step's row.
pub fn step_row(change: u64, run: RunId, index: usize, phase: StepPhase) -> StepRow {
    let step = format!("s{index}").as_str().into();
    let execution = ExecutionId::of_step(run, &step);
    let attempts = vec![];
    let rebuilds = vec![];
    let view = StepView {
        step,
        execution,
        phase,
        outcome: None,
        cancelling: false,
        awaits_approval: None,
        failure_allowed: false,
        cached: false,
        attempts,
        rebuilds,
        outputs: None,
        rows: None,
    };
    StepRow { change, run, index, view }
}

/// The first attempt of some execution of this run.
pub fn claim(run: RunId) -> AttemptId {
    AttemptId { run, execution: ExecutionId(uuid::Uuid::now_v7()), attempt: Attempt(1) }
}

/// The start of a log.
pub fn new_log(claim: &AttemptId) -> NewLog {
    NewLog { claim: claim.clone(), step: "s0".into() }
}

/// Lines of stdout that begin at an offset.
pub fn lines(offset: u64, text: &str) -> Segment {
    Segment { stream: Stream::Stdout, offset, at_ms: 1, ending: Ending::Newline, bytes: text.as_bytes().to_vec() }
}

/// A log row with lines of stdout that begin at an offset.
pub fn log_row(change: u64, claim: &AttemptId, first_line: u64, offset: u64, text: &str) -> LogRow {
    let lines_in = text.lines().count() as u64;
    let content = RowContent::Lines { lines: lines_in, data: pack(&[lines(offset, text)]) };
    LogRow { change, claim: claim.clone(), first_line, content }
}

/// The state of a log with this much of stdout.
pub fn log_end(claim: &AttemptId, stdout: u64, lines: u64, closed: bool) -> LogEnd {
    LogEnd { claim: claim.clone(), stored: Offsets { stdout, stderr: 0 }, lines, closed }
}

/// A chunk with a file of this size, which replaces these rows of one log.
pub fn chunk(rows: &[LogRow], bytes: u64) -> ChunkRow {
    let place = |row: &LogRow| {
        let RowContent::Lines { lines, .. } = row.content else { panic!("a gap is not sealed") };
        RowPlace { change: row.change, first_line: row.first_line, lines }
    };
    let claim = rows[0].claim.clone();
    ChunkRow { claim, is_of_data_row: false, rows: rows.iter().map(place).collect(), weight: bytes, bytes, data: None }
}
