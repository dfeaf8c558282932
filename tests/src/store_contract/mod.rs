//! The test suite of every [`Store`]: SQLite, Postgres and the simulated one pass the same rules.
//!
//! * [`leading`]: one process leads, by the store's own clock, and nobody else writes (P21);
//! * [`writing`]: a batch is saved whole or not at all, and survives a crash (P3);
//! * [`recovering`]: what a new leader reads; [`archiving`]: what leaves the journal with a row (P32);
//! * [`reading`]: what the API reads about runs; [`logs`]: about logs; [`results`]: about rows;
//! * [`sealing`]: readers get the same lines and positions from rows as from chunks (P14);
//! * [`keeping`]: cache records, secrets, documents, pins, and the deletion of runs;
//! * [`long_history`]: the queries that must not grow with the age of a fleet.
//!
//! [`store_contract!`](crate::store_contract) makes a test of each rule.

#![allow(clippy::unwrap_used)] // a panic is how a test fails

pub mod archiving;
pub mod keeping;
pub mod leading;
pub mod logs;
pub mod long_history;
pub mod reading;
pub mod recovering;
pub mod results;
pub mod rows;
pub mod sealing;
pub mod writing;

use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::Epoch;
use longshore_storage::store::Store;

/// The database of a store under test. Several processes may have it open at once.
pub trait TestDatabase {
    /// Opens the database as a separate process would. The first call creates the database.
    fn open(&self) -> impl Future<Output = Arc<dyn Store>> + Send;

    /// Simulates a crash of the process that opened this store, without closing the store.
    fn crash(&self, store: Arc<dyn Store>) -> impl Future<Output = ()> + Send;

    /// Lets at least this much time pass on the store's own clock. Returns how much passed.
    fn advance(&self, time: Duration) -> impl Future<Output = Duration> + Send;
}

/// Opens the store and uses its connection once. Otherwise logging in could take up much of an epoch's lifetime during
/// a test.
pub(crate) async fn open_warm(database: &impl TestDatabase) -> Arc<dyn Store> {
    let store = database.open().await;
    // Nobody holds this epoch, so nothing changes.
    store.release_epoch(Epoch(1_000)).await.unwrap();
    store
}

/// Makes a test of each rule. Each test gets its database from this expression.
#[macro_export]
macro_rules! store_contract {
    ($database:expr) => {
        $crate::store_contract!(@each $database;
            leading::p21_only_one_store_holds_the_epoch_until_it_is_released,
            leading::p21_one_of_many_concurrent_attempts_takes_the_epoch,
            leading::p21_an_epoch_that_is_not_renewed_expires_by_the_stores_clock,
            leading::p21_a_stale_leader_writes_nothing,
            leading::p21_a_stalled_leader_continues_if_nobody_took_over,
            writing::p3_a_batch_is_written_whole_or_not_at_all,
            writing::p3_a_saved_batch_survives_a_crash,
            writing::p3_a_cancelled_save_writes_all_or_nothing,
            writing::a_batch_may_have_thousands_of_rows,
            writing::p1_bytes_and_text_are_returned_unchanged,
            recovering::p3_the_outbox_is_returned_in_order_and_unchanged,
            recovering::a_new_writer_continues_the_old_ones_numbers,
            recovering::only_open_runs_are_replayed,
            recovering::p9_only_the_newest_heard_entry_of_a_worker_is_kept,
            recovering::p14_open_logs_are_returned_with_their_stored_length,
            archiving::p32_a_closed_row_leaves_the_journal_with_its_result,
            reading::runs_are_listed_newest_first_page_by_page,
            reading::a_run_is_returned_with_its_steps_and_later_changes,
            reading::runs_are_found_by_name_state_and_label,
            reading::sandboxes_are_listed_apart_from_other_runs,
            reading::a_repeated_submit_is_recognized,
            logs::p14_log_rows_of_a_run_are_returned_in_storage_order,
            logs::p14_a_sealed_chunk_replaces_its_rows,
            sealing::p14_sealing_changes_nothing_for_any_reader,
            logs::a_log_row_is_found_by_its_line_number,
            results::results_are_read_page_by_page_in_every_order,
            results::the_logs_of_a_run_lack_those_of_its_rows,
            keeping::p25_a_key_leads_to_its_newest_record,
            keeping::p29_a_tenant_has_its_own_secrets,
            keeping::documents_are_read_by_range_until_they_are_removed_or_expire,
            keeping::p27_a_pin_stays_until_it_is_removed,
            keeping::p27_a_deleted_run_leaves_nothing_and_others_stay_whole,
            long_history::a_list_has_the_runs_that_match_whichever_index_it_walks,
            long_history::a_finished_run_is_recalled_with_the_entries_of_its_own_workers,
            long_history::a_new_leader_leaves_out_the_workers_that_were_lost_long_ago,
            long_history::no_name_of_a_snapshot_fails_a_transaction,
            long_history::p27_the_index_follows_retries_cache_records_and_deletions,
        );
    };
    (@each $database:expr; $($module:ident::$rule:ident),+ $(,)?) => {
        $(
            #[tokio::test]
            async fn $rule() {
                $crate::store_contract::$module::$rule(&$database).await;
            }
        )+
    };
}
