//! Cache records (P25), secrets (P29), documents, pins, and the deletion of runs (P27).

use longshore_core::journal::{CacheKey, CacheRecord, Origin, SharedResult};
use longshore_core::view::StepPhase;
use longshore_protocol::event::{AttemptId, AttemptResult};
use longshore_protocol::secret::Sealed;
use longshore_protocol::transfer::Location;
use longshore_protocol::{Attempt, ExecutionId, Outcome, RunId};
use longshore_storage::store::batch::{Batch, SecretRow};
use longshore_storage::store::documents::{Document, DocumentRange, Kind};

use super::TestDatabase;
use super::rows::{log_end, log_row, new_log, run_row, settled, step_row};

/// An attempt of this run. Every call returns the same attempt.
fn claim(run: RunId) -> AttemptId {
    AttemptId { run, execution: ExecutionId::of_step(run, &"s".into()), attempt: Attempt(1) }
}

fn key(number: u64) -> CacheKey {
    serde_json::from_value(number.to_string().into()).unwrap()
}

/// A cache record with the key `number`, whose log is in this run.
pub fn record(number: u64, run: RunId) -> CacheRecord {
    let shared = SharedResult {
        result: AttemptResult::bare(Outcome::Passed),
        engine: "e".into(),
        worker: "w".parse().unwrap(),
        sources: None,
        tried_again: false,
    };
    CacheRecord {
        key: key(number),
        origin: Origin { run, step: "s".into(), at_ms: 1 },
        made_at_ms: 2,
        shared,
        log: claim(run),
        pushed: None,
    }
}

/// A batch with nothing but these cache records.
pub fn records(records: impl IntoIterator<Item = CacheRecord>) -> Batch {
    Batch { cache: records.into_iter().map(|record| (record.key.clone(), record)).collect(), ..Batch::default() }
}

/// Tests P25 with more cache keys than fit into one SQL statement.
pub async fn p25_a_key_leads_to_its_newest_record(database: &impl TestDatabase) {
    let store = database.open().await;
    let run = RunId::new();
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    store.save(epoch, &records((0..600).map(|number| record(number, run)))).await.unwrap();
    let newer =
        [CacheRecord { pushed: Some(Location::Registry { reference: "r".to_owned() }), ..record(7, RunId::new()) }];
    store.save(epoch, &records(newer.clone())).await.unwrap();
    assert_eq!(store.cache_records(&[key(7), key(600)]).await.unwrap(), newer);
    assert_eq!(store.cache_records(&(0..700).map(key).collect::<Vec<_>>()).await.unwrap().len(), 600);
}

/// Tests rule P27 of `docs/internals/protocol.md`.
pub async fn p27_a_pin_stays_until_it_is_removed(database: &impl TestDatabase) {
    let store = database.open().await;
    let run = RunId::new();
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    for pinned in [true, true, false, false] {
        store.save(epoch, &Batch { pins: [(run, pinned)].into(), ..Batch::default() }).await.unwrap();
        assert_eq!(store.pinned().await.unwrap(), Vec::from_iter(pinned.then_some(run)));
    }
}

/// Tests rule P27 of `docs/internals/protocol.md`.
pub async fn p27_a_deleted_run_leaves_nothing_and_others_stay_whole(database: &impl TestDatabase) {
    let store = database.open().await;
    let gone = RunId::new();
    let stays = RunId::new();
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let pin_of = |run: RunId| format!("{}/name", run.0.simple());
    for (number, run) in [(10, gone), (20, stays)] {
        let log = claim(run);
        let batch = Batch {
            entries: vec![settled(number, run)],
            runs: vec![run_row(number, run, true)],
            steps: vec![step_row(number + 1, run, 0, StepPhase::Settled)],
            logs: vec![new_log(&log)],
            log_rows: vec![log_row(number + 2, &log, 1, 0, "line\n")],
            log_ends: vec![log_end(&log, 5_000, 1, false)],
            chunks: vec![super::rows::chunk(&[log_row(number + 2, &log, 1, 0, "line\n")], 5_000)],
            documents: [((Kind::ImagePin, pin_of(run)), Some(Document::of(&number, None)))].into(),
            ..records([record(number, run)])
        };
        store.save(epoch, &batch).await.unwrap();
    }
    // More rows than one transaction deletes.
    let log_rows = (100..10_200).map(|line| log_row(line, &claim(gone), line, line, "\n")).collect();
    store.save(epoch, &Batch { log_rows, ..Batch::default() }).await.unwrap();
    while store.summary(gone).await.unwrap().is_some() {
        store.save(epoch, &Batch { deleted: vec![gone], ..Batch::default() }).await.unwrap();
    }

    for (run, exists) in [(gone, false), (stays, true)] {
        let log = claim(run);
        let found = [
            store.run(run).await.unwrap().is_some(),
            !store.entries_of(run).await.unwrap().is_empty(),
            store.first_entry(run).await.unwrap().is_some(),
            store.is_log_open(&log).await.unwrap(),
            store.row_of_line(log.execution, log.attempt, 1).await.unwrap().is_some(),
            store.document(Kind::ImagePin, &pin_of(run)).await.unwrap().is_some(),
        ];
        assert_eq!(found, [exists; 6]);
    }
    let sizes = store.sizes_of_runs(&[gone, stays]).await.unwrap();
    assert!(sizes[&gone] == 0 && sizes[&stays] > 5_000, "{sizes:?}");
    assert_eq!(store.cache_records(&[key(10), key(20)]).await.unwrap(), [record(20, stays)]);
}

/// P29: secrets are set, replaced and removed one by one.
pub async fn p29_a_tenant_has_its_own_secrets(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let sealed = |at: u64| Sealed(format!("set at {at}"));
    let change = |(tenant, name, at): (&str, &str, Option<u64>)| {
        ((tenant.to_owned(), name.to_owned()), at.map(|at| SecretRow { sealed: sealed(at), set_at_ms: at }))
    };
    let first = [("a", "X", Some(1)), ("a", "Y", Some(2)), ("b", "Y", Some(3))];
    let second = [("a", "X", Some(4)), ("a", "Y", None), ("b", "X", None)];
    for changes in [first, second] {
        store.save(epoch, &Batch { secrets: changes.map(change).into(), ..Batch::default() }).await.unwrap();
    }
    for (tenant, kept, at, removed) in [("a", "X", 4, "Y"), ("b", "Y", 3, "X")] {
        assert_eq!(store.secret_names(tenant).await.unwrap(), [(kept.to_owned(), at)].into());
        assert_eq!(store.secret(tenant, kept).await.unwrap(), Some(sealed(at)));
        assert_eq!(store.secret(tenant, removed).await.unwrap(), None);
    }
}

/// Each kind of document has its own ids, which are sorted bytewise.
pub async fn documents_are_read_by_range_until_they_are_removed_or_expire(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let set = |id: &str, expires_at_ms| {
        ((Kind::Delivery, id.to_owned()), Some(Document { json: id.to_owned(), expires_at_ms }))
    };
    let documents = [set("a/2", Some(10)), set("a/1", None), set("a/3", Some(20)), set("a/4", None), set("b/1", None)];
    store.save(epoch, &Batch { documents: documents.into(), ..Batch::default() }).await.unwrap();
    let range = DocumentRange { kind: Kind::Delivery, prefix: "a/", after: "", limit: 9 };
    assert_eq!(store.documents(DocumentRange { after: "1", limit: 2, ..range }).await.unwrap(), ["a/2", "a/3"]);
    let ids = ["b/1", "missing", "\0"].map(String::from);
    let found = store.documents_for_writer(Kind::Delivery, &ids).await.unwrap();
    assert_eq!(found, [(ids[0].clone(), "b/1".to_owned())].into());
    for (kind, id) in [(Kind::Token, "b/1"), (Kind::Delivery, "\0")] {
        assert_eq!(store.document(kind, id).await.unwrap(), None);
    }
    let documents = [((Kind::Delivery, "a/4".to_owned()), None)].into();
    store.save(epoch, &Batch { documents, expire_documents: Some(15), ..Batch::default() }).await.unwrap();
    assert_eq!(store.documents(range).await.unwrap(), ["a/1", "a/3"]);
}
