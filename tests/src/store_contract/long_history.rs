//! The queries that must not grow with the age of a fleet: lists of runs, the entries of workers, and the cleanup (P27).

use std::collections::BTreeSet;

use longshore_core::LOST_WORKERS_KEPT;
use longshore_core::journal::{CacheRecord, Entry};
use longshore_core::view::{RunOutcome, RunSummary};
use longshore_protocol::transfer::Location;
use longshore_protocol::{BlobHash, RunId, SnapshotId};
use longshore_storage::store::batch::{Batch, RunRow};
use longshore_storage::store::cleanup::{Age, CleanupChange, Expired, Expiry, FORMER_LAYERS, NewReference, Target};
use longshore_storage::store::recover::JournalRow;
use longshore_storage::store::runs::{Cursor, RunFilter, RunPhase};
use longshore_wire::retention::KeptSnapshot;
use longshore_wire::runs::SANDBOX_LABEL;

use super::TestDatabase;
use super::keeping::{record, records};
use super::rows::{accepted, entries, heard, joined, run_row, settled, summary};
use crate::Rng;

fn changes(cleanup: Vec<CleanupChange>) -> Batch {
    Batch { cleanup, ..Batch::default() }
}

/// There are more runs than a search reads before it turns to the index of texts, and only some are recorded.
pub async fn a_list_has_the_runs_that_match_whichever_index_it_walks(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let run = |n: u64| {
        let branch = if n.is_multiple_of(300) { "Rare_branch" } else { "main" };
        let labels =
            [("branch", branch), if n.is_multiple_of(3) { (SANDBOX_LABEL, "x") } else { ("commit", "c0ffee") }];
        RunSummary {
            name: format!("name{}", n / 1000),
            tenant: format!("t{}", n % 7 / 6),
            labels: labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            outcome: (!n.is_multiple_of(11)).then_some(RunOutcome::Passed),
            ..summary(RunId::new(), n / 2)
        }
    };
    let mut all: Vec<RunSummary> = (0..2_300).map(run).collect();
    let row = |run: &RunSummary| RunRow { summary: run.clone(), ..run_row(1, run.run, run.outcome.is_some()) };
    store.save(epoch, &Batch { runs: all.iter().map(row).collect(), ..Batch::default() }).await.unwrap();
    let recorded = store.unrecorded_runs(true, None, 800).await.unwrap().into_iter().map(|run| (run, 1)).collect();
    store.save(epoch, &changes(vec![CleanupChange::Recorded(recorded)])).await.unwrap();

    all.sort_by_key(|run| std::cmp::Reverse(Cursor::at(run)));
    let oldest = all[2_290].run.to_string();
    let mut rng = Rng::new(94);
    let mut maybe = |texts: &[&str]| texts.get(rng.below(texts.len() * 2)).map(|text| (*text).to_owned());
    for round in 0..60 {
        let filter = RunFilter {
            tenant: maybe(&["t0", "t1"]),
            other_tenants: Vec::from_iter(maybe(&["t1"])),
            name: maybe(&["name0", "name2"]),
            search: maybe(&["rare_B", "ame0", "ffe", &oldest[25..33], "nowhere"]),
            state: maybe(&["open", "passed"])
                .map(|word| if word == "open" { RunPhase::Open } else { RunPhase::Passed }),
            labels: maybe(&["branch=main", "branch=Rare_branch"])
                .into_iter()
                .chain(maybe(&["commit=c0ffee"]))
                .collect(),
            without: None,
            sandboxes: maybe(&["only", "none"]).map(|word| word == "only"),
            before: (round % 4 == 0).then(|| Cursor::at(&all[round * 10])),
        };
        // Narrow filters leave too few runs for a search to need the index of texts.
        for filter in [RunFilter { search: filter.search.clone(), ..RunFilter::default() }, filter] {
            let expected: Vec<_> = all.iter().filter(|run| filter.matches(run)).take(20).cloned().collect();
            assert_eq!(store.list_runs(&filter, 20).await.unwrap(), expected, "{filter:?}");
        }
    }
}

/// The result leaves out other runs, other workers, `heard` entries, and a worker's earlier and later processes.
pub async fn a_finished_run_is_recalled_with_the_entries_of_its_own_workers(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let [run, other] = [RunId::new(), RunId::new()];
    let journal = vec![
        joined(1, "w1"),
        joined(2, "w1"),
        joined(3, "w2"),
        accepted(4, other, "w2"),
        accepted(5, run, "w1"),
        heard(6, 1),
        joined(7, "w1"),
        settled(8, run),
        joined(9, "w1"),
    ];
    let runs = vec![run_row(1, run, true), run_row(2, other, true)];
    store.save(epoch, &Batch { runs, ..entries(journal) }).await.unwrap();
    let recalled = store.entries_to_recall(run).await.unwrap();
    assert_eq!(recalled.iter().map(|(at, _)| *at).collect::<Vec<_>>(), [2, 5, 7, 8]);
    let (rows, shown) = store.journal_and_view(run).await.unwrap().unwrap();
    assert_eq!(rows.iter().map(|row| (row.at_ms, row.entry.clone())).collect::<Vec<_>>(), recalled);
    assert_eq!((shown.view.summary.run, shown.done), (run, true));
    assert!(store.journal_and_view(RunId::new()).await.unwrap().is_none());
    assert_eq!(numbers(store.journal_of_workers().await.unwrap()), [1, 2, 3, 6, 7, 9]);
}

/// Those workers can still be looked up, and their queues are deleted once.
pub async fn a_new_leader_leaves_out_the_workers_that_were_lost_long_ago(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let open = RunId::new();
    let lost = |seq, name: &str| JournalRow {
        seq,
        at_ms: seq,
        entry: Entry::LeaseEnded { worker: name.parse().unwrap(), left: false },
    };
    let mut journal = vec![joined(1, "w1"), heard(2, 1), lost(3, "w1"), joined(4, "live"), joined(5, "owner")];
    journal.extend([accepted(6, open, "owner"), lost(7, "owner"), joined(8, "live")]);
    for seq in (10..).step_by(2).take(LOST_WORKERS_KEPT) {
        journal.extend([joined(seq, &format!("w{seq}")), lost(seq + 1, &format!("w{seq}"))]);
    }
    store.save(epoch, &Batch { runs: vec![run_row(1, open, false)], ..entries(journal) }).await.unwrap();
    let replayed = numbers(store.entries_to_replay().await.unwrap());
    assert_eq!((&replayed[..5], replayed.len()), (&[5, 6, 7, 8, 10][..], 4 + 2 * LOST_WORKERS_KEPT));
    let [first, owner, new] = ["W1", "owner", "new"].map(|name| name.parse().unwrap());
    assert_eq!(numbers(store.workers_for_writer(&[first, new].into()).await.unwrap()), [1, 2, 3]);

    let with_queues = store.lost_workers(7, 9).await.unwrap();
    assert_eq!((with_queues.len(), &with_queues[1]), (2, &owner));
    // The second worker comes back and is lost again while its queues are being deleted.
    store.save(epoch, &entries(vec![joined(5_000, "owner"), lost(5_001, "owner")])).await.unwrap();
    store.save(epoch, &changes(vec![CleanupChange::QueuesDeleted(with_queues, 7)])).await.unwrap();
    let with_queues = store.lost_workers(5_001, 5_000).await.unwrap();
    assert_eq!((with_queues.len(), with_queues.last()), (LOST_WORKERS_KEPT + 1, Some(&owner)));
}

/// `tests/end_to_end/cleanup/model.rs` tests whole cleanups with generated runs.
pub async fn p27_the_index_follows_retries_cache_records_and_deletions(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let save = async |batch: Batch| store.save(epoch, &batch).await.unwrap();
    let [old, new] = [RunId::new(), RunId::new()];
    let [own, shared, layer] = ["own", "shared", "layer"].map(|text| BlobHash::of(text.as_bytes()));
    let pushed = Some(Location::Blobs { manifest: layer.clone(), parts: Vec::new(), exchanged: false });
    let runs = vec![run_row(1, old, true), run_row(2, new, true)];
    save(Batch { runs, ..records([CacheRecord { pushed, ..record(1, old) }]) }).await;
    let reference = |(run, blob): (RunId, &BlobHash)| NewReference {
        run,
        tenant: "default".to_owned(),
        submitted_at_ms: 1,
        target: Target::Blob(blob.clone()),
    };
    let references = [(old, &own), (old, &shared), (new, &shared)].map(reference).into();
    let unrecorded = store.unrecorded_runs(true, None, 9).await.unwrap().into_iter().map(|run| (run, 1)).collect();
    save(changes(vec![CleanupChange::References(references), CleanupChange::Recorded(unrecorded)])).await;
    let sizes = store.unmeasured_blobs(9).await.unwrap().into_iter().map(|blob| (blob, 100)).collect();
    save(changes(vec![CleanupChange::Measured(sizes)])).await;

    let all = Expiry { up_to: Some(Age::up_to(1)), ..Expiry::default() };
    let sizes = async || {
        let runs = store.expired_runs(&all, Expired::OthersWithBlobs, Age::OLDEST, 9).await.unwrap();
        (store.counted_bytes(&all).await.unwrap(), runs.iter().map(|run| run.bytes).collect::<Vec<_>>())
    };
    assert_eq!(sizes().await, (302, vec![201, 101]));
    save(Batch { runs: vec![run_row(3, new, false)], ..Batch::default() }).await;
    assert_eq!(sizes().await, (301, vec![301]), "a retried run neither expires nor counts");

    save(records([record(1, new)])).await;
    save(Batch { deleted: vec![old], ..Batch::default() }).await;
    let deleted = store.deleted_runs(None, 9).await.unwrap();
    assert_eq!(deleted, [FORMER_LAYERS, old]);
    let mut unneeded = BTreeSet::new();
    let mut after = None;
    while let Some(found) = store.references_of(&deleted, &Expiry::default(), after.as_ref(), 1).await.unwrap().pop() {
        unneeded.extend(found.is_last.then(|| found.target.name().to_owned()));
        after = Some(found);
    }
    assert_eq!(unneeded, [own.to_string(), layer.to_string()].into());
    save(changes(vec![CleanupChange::Released(deleted)])).await;
    assert_eq!(store.deleted_runs(None, 9).await.unwrap(), []);
    assert_eq!(store.referenced_blobs(&[own, shared.clone(), layer]).await.unwrap(), [shared].into());
    assert_eq!(sizes().await, (0, vec![]));
}

/// A worker can report any text as the name of a snapshot.
pub async fn no_name_of_a_snapshot_fails_a_transaction(database: &impl TestDatabase) {
    let store = database.open().await;
    let epoch = store.take_epoch("t").await.unwrap().unwrap();
    let run = RunId::new();
    let long = (0..100_u8).map(|byte| BlobHash::of(&[byte]).to_string()).collect();
    let names = ["usual".to_owned(), "a\0b".to_owned(), long].map(SnapshotId);
    let kept = KeptSnapshot { run, step: None, engine: "e\0".into(), copies: [].into(), bytes: None };
    let target = |name| Target::Snapshot(name, kept.clone());
    let reference = |name| NewReference { run, tenant: "default".to_owned(), submitted_at_ms: 1, target: target(name) };
    let cleanup = vec![CleanupChange::References(names.clone().map(reference).into())];
    store.save(epoch, &Batch { runs: vec![run_row(1, run, true)], ..changes(cleanup) }).await.unwrap();
    assert_eq!(store.keepers(&names, None).await.unwrap()[&names[0]], (1, kept));
}

fn numbers(rows: Vec<JournalRow>) -> Vec<u64> {
    rows.into_iter().map(|row| row.seq).collect()
}
