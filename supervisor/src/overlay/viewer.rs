//! Keeps [`Baseline`]s for a worker that lacks permission to read the Docker Engine's layers. The viewer
//! (`src/bin/viewer.rs`) is a helper program that runs in a container with that permission. It also answers
//! the calls of a [`LayerStore`]. In a container with other rights, the same program [routes](crate::network).
//!
//! Each baseline uses its own connection, and is dropped when that connection closes. The viewer always keeps one idle
//! connection open to the worker's socket, and exits when that connection closes, so it never outlives its worker. A
//! restarted worker starts a new viewer, so the two always have the same version.
//!
//! ```text
//! worker                                     viewer
//!    |-- one byte ----------------------------->|   it connects again
//!    |-- (Overlay, root) ---------------------->|   each message is a line of JSON
//!    |<- Result<(), Unfit> ---------------------|
//!    |-- root --------------------------------->|   any number of times
//!    |<- Result<Difference, Unfit>, originals --|
//! ```

use std::io::{self, BufReader, Read as _, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use super::connection::Connection;
use super::{Baseline, Difference, LayerStore, Overlay, Unfit, store};
use crate::wire::FileTime;

/// The first byte of a connection says what the worker uses it for.
const FOR_BASELINE: u8 = 0;
const FOR_STORE: u8 = 1;
const FOR_ROUTER: u8 = 2;

/// The timeout for a call to the [`LayerStore`]. A sync may have to write gigabytes to a slow disk.
const STORE_ANSWER: Duration = Duration::from_mins(10);

/// Serves a worker's requests until the worker disconnects.
pub fn serve(socket: &Path) {
    let mut purpose = [0];
    while let Ok(mut stream) = UnixStream::connect(socket)
        && stream.read_exact(&mut purpose).is_ok()
    {
        let serve = match purpose {
            [FOR_STORE] => store::serve,
            [FOR_ROUTER] => |worker: Connection| crate::network::serve(worker.0.into_inner()),
            _ => serve_baseline,
        };
        // Serve each connection in its own thread, so that one large comparison does not hold up the others. Errors are
        // ignored here, because they close the connection, which the worker notices.
        let _ = std::thread::Builder::new().spawn(move || serve(Connection(BufReader::new(stream))));
    }
}

fn serve_baseline(mut worker: Connection) -> io::Result<()> {
    let (overlay, root) = worker.receive()?;
    let taken = Baseline::take(overlay, root);
    worker.send(&taken.as_ref().map(drop))?;
    let Ok(mut baseline) = taken else { return Ok(()) };
    loop {
        let compared = baseline.diff(worker.receive()?);
        worker.send(&compared)?;
        if let Ok(difference) = compared {
            difference.write_originals(worker.0.get_mut())?;
        }
    }
}

/// The worker's handle to a baseline that is stored in the viewer, the helper process that reads layers. The handle is
/// unusable after an error.
#[derive(Debug)]
pub struct Viewed(Connection);

impl Viewed {
    /// Starts using the idle connection that the viewer process has opened in advance. An error means that the viewer
    /// has exited.
    pub fn claim(mut stream: UnixStream) -> io::Result<Self> {
        stream.write_all(&[FOR_BASELINE])?;
        Ok(Self(Connection(BufReader::new(stream))))
    }

    /// Runs [`Baseline::take`] in the viewer. It must be called once, before any other method.
    pub fn take(&mut self, overlay: &Overlay, root: Option<FileTime>) -> Result<(), Unfit> {
        self.0.send(&(overlay, root))?;
        self.0.receive()?
    }

    /// Runs [`Baseline::diff`] in the viewer. If the result has file contents to restore, the caller must call
    /// [`write_originals`](Self::write_originals) next.
    pub fn diff(&mut self, root: Option<FileTime>) -> Result<Difference, Unfit> {
        self.0.send(&root)?;
        self.0.receive()?
    }

    /// Like [`Difference::write_originals`], but receives the file contents from the viewer. `difference` must be the
    /// result of the latest `diff` call.
    pub fn write_originals(&mut self, difference: &Difference, out: &mut impl Write) -> io::Result<()> {
        let bytes = difference.undo.content_bytes();
        let copied = io::copy(&mut (&mut self.0.0).take(bytes), out)?;
        if copied == bytes { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

/// Like [`Viewed::claim`], but for a call to the [`LayerStore`].
pub fn claim_store(mut stream: UnixStream) -> io::Result<LayerStore> {
    stream.write_all(&[FOR_STORE])?;
    stream.set_read_timeout(Some(STORE_ANSWER))?;
    stream.set_write_timeout(Some(STORE_ANSWER))?;
    Ok(LayerStore(Connection(BufReader::new(stream))))
}

/// Like [`Viewed::claim`], but for [one change](crate::network::Sockets::apply_by) to a network namespace.
pub fn claim_router(mut stream: UnixStream) -> io::Result<UnixStream> {
    stream.write_all(&[FOR_ROUTER]).map(|()| stream)
}
