//! Puts a step's sources, and the outputs of other steps, into a container.

use longshore_engine::clock::now_ms;
use longshore_engine::scratch::CHUNK_BYTES;
use longshore_engine::{ContainerName, Engine, EngineError};
use longshore_protocol::features::Input;
use longshore_protocol::job::{Source, StepSpec};
use tokio::io::{BufReader, duplex};

use super::sources::{self, Staged};
use crate::files::pipe::feeding;
use crate::files::select::{Selected, select};
use crate::state::context::Context;
use crate::step::task::End;

/// Streams the sources and inputs from the blob store. After an error, some of the files may have been written. Returns
/// a log line for each source that had files skipped because a cache is mounted at their path.
pub(crate) async fn inject_all<E: Engine>(
    context: &Context<E>,
    container: &ContainerName,
    spec: &StepSpec,
    staged: Option<Staged>,
) -> Result<Vec<String>, End> {
    let notes = Box::pin(sources::inject_all(context, container, spec, staged)).await?;
    for input in &spec.features.inputs {
        Box::pin(inject_input(context, container, spec.user.as_deref(), input)).await?;
    }
    Ok(notes)
}

async fn inject_input<E: Engine>(
    context: &Context<E>,
    container: &ContainerName,
    user: Option<&str>,
    input: &Input,
) -> Result<(), End> {
    let Input { from, files, path, target, optional } = input;
    let source = Source::whole(files.blob.clone(), files.bytes, target);
    let broken = |reason: String| EngineError::Input { reason: format!("the outputs of `{from}`: {reason}") };
    let call = || async {
        let (whole, to_select) = duplex(CHUNK_BYTES);
        let (part, to_inject) = duplex(CHUNK_BYTES);
        let copied = async { context.blobs.copy(&source, whole).await.map_err(|error| broken(error.to_string())) };
        let selected = async {
            let selected = select(BufReader::with_capacity(CHUNK_BYTES, to_select), part, path, now_ms() / 1000).await;
            selected.map_err(|error| broken(error.to_string()))
        };
        let injected = context.engine.inject(container, user, target, to_inject);
        feeding(copied, feeding(selected, injected)).await.map(|((), (selected, ()))| selected)
    };
    match context.retrying("inject", call).await {
        Ok(Selected::Found) => Ok(()),
        Ok(Selected::Missing) if *optional => Ok(()),
        Ok(Selected::Missing) => Err(End {
            lacks_input_from: Some(Box::new(from.clone())),
            ..End::error(format!("the input `{path}` is not among the outputs of `{from}`"))
        }),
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
