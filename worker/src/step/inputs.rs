//! Puts the outputs of other steps into a step's container.

use longshore_protocol::extras::Input;
use longshore_protocol::job::Source;
use tokio::io::{BufReader, duplex};

use super::task::{End, Task};
use crate::clock::now_ms;
use crate::engine::{Engine, EngineError};
use crate::files::select::{Selected, select};
use crate::scratch::CHUNK_BYTES;
use crate::state::context::Context;

/// Streams one input from the blob store into the container. After an error some of its files may be there.
pub(super) async fn inject<E: Engine>(context: &Context<E>, task: &Task, input: &Input) -> Result<(), End> {
    let Input { from, files, path, target, optional } = input;
    let source = Source { blob: files.blob.clone(), bytes: files.bytes, target: target.clone() };
    let broken = |reason: String| EngineError::Input { reason: format!("the outputs of `{from}`: {reason}") };
    let call = || async {
        let ((whole, to_select), (part, to_inject)) = (duplex(CHUNK_BYTES), duplex(CHUNK_BYTES));
        let copied = async { context.blobs.copy(&source, whole).await.map_err(|error| broken(error.to_string())) };
        let selected = async {
            let selected = select(BufReader::with_capacity(CHUNK_BYTES, to_select), part, path, now_ms() / 1000).await;
            selected.map_err(|error| broken(error.to_string()))
        };
        let injected = context.engine.inject(&task.container, task.job.spec.user.as_deref(), target, to_inject);
        // In this order: if the blob or the Engine fails, the selection between them only sees a closed pipe.
        tokio::try_join!(biased; copied, injected, selected).map(|((), (), selected)| selected)
    };
    match context.retrying("inject", call).await {
        Ok(Selected::Found) => Ok(()),
        Ok(Selected::Missing) if *optional => Ok(()),
        Ok(Selected::Missing) => Err(End::error(format!("the input `{path}` is not among the outputs of `{from}`"))),
        Ok(Selected::LinkLeadsOut(link)) => Err(End::error(format!(
            "`{}` among the outputs of `{from}` is a hard link to a file outside the input `{path}`",
            link.display()
        ))),
        Err(EngineError::Refused { status: 400, reason, .. }) => {
            Err(End::error(format!("the outputs of `{from}` cannot be put into {target}: {reason}")))
        }
        Err(error) => Err(End::unprepared(error)),
    }
}
