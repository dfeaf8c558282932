//! Keeps [`Baseline`]s for a worker that lacks permission to read the Docker Engine's layers. The viewer
//! (`src/bin/viewer.rs`) is a helper program that runs in a container with that permission.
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

use std::io::{self, BufRead as _, BufReader, Read as _, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Baseline, Difference, Overlay, Unfit};
use crate::wire::FileTime;

/// Serves a worker's requests until the worker disconnects.
pub fn serve(socket: &Path) {
    while let Ok(mut stream) = UnixStream::connect(socket)
        && stream.read_exact(&mut [0]).is_ok()
    {
        // Serve each connection in its own thread, so that one large comparison does not hold up the others. Errors are
        // ignored here, because they close the connection, which the worker notices.
        let _ = std::thread::Builder::new().spawn(move || serve_baseline(Connection(BufReader::new(stream))));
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
        stream.write_all(&[0])?;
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

#[derive(Debug)]
struct Connection(BufReader<UnixStream>);

impl Connection {
    fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        self.0.get_mut().write_all(&line)
    }

    fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut line = Vec::new();
        if self.0.read_until(b'\n', &mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(serde_json::from_slice(&line)?)
    }
}
