//! One call of `docker load`, whose archive is written while it is sent.

use std::pin::pin;
use std::time::Duration;

use bollard::query_parameters::ImportImageOptionsBuilder;
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use longshore_engine::EngineError;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;

use crate::api::{Api, errors};

/// The timeout for a load, including the download. It allows for 100 GB at 30 MB a second.
const LOAD: Duration = Duration::from_hours(1);

/// How many chunks of the archive can be queued. One chunk is sent while the next one waits.
const PIECES_MAX: usize = 2;

const BLOCK: u16 = 512;

/// A `docker load` request in progress. Dropping this value aborts the request.
pub(super) struct Request {
    pub(super) archive: Archive,
    pub(super) answer: AbortOnDropHandle<Result<(), EngineError>>,
}

impl Request {
    pub(super) fn open(api: Api) -> Self {
        let (out, body) = mpsc::channel(PIECES_MAX);
        let answer = AbortOnDropHandle::new(tokio::spawn(async move { send(&api, body).await }));
        Self { archive: Archive { out, padding: 0 }, answer }
    }
}

async fn send(api: &Api, body: mpsc::Receiver<Bytes>) -> Result<(), EngineError> {
    let options = ImportImageOptionsBuilder::new().quiet(true).build();
    let body = ReceiverStream::new(body).map(Ok::<_, std::io::Error>);
    let loading = async {
        let mut progress = pin!(api.client().import_image_stream(options, body, None));
        let mut said = String::new();
        while let Some(line) = progress.try_next().await? {
            said.extend(line.stream);
        }
        Ok(said)
    };
    let said = api.limited("load", LOAD, loading).await?;
    // Newer Engines report a failure to unpack a layer in a progress message, so search the messages for one.
    let failed = said.lines().find(|line| line.starts_with("Error unpacking"));
    failed.map_or(Ok(()), |line| Err(errors::refused("load", 500, line.to_owned())))
}

/// A tar that is being sent.
pub(super) struct Archive {
    out: mpsc::Sender<Bytes>,
    /// How many bytes of padding the current file needs to fill its last block.
    padding: usize,
}

impl Archive {
    /// Ends the archive with the list of its images.
    pub(super) async fn finish(mut self, manifest: &serde_json::Value) {
        self.file("manifest.json", manifest.to_string().into()).await;
        self.put(vec![0; self.padding + 2 * usize::from(BLOCK)].into()).await;
    }

    pub(super) async fn file(&mut self, name: &str, content: Bytes) {
        self.begin(name, content.len() as u64).await;
        self.put(content).await;
    }

    pub(super) async fn begin(&mut self, name: &str, bytes: u64) {
        let mut header = tar::Header::new_gnu();
        header.set_path(name).expect("INVARIANT: the names are short and relative");
        header.set_entry_type(tar::EntryType::Regular);
        header.set_mode(0o644);
        header.set_size(bytes);
        header.set_cksum();
        let mut piece = vec![0; self.padding];
        piece.extend_from_slice(header.as_bytes());
        self.put(piece.into()).await;
        self.padding = usize::try_from(bytes.wrapping_neg() % u64::from(BLOCK)).expect("less than a block");
    }

    pub(super) async fn put(&self, bytes: Bytes) {
        // Ignore a send error. If the Engine has stopped reading the archive, its response says why.
        let _ = self.out.send(bytes).await;
    }
}
