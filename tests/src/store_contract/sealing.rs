//! Writes generated logs as the writer does, and reads them back while they are being sealed (P14).

use std::sync::Arc;

use longshore_core::journal::LogGap;
use longshore_protocol::event::AttemptId;
use longshore_protocol::{Epoch, RunId};
use longshore_storage::logs::chunks::ChunkFiles;
use longshore_storage::logs::open_logs::OpenLogs;
use longshore_storage::logs::reader::{LogReader, Position};
use longshore_storage::logs::seal::seal;
use longshore_storage::store::Store;
use longshore_storage::store::batch::{Batch, NewLog, RowContent};
use longshore_storage::store::log_rows::{Selection, StoredContent};
use longshore_wire::logs::event::LogEvent;
use longshore_wire::logs::parts::LogPart;

use super::TestDatabase;
use super::rows::{claim, lines, run_row};

/// More logs than a reader asks for at first. The last one is that of a data row.
const LOGS: usize = 24;

/// A line with the position after it, its log's name and its number.
type Line = (Position, String, u64, Vec<u8>);

/// P14: the expected lines and positions are those that the rows had when they were written.
pub async fn p14_sealing_changes_nothing_for_any_reader(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let dir = tempfile::TempDir::new().unwrap();
    let files = ChunkFiles::in_blobs(dir.path());
    let run = RunId::new();
    let seed = run.0.as_u64_pair().1;
    println!("seed {seed}");
    let mut random = Random(seed);
    let logs: Vec<NewLog> = (1..=LOGS)
        .map(|n| NewLog { claim: claim(run), step: if n == LOGS { "row#1".into() } else { format!("s{n}").into() } })
        .collect();
    let mut open = OpenLogs::default();
    let all = write(&*store, epoch, &mut open, &logs, &mut random).await;
    let of_run: Vec<Line> = all.iter().filter(|(_, step, ..)| step != "row#1").cloned().collect();
    let selection = |log: Option<&AttemptId>| Selection { run, execution: log.map(|it| it.execution), attempt: None };
    let reader = |log| LogReader::new(Arc::clone(&store), files.clone(), selection(log));

    // One reader goes on while the logs are sealed under it.
    let mut early = reader(None);
    let mut read = Vec::new();
    while let Some(orders) = open.sealer.next_task() {
        read.extend(next_lines(&mut early).await);
        let chunks = open.sealer.finish(seal(&*store, &files, orders).await);
        store.save(epoch, &Batch { chunks, ..Batch::default() }).await.unwrap();
    }
    read.extend(rest(early).await);
    assert!(read == of_run);

    let rows = store.log_rows(&selection(None), 0, 4_096).await.unwrap();
    let is_in = |database| {
        rows.iter().any(|row| matches!(row.content, StoredContent::Sealed(it) if it.in_database.is_some() == database))
    };
    assert!(is_in(true) && is_in(false), "there are chunks in the database and in files");
    let closed: Vec<AttemptId> = logs.iter().skip(2).map(|log| log.claim.clone()).collect();
    assert!(store.unsealed_rows(&closed).await.unwrap().values().all(|log| log.rows.len() < 4));

    assert!(rest(reader(None)).await == of_run);
    for _ in 0..3 {
        let at = random.below(of_run.len());
        let after = &of_run[at + 1..];
        assert!(rest(reader(None).after(of_run[at].0)).await == after, "after {}", of_run[at].0);
        assert!(rest(reader(None).tail(after.len() as u64).await.unwrap()).await == after, "the last {}", after.len());
        let without_places = after.iter().map(|(_, step, n, text)| (step.clone(), *n, text.clone()));
        assert!(parts(reader(None).after(of_run[at].0)).await.into_iter().eq(without_places), "parts after {at}");
    }
    for NewLog { claim, step } in [&logs[0], &logs[1], &logs[2], &logs[LOGS - 1]] {
        let own: Vec<Line> = all.iter().filter(|(_, name, ..)| name == step.as_str()).cloned().collect();
        let at = random.below(own.len());
        let from = reader(Some(claim)).from_line(claim.execution, claim.attempt, at as u64 + 1).await.unwrap();
        assert!(rest(from).await == own[at..], "{step} from line {}", at + 1);
    }
}

/// Saves interleaved rows, and closes all logs but the first two. The first log has large rows, and the second has more
/// rows than a chunk. Returns all lines in the order in which they were stored.
async fn write(
    store: &dyn Store,
    epoch: Epoch,
    open: &mut OpenLogs,
    logs: &[NewLog],
    random: &mut Random,
) -> Vec<Line> {
    let run = logs[0].claim.run;
    let mut batch = Batch { runs: vec![run_row(1, run, false)], ..Batch::default() };
    for NewLog { claim, step } in logs {
        open.begin(claim);
        batch.logs.push(NewLog { claim: claim.clone(), step: step.clone() });
    }
    let mut change = 1;
    let mut all = Vec::new();
    for round in 0..300 {
        for (at, NewLog { claim, step }) in logs.iter().enumerate() {
            let width = match at {
                0 if round % 12 == 0 => 50_000,
                1 => 10,
                2.. if round == at || random.below(8) == 0 => 10,
                _ => continue,
            };
            let texts: Vec<String> =
                (0..=random.below(3)).map(|n| format!("{round}.{n} {}", "x".repeat(width))).collect();
            let offset = open.stored(claim).unwrap().stdout;
            open.add(claim, vec![lines(offset, &(texts.join("\n") + "\n"))]).unwrap();
            // Most rows are not adjacent, because other changes take numbers too.
            change += random.below(300) as u64;
            open.write(&mut change, &mut batch);
            let row = batch.log_rows.last().unwrap();
            assert!(matches!(row.content, RowContent::Lines { lines, .. } if lines == texts.len() as u64));
            for (n, text) in (0..).zip(texts) {
                all.push((Position { change, lines: n + 1 }, step.to_string(), row.first_line + n, text.into_bytes()));
            }
        }
    }
    for log in &logs[2..] {
        open.close(&log.claim, LogGap::None, &mut change, &mut batch);
    }
    store.save(epoch, &batch).await.unwrap();
    all
}

async fn next_lines(reader: &mut LogReader) -> Vec<Line> {
    let line = |(position, event)| match event {
        LogEvent::Line(line) => (position, line.step.to_string(), line.n, line.data.0),
        other => panic!("{other:?}"),
    };
    reader.next_lines().await.unwrap().into_iter().map(line).collect()
}

async fn rest(mut reader: LogReader) -> Vec<Line> {
    let mut all = Vec::new();
    while let page = next_lines(&mut reader).await
        && !page.is_empty()
    {
        all.extend(page);
    }
    all
}

async fn parts(mut reader: LogReader) -> Vec<(String, u64, Vec<u8>)> {
    let mut all = Vec::new();
    while let page = reader.next_parts().await.unwrap()
        && !page.is_empty()
    {
        for (_, part) in page {
            let LogPart::Lines(part) = part else { panic!("{part:?}") };
            let runs = part.runs().unwrap();
            let lines = (part.n..).zip(runs.iter().flat_map(|run| run.lines().collect::<Vec<_>>()));
            all.extend(lines.map(|(n, line)| (part.step.to_string(), n, line.data.0)));
        }
    }
    all
}

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.0 >> 33).unwrap() % limit
    }
}
