//! Runs one *term*, an uninterrupted period as leader (P21): recovers the state from the store, then processes batches
//! of inputs until leadership is lost or the process ends.

use std::sync::Arc;

use longshore_protocol::Epoch;
use longshore_storage::store::epoch::RENEW;
use longshore_storage::store::{Store, StoreError};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::Shared;
use crate::error::TermError;
use crate::inputs::{Arrival, Inputs};
use crate::leadership::Term;
use crate::recover::recover;
use crate::request::Request;
use crate::tasks::{Started, start};
use crate::writer::Writer;

/// Acts as the leader until `shutdown` is cancelled, or until an error ends this process's leadership.
pub async fn lead(
    shared: Shared,
    epoch: Epoch,
    commands: &mut mpsc::Receiver<Request>,
    shutdown: &CancellationToken,
) -> Result<(), TermError> {
    let term = Term::new(shutdown.child_token());
    term.lasting_for(Box::pin(run_term(shared, epoch, commands, &term))).await
}

async fn run_term(
    shared: Shared,
    epoch: Epoch,
    commands: &mut mpsc::Receiver<Request>,
    term: &Term,
) -> Result<(), TermError> {
    // Keep renewing the epoch (the claim to leadership) during recovery. Replaying a long journal takes longer than the
    // epoch takes to expire: without renewals, two coordinators would take the epoch from each other for ever. If the
    // epoch is lost anyway, the first transaction fails.
    let recovering = term.ended.child_token();
    term.tasks.spawn(recovering.clone().run_until_cancelled_owned(renew(shared.store.clone(), epoch)));
    let begun = begin(shared, epoch, commands, term).await.map_err(unreadable);
    recovering.cancel();
    let (writer, inputs) = begun?;
    process_batches(writer, inputs, &term.ended).await
}

/// Reads the state that the previous leader saved, starts the tasks and saves the first transaction.
async fn begin<'a>(
    shared: Shared,
    epoch: Epoch,
    commands: &'a mut mpsc::Receiver<Request>,
    term: &Term,
) -> Result<(Writer, Inputs<'a>), TermError> {
    let recovered = recover(&shared).await?;
    let Started { handles, deliveries, reports, begun } = start(&shared, epoch, recovered.counters.outbox, term);
    let mut writer = Writer::new(shared, epoch, recovered, handles);
    writer.begin().await?;
    // Ignore a send error, which means that this coordinator has stopped leading.
    let _ = begun.send(());
    Ok((writer, Inputs::new(commands, reports, deliveries)))
}

/// Passes batches of inputs to the writer until `stop` is cancelled. While a transaction runs, the next batch's inputs
/// accumulate.
async fn process_batches(
    mut writer: Writer,
    mut inputs: Inputs<'_>,
    stop: &CancellationToken,
) -> Result<(), TermError> {
    loop {
        let timer = writer.time_to_wakeup();
        let Some(batch) = inputs.next_batch(timer, stop).await else { return Ok(writer.end().await?) };
        // Skip the explicit renewal of leadership if a transaction was saved recently, because every transaction also
        // renews leadership.
        if matches!(batch[..], [Arrival::Renew]) && writer.last_save().elapsed() < RENEW / 2 {
            continue;
        }
        inputs.deliveries.pace_output(writer.process(batch).await?);
    }
}

/// Treats unreadable data as a permanent error, because the next leader could not read it either.
fn unreadable(error: TermError) -> TermError {
    match error {
        TermError::Store(unreadable @ StoreError::Unreadable { .. }) => TermError::Replay(unreadable.to_string()),
        error => error,
    }
}

async fn renew(store: Arc<dyn Store>, epoch: Epoch) {
    loop {
        tokio::time::sleep(RENEW).await;
        if let Err(error) = store.renew_epoch(epoch).await {
            tracing::warn!(%error, %epoch, "cannot renew the leader's lease (epoch)");
        }
    }
}
