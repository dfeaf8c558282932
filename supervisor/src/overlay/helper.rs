//! The program of a worker's helper containers (`src/bin/helper.rs`), which have rights that the worker lacks. It
//! answers the calls of a [`LayerStore`], gives containers a new [`Root`], or [routes](crate::network).
//!
//! The helper always keeps one idle connection open to the worker's socket, and exits when that connection closes, so
//! it never outlives its worker. The worker claims the connection with one byte, and the helper connects again. A
//! restarted worker starts new helpers, so the two always have the same version.

use std::io::{self, BufReader, Read as _, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::connection::Connection;
use super::store::Store;
use super::{IdleConnections, LayerStore, Root, STORE_AT, calls, root};

/// The first byte of a connection says what the worker uses it for.
const FOR_ROOT: u8 = 0;
const FOR_STORE: u8 = 1;
const FOR_ROUTER: u8 = 2;

/// The timeout for a call to the [`LayerStore`] or a [`Root`]. A sync may have to write gigabytes to a slow disk.
const ANSWER: Duration = Duration::from_mins(10);

/// Serves a worker's requests until the worker disconnects.
pub fn serve(socket: &Path) {
    // The runtime usually sets this mask, and creates mount points under it.
    rustix::process::umask(0o022.into());
    // Each container takes a dozen descriptors. If this fails, the worker only gets fewer roots.
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let mut purpose = [0];
    while let Ok(mut stream) = UnixStream::connect(socket)
        && stream.read_exact(&mut purpose).is_ok()
    {
        let serve = match purpose {
            [FOR_STORE] => |worker| calls::serve(&Store(STORE_AT.into()), worker),
            [FOR_ROUTER] => |worker: Connection| crate::network::serve(worker.0.into_inner()),
            _ => root::serve,
        };
        // Serve each connection in its own thread, so that one long call does not hold up the others. Errors are
        // ignored here, because they close the connection, which the worker notices.
        let _ = std::thread::Builder::new().spawn(move || serve(Connection(BufReader::new(stream))));
    }
    // Keep the lock until the process has ended.
    std::mem::forget(root::SWITCHING.write());
}

/// Dedicates the helper's idle connection to one container's roots. An error means that the helper has exited.
pub fn claim_root(mut stream: UnixStream) -> io::Result<Root> {
    stream.write_all(&[FOR_ROOT])?;
    stream.set_read_timeout(Some(ANSWER))?;
    Ok(Root(Connection(BufReader::new(stream))))
}

/// Like [`claim_root`], but for a call to the [`LayerStore`].
pub fn claim_store(mut stream: UnixStream) -> io::Result<LayerStore> {
    stream.write_all(&[FOR_STORE])?;
    stream.set_read_timeout(Some(ANSWER))?;
    stream.set_write_timeout(Some(ANSWER))?;
    Ok(LayerStore(Connection(BufReader::new(stream)), IdleConnections::default()))
}

/// Like [`claim_root`], but for [one change](crate::network::Sockets::apply_by) to a network namespace.
pub fn claim_router(mut stream: UnixStream) -> io::Result<UnixStream> {
    stream.write_all(&[FOR_ROUTER]).map(|()| stream)
}
