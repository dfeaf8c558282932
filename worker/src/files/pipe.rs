//! Connects the writer of a tar with its reader.

use std::pin::pin;

use longshore_engine::EngineError;

/// Runs the two ends of a pipe. The first error wins. The reader still gets to its end: an injection that is dropped
/// leaves the supervisor waiting for the rest of its tar, and the next one waiting for that.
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
