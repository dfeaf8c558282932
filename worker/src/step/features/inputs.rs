//! Puts a step's sources, and the outputs of other steps, into a container.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::OnceLock;

use longshore_engine::clock::now_ms;
use longshore_engine::scratch::CHUNK_BYTES;
use longshore_engine::{ContainerName, Engine, EngineError};
use longshore_protocol::features::Input;
use longshore_protocol::job::{Source, StepSpec};
use tokio::io::{BufReader, duplex};

use crate::blobs::PIPE_BYTES;
use crate::files::hide::{caches_below, hide};
use crate::files::select::{Selected, select};
use crate::state::context::Context;
use crate::step::task::End;

/// Streams them from the blob store. After an error some of their files may be there. Returns a line for the log for
/// each source of which a cache hides something.
pub(crate) async fn inject_all<E: Engine>(
    context: &Context<E>,
    container: &ContainerName,
    spec: &StepSpec,
) -> Result<Vec<String>, End> {
    let mut notes = Vec::new();
    for source in &spec.sources {
        let hidden = Box::pin(inject_source(context, container, spec, source)).await?;
        let hidden = hidden.map(|name| Path::new(&source.target).join(name));
        notes.extend(
            hidden.map(|path| format!("{} is left out, with all else that a cache there hides", path.display())),
        );
    }
    for input in &spec.features.inputs {
        Box::pin(inject_input(context, container, spec.user.as_deref(), input)).await?;
    }
    Ok(notes)
}

/// Returns the first file that a cache hides.
async fn inject_source<E: Engine>(
    context: &Context<E>,
    container: &ContainerName,
    spec: &StepSpec,
    source: &Source,
) -> Result<Option<PathBuf>, End> {
    let hidden = caches_below(&source.target, &spec.features.shape.caches);
    let inject = |tar| context.engine.inject(container, spec.user.as_deref(), &source.target, tar);
    // The first error wins: a damaged blob is dropped, so later tries only find it missing.
    let first = OnceLock::new();
    let call = || async {
        let (sink, tar) = duplex(PIPE_BYTES);
        let copied = async {
            let copied = context.blobs.copy(source, sink).await;
            copied.map_err(|error| EngineError::Input { reason: first.get_or_init(|| error.to_string()).clone() })
        };
        let injected = async {
            if hidden.is_empty() {
                return inject(tar).await.map(|()| None);
            }
            let (rest, to_inject) = duplex(CHUNK_BYTES);
            let filtered = hide(BufReader::with_capacity(CHUNK_BYTES, tar), rest, &hidden);
            let filtered = async { filtered.await.map_err(|error| EngineError::Input { reason: error.to_string() }) };
            feeding(filtered, inject(to_inject)).await.map(|(first, ())| first)
        };
        // Both must succeed: a truncated tar may look whole to the Engine.
        feeding(copied, injected).await.map(|((), first)| first)
    };
    context.retrying("inject", call).await.map_err(End::unprepared)
}

/// Runs the two ends of a pipe. The first error wins. The reader still gets to its end: an injection that is dropped
/// leaves the supervisor waiting for the rest of its tar, and the next one waiting for that.
async fn feeding<W, R>(
    writer: impl Future<Output = Result<W, EngineError>>,
    reader: impl Future<Output = Result<R, EngineError>>,
) -> Result<(W, R), EngineError> {
    let (mut writer, mut reader) = (pin!(writer), pin!(reader));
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

async fn inject_input<E: Engine>(
    context: &Context<E>,
    container: &ContainerName,
    user: Option<&str>,
    input: &Input,
) -> Result<(), End> {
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
        let injected = context.engine.inject(container, user, target, to_inject);
        feeding(copied, feeding(selected, injected)).await.map(|((), (selected, ()))| selected)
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
