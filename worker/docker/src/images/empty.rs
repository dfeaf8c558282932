//! An image without files, for containers in which no step runs. It is made here and never pulled.

use bollard::query_parameters::CreateImageOptionsBuilder;
use bytes::Bytes;
use futures_util::stream::{self, TryStreamExt};
use longshore_engine::EngineError;

use crate::api::{Api, QUESTION};

/// The name of the empty image. It is not under `longshore/`, where snapshots are listed. Increase the tag when the
/// image changes.
pub(crate) const EMPTY_IMAGE: &str = "longshore-holder:1";

/// A tar without entries: two blocks of zeros.
const EMPTY_TAR: [u8; 1024] = [0; 1024];

pub(crate) async fn ensure_empty_image(api: &Api) -> Result<(), EngineError> {
    // Import the image under a lock. If two imports ran at once, the second would take the name and leave the first
    // image dangling.
    static IMPORTING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _importing = IMPORTING.lock().await;
    if api.inspect_image(EMPTY_IMAGE).await?.is_some() {
        return Ok(());
    }
    let (repository, tag) = EMPTY_IMAGE.split_once(':').expect("INVARIANT: it has a tag");
    let options = CreateImageOptionsBuilder::new().from_src("-").repo(&api.exact(repository)).tag(tag).build();
    let tar = stream::once(async { Ok::<_, std::io::Error>(Bytes::from_static(&EMPTY_TAR)) });
    let mut progress = api.client().create_image(Some(options), Some(bollard::body_try_stream(tar)), None);
    let importing = async {
        while progress.try_next().await?.is_some() {}
        Ok(())
    };
    api.limited("import", QUESTION, importing).await
}
