//! Keeps [`Baseline`]s for a worker that lacks permission to read the Docker Engine's layers. The viewer
//! (`src/bin/viewer.rs`) is a helper program that runs in a container with that permission.
//!
//! Each baseline has a connection, and ends with it. The viewer keeps one spare connection waiting at the worker's
//! socket, and ends when that connection is closed: so it never outlives its worker. Worker and viewer always have the
//! same version, since no worker adopts a viewer.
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

/// Serves a worker until it has gone.
pub fn serve(socket: &Path) {
    while let Ok(mut stream) = UnixStream::connect(socket)
        && stream.read_exact(&mut [0]).is_ok()
    {
        // Serve each connection in its own thread, so that one large comparison does not hold up the others. The worker
        // sees every error as the connection's end.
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

/// The worker's end of a baseline that a viewer keeps. After an error it is of no more use.
#[derive(Debug)]
pub struct Viewed(Connection);

impl Viewed {
    /// Claims the viewer's waiting connection. An error means that the viewer has ended.
    pub fn claim(mut stream: UnixStream) -> io::Result<Self> {
        stream.write_all(&[0])?;
        Ok(Self(Connection(BufReader::new(stream))))
    }

    /// Runs [`Baseline::take`] in the viewer. It must be called once, before any other method.
    pub fn take(&mut self, overlay: &Overlay, root: Option<FileTime>) -> Result<(), Unfit> {
        self.0.send(&(overlay, root))?;
        self.0.receive()?
    }

    /// Runs [`Baseline::diff`] in the viewer. [`write_originals`](Self::write_originals) must follow, unless there is
    /// no content.
    pub fn diff(&mut self, root: Option<FileTime>) -> Result<Difference, Unfit> {
        self.0.send(&root)?;
        self.0.receive()?
    }

    /// As [`Difference::write_originals`], for the last difference.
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
