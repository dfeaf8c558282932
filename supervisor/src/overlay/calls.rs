//! The calls with which a worker uses the [store](super::store). A thread of the worker answers them if the worker has
//! the rights, and a [helper](super::helper) does so otherwise.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::check_rights;
use super::connection::Connection;
use super::dump::dump;
use super::pack::pack;
use super::renamed::{copy_resolved, resolve};
use super::restore::restore;
use super::store::{Changes, Cursor, Freeze, Ground, Holder, Inventory, Removal, Stack, Store};
use super::survey::{Listing, Survey};

/// The size of the chunks in which a layer is sent. Larger ones would not fit into a socket's buffer.
const CHUNK_BYTES: usize = 128 * 1024;

/// How many connections wait for another call. Calls are short, so few overlap.
const IDLE_MAX: usize = 8;

/// The kind of archive that holds a layer's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LayerFormat {
    /// An ordinary OCI layer, which every Engine loads.
    Tar,
    /// An exact copy of the directory, which only a worker can restore.
    Dump,
}

#[derive(Serialize, Deserialize)]
enum Call {
    Find(String),
    FindLayer(String),
    Touch(String),
    GiveName {
        layer: String,
        snapshot: String,
    },
    Remove(String, Removal),
    RemoveOn(String),
    Inventory,
    Changes(Cursor),
    UnusedBases,
    ForgetBase(String),
    Sync,
    Survey(String),
    /// The answer is a series of lengths, each followed by so many bytes. It ends with a zero or an error.
    Pack(String, LayerFormat),
    OfHolder(String, HolderCall),
}

#[derive(Serialize, Deserialize)]
enum HolderCall {
    Hold(Ground, Option<String>),
    HoldCopy {
        of: String,
        has_renamed: bool,
    },
    /// The dump follows the call.
    Restore,
    List,
    LostLayer,
    Resolve,
    Freeze {
        layer: String,
        boot: String,
        how: Freeze,
    },
    Survey,
    Keep,
    Remove {
        waits: bool,
    },
}

/// Access to the store, for one call. All methods block.
#[derive(Debug)]
pub struct LayerStore(pub(super) Connection, pub(super) IdleConnections);

/// The connections to one store whose call is over. A step makes about ten calls, and a new connection costs a thread.
#[derive(Clone, Debug, Default)]
pub struct IdleConnections(Arc<Mutex<Vec<Connection>>>);

impl IdleConnections {
    /// Takes a connection whose other side is still there.
    pub fn take(&self) -> Option<LayerStore> {
        let is_open = |it: &Connection| recv(it.0.get_ref(), &mut [0], RecvFlags::DONTWAIT) == Err(Errno::AGAIN);
        std::iter::from_fn(|| self.lock().pop()).find(is_open).map(|connection| LayerStore(connection, self.clone()))
    }

    /// Makes a new connection end up here after its call.
    pub fn adopt(&self, store: LayerStore) -> LayerStore {
        LayerStore(store.0, self.clone())
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Connection>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LayerStore {
    /// Uses the store in this directory, with this process's own [rights](super::check_rights).
    pub fn own(directory: PathBuf) -> io::Result<Self> {
        let (near, far) = UnixStream::pair()?;
        std::thread::Builder::new().spawn(move || serve(&Store(directory), Connection(BufReader::new(far))))?;
        Ok(Self(Connection(BufReader::new(near)), IdleConnections::default()))
    }

    /// Finds a snapshot, unless it has lost a layer.
    pub fn find(self, snapshot: String) -> io::Result<Option<Stack>> {
        self.call(&Call::Find(snapshot))
    }

    /// Like [`find`](Self::find), by the id of the top layer.
    pub fn find_layer(self, layer: String) -> io::Result<Option<Stack>> {
        self.call(&Call::FindLayer(layer))
    }

    /// Records that a snapshot was just used. Returns whether it exists.
    pub fn touch(self, snapshot: String) -> io::Result<bool> {
        self.call(&Call::Touch(snapshot))
    }

    /// Gives a layer a snapshot's name, in place of the layer that has it. The name is on the disk afterwards.
    pub fn give_name(self, layer: String, snapshot: String) -> io::Result<()> {
        self.call(&Call::GiveName { layer, snapshot })
    }

    /// Removes a snapshot's name, and deletes the layers that nothing else needs. Returns whether it existed.
    pub fn remove(self, snapshot: String, removal: Removal) -> io::Result<bool> {
        self.call(&Call::Remove(snapshot, removal))
    }

    /// Removes the snapshots that rest on the image with this id.
    pub fn remove_on(self, base: String) -> io::Result<()> {
        self.call(&Call::RemoveOn(base))
    }

    /// Lists the store, after deleting the layers that a crash has left without a reference.
    pub fn inventory(self) -> io::Result<Inventory> {
        self.call(&Call::Inventory)
    }

    /// The snapshots that have changed. Returns `None` if changes have been missed.
    pub fn changes(self, since: Cursor) -> io::Result<Option<Changes>> {
        self.call(&Call::Changes(since))
    }

    /// The ids of the base images on which nothing rests any more.
    pub fn unused_bases(self) -> io::Result<Vec<String>> {
        self.call(&Call::UnusedBases)
    }

    /// Forgets a base image, unless something rests on it. Returns whether it is forgotten.
    pub fn forget_base(self, base: String) -> io::Result<bool> {
        self.call(&Call::ForgetBase(base))
    }

    /// Writes all that is on the store's file system to the disk.
    pub fn sync(self) -> io::Result<()> {
        self.call(&Call::Sync)
    }

    /// Measures a layer.
    pub fn survey(self, layer: String) -> io::Result<Survey> {
        self.call(&Call::Survey(layer))
    }

    /// Reads a layer as an archive. That is complete only if it ends without an error, and if the layer still exists.
    pub fn pack(mut self, layer: String, format: LayerFormat) -> io::Result<impl Read + Send> {
        self.0.send(&Call::Pack(layer, format))?;
        Ok(ChunkReader { store: self, left: 0, has_ended: false })
    }

    /// Creates a holder for a layer that will rest on `below`. It is removed when the result is dropped.
    pub fn hold(mut self, holder: String, ground: Ground, below: Option<String>) -> io::Result<Held> {
        self.0.send(&Call::OfHolder(holder, HolderCall::Hold(ground, below)))?;
        self.0.answer().map(|()| Held { _open: self })
    }

    /// Like [`hold`](Self::hold), for a copy of what another holder has written so far. Only a
    /// [helper](super::helper) can do that. `has_renamed` is that of the other's [`Listing`].
    pub fn hold_copy(mut self, holder: String, of: String, has_renamed: bool) -> io::Result<Held> {
        self.0.send(&Call::OfHolder(holder, HolderCall::HoldCopy { of, has_renamed }))?;
        self.0.answer().map(|()| Held { _open: self })
    }

    /// Unpacks a dump into a new holder.
    pub fn restore(mut self, holder: String, mut dump: impl Iterator<Item = impl AsRef<[u8]>>) -> io::Result<()> {
        self.0.send(&Call::OfHolder(holder, HolderCall::Restore))?;
        let stream = self.0.0.get_mut();
        let sent = dump.try_for_each(|chunk| stream.write_all(chunk.as_ref())).and(stream.shutdown(Shutdown::Write));
        // If the other side has stopped reading, its answer says why.
        self.0.answer::<()>().and(sent)
    }

    /// Lists what a holder has written, unless that is frozen.
    pub fn list(self, holder: String) -> io::Result<Option<Listing>> {
        self.call(&Call::OfHolder(holder, HolderCall::List))
    }

    /// A layer that somebody has deleted below a container's root, even if the store has got another copy since.
    pub fn lost_layer(self, holder: String) -> io::Result<Option<String>> {
        self.call(&Call::OfHolder(holder, HolderCall::LostLayer))
    }

    /// Replaces what a container has written by a copy in which each renamed directory has all of its files. Only a
    /// [helper](super::helper) can do that. No command may run on the container's current root afterwards.
    pub fn resolve(self, holder: String) -> io::Result<()> {
        self.call(&Call::OfHolder(holder, HolderCall::Resolve))
    }

    /// Takes what a holder has written for a layer with this id. If an earlier call has done so, that layer stays.
    /// `boot` is the id of the host's current boot.
    pub fn freeze(self, holder: String, layer: String, boot: String, how: Freeze) -> io::Result<Stack> {
        self.call(&Call::OfHolder(holder, HolderCall::Freeze { layer, boot, how }))
    }

    /// Measures what a holder has written, frozen or not.
    pub fn survey_holder(self, holder: String) -> io::Result<Survey> {
        self.call(&Call::OfHolder(holder, HolderCall::Survey))
    }

    /// Adds a holder's frozen layer to the store. Its files must be on the disk, and nothing may write to them any
    /// more. Without a name, the layer goes with the holder.
    pub fn keep(self, holder: String) -> io::Result<()> {
        self.call(&Call::OfHolder(holder, HolderCall::Keep))
    }

    /// Deletes a holder, and the layers that only it has kept. Unless `waits`, a holder that is in use stays.
    pub fn remove_holder(self, holder: String, waits: bool) -> io::Result<()> {
        self.call(&Call::OfHolder(holder, HolderCall::Remove { waits }))
    }

    fn call<T: DeserializeOwned>(mut self, call: &Call) -> io::Result<T> {
        self.0.send(call)?;
        let answer = self.0.answer()?;
        let mut idle = self.1.lock();
        if idle.len() < IDLE_MAX {
            idle.push(self.0);
        }
        Ok(answer)
    }
}

/// Keeps a holder that no container has.
#[derive(Debug)]
pub struct Held {
    _open: LayerStore,
}

/// Answers the calls of one connection.
pub(super) fn serve(store: &Store, mut worker: Connection) -> io::Result<()> {
    loop {
        let call = worker.receive()?;
        // What is left of a damaged dump must not be taken for a call.
        let is_last = matches!(call, Call::OfHolder(_, HolderCall::Restore));
        answer(store, call, &mut worker)?;
        if is_last {
            return Ok(());
        }
    }
}

fn answer(store: &Store, call: Call, worker: &mut Connection) -> io::Result<()> {
    match call {
        Call::Find(snapshot) => worker.reply(store.find(&snapshot)),
        Call::FindLayer(layer) => worker.reply(store.find_layer(&layer)),
        Call::Touch(snapshot) => worker.reply(store.touch(&snapshot)),
        Call::GiveName { layer, snapshot } => worker.reply(store.give_name(&layer, &snapshot)),
        Call::Remove(snapshot, removal) => worker.reply(store.remove(&snapshot, removal)),
        Call::RemoveOn(base) => worker.reply(store.remove_on(&base)),
        Call::Inventory => worker.reply(store.inventory()),
        Call::Changes(since) => worker.reply(store.changes(since)),
        Call::UnusedBases => worker.reply(store.unused_bases()),
        Call::ForgetBase(base) => worker.reply(store.forget_base(&base)),
        Call::Sync => worker.reply(store.sync()),
        Call::Survey(layer) => worker.reply(store.files(&layer).and_then(|files| Survey::of(&files))),
        Call::Pack(layer, format) => {
            let out = BufWriter::with_capacity(CHUNK_BYTES, ChunkWriter(worker));
            let packed = check_rights().and_then(|()| store.files(&layer)).and_then(|files| match format {
                LayerFormat::Tar => pack(&files, out),
                LayerFormat::Dump => dump(&files, out),
            });
            worker.reply(packed.map(|()| 0))
        }
        Call::OfHolder(id, call) => serve_holder(&Holder::at(store, &id)?, call, worker),
    }
}

fn serve_holder(holder: &Holder, call: HolderCall, worker: &mut Connection) -> io::Result<()> {
    match call {
        HolderCall::Hold(ground, below) => hold(holder, create(holder, &ground, below.as_deref()), worker),
        HolderCall::HoldCopy { of, has_renamed } => hold(holder, create_copy(holder, &of, has_renamed), worker),
        HolderCall::Restore => {
            let restored = restore(&holder.upper(), BufReader::with_capacity(CHUNK_BYTES, &mut worker.0));
            worker.reply(restored)
        }
        HolderCall::List => worker.reply((!holder.is_frozen()).then(|| Listing::of(&holder.upper())).transpose()),
        HolderCall::LostLayer => worker.reply(holder.lost_layer()),
        HolderCall::Resolve => worker.reply(resolve(holder)),
        HolderCall::Freeze { layer, boot, how } => worker.reply(holder.freeze(&layer, &boot, how)),
        HolderCall::Survey => worker.reply(holder.files().and_then(|files| Survey::of(&files))),
        HolderCall::Keep => worker.reply(holder.keep()),
        HolderCall::Remove { waits } => worker.reply(holder.remove(waits)),
    }
}

/// Returns the lock of the new holder.
fn create(holder: &Holder, ground: &Ground, below: Option<&str>) -> io::Result<File> {
    check_rights()?;
    let busy = holder.create(ground)?;
    holder.hold_next(below)?;
    holder.advance().map(|_| busy)
}

fn create_copy(holder: &Holder, of: &str, has_renamed: bool) -> io::Result<File> {
    let original = Holder::at(&holder.store, of)?;
    let _stays = original.lock()?;
    let busy = create(holder, &original.ground()?, original.layers_below()?.last().map(String::as_str))?;
    let copy = if has_renamed { copy_resolved(&original) } else { original.copy_upper(true, None) };
    fs::rename(copy?, holder.upper()).map(|()| busy)
}

/// Keeps a new holder until the worker closes the connection.
fn hold(holder: &Holder, busy: io::Result<File>, worker: &mut Connection) -> io::Result<()> {
    if worker.reply(busy.as_ref().map(drop).map_err(|error| io::Error::other(error.to_string()))).is_ok() {
        // The worker sends nothing more.
        let _ = worker.0.fill_buf();
    }
    drop(busy);
    holder.remove(true)
}

struct ChunkWriter<'a>(&'a mut Connection);

impl Write for ChunkWriter<'_> {
    fn write(&mut self, chunk: &[u8]) -> io::Result<usize> {
        if !chunk.is_empty() {
            self.0.reply(Ok(chunk.len()))?;
            self.0.0.get_mut().write_all(chunk)?;
        }
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct ChunkReader {
    store: LayerStore,
    /// The unread bytes of the current chunk.
    left: usize,
    has_ended: bool,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.left == 0 && !self.has_ended {
            self.left = self.store.0.answer()?;
            self.has_ended = self.left == 0;
        }
        let count = self.left.min(buffer.len());
        self.store.0.0.read_exact(&mut buffer[..count])?;
        self.left -= count;
        Ok(count)
    }
}
