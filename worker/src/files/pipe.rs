//! Connects the writer of a tar with its reader.

use std::pin::pin;

use longshore_engine::EngineError;

/// Runs both ends of a pipe, and returns the first error. The reader always runs to completion. If a copy into a
/// container were cancelled, the supervisor would keep waiting for the rest of the tar, and block the next copy.
pub(crate) async fn feeding<W, R>(
    writer: impl Future<Output = Result<W, EngineError>>,
    reader: impl Future<Output = Result<R, EngineError>>,
) -> Result<(W, R), EngineError> {
    let mut writer = pin!(writer);
    let mut reader = pin!(reader);
    tokio::select! {
        biased;
        written = &mut writer => {
            let read = reader.await;
            Ok((written?, read?))
        }
        read = &mut reader => {
            let read = read?;
            Ok((writer.await?, read))
        }
    }
}
