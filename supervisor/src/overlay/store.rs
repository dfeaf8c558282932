//! The calls with which a worker exchanges and packs layers. The [viewer](super::viewer) answers them for a worker that
//! is not root, and a thread of the worker does so otherwise.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::net::Shutdown;
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::connection::Connection;
use super::dump::dump;
use super::exchange::{Exchange, PlaceholderLayer};
use super::pack::pack;
use super::record::{self, Located};
use super::root;
use super::survey::{Listing, Survey};

/// The size of the chunks in which a layer is sent. Larger ones would not fit into a socket's buffer.
const CHUNK_BYTES: usize = 128 * 1024;

/// The kind of archive that holds a layer's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LayerFormat {
    /// An ordinary OCI layer, which every Engine loads.
    Tar,
    /// An exact copy of the directory, which only a worker that exchanges layers can restore.
    Dump,
}

#[derive(Serialize, Deserialize)]
enum Call {
    Swap(Exchange),
    /// The first answer says that the directory is open, and the second is the result.
    Survey(PathBuf),
    List(PathBuf),
    Sync(PathBuf),
    Locate(PathBuf, Vec<String>),
    FindCopies(PathBuf, Vec<String>),
    /// The dump follows the call.
    Restore(PlaceholderLayer, PathBuf),
    Complete(PlaceholderLayer, PathBuf),
    /// The answer is a series of lengths, each followed by so many bytes. It ends with a zero or an error.
    Pack(PathBuf, LayerFormat),
    ListRoots,
    RemoveRoots(String),
}

/// Access to the Engine's layer directories, for one call. All methods block.
#[derive(Debug)]
pub struct LayerStore(pub(super) Connection);

impl LayerStore {
    /// Uses this process's own permissions.
    pub fn own() -> io::Result<Self> {
        let (near, far) = UnixStream::pair()?;
        std::thread::Builder::new().spawn(move || serve(Connection(BufReader::new(far))))?;
        Ok(Self(Connection(BufReader::new(near))))
    }

    /// Swaps the container's upper directory with that of the placeholder. If the viewer dies during this call, the
    /// swap may have happened in spite of the error.
    pub fn swap(self, exchange: Exchange) -> io::Result<()> {
        self.call(&Call::Swap(exchange))
    }

    /// Starts [`Survey::of`]. The directory may be swapped as soon as this returns.
    pub fn survey(mut self, layer: PathBuf) -> io::Result<PendingSurvey> {
        self.0.send(&Call::Survey(layer))?;
        self.0.answer().map(|()| PendingSurvey(self))
    }

    /// Runs [`Listing::of`].
    pub fn list(self, layer: PathBuf) -> io::Result<Listing> {
        self.call(&Call::List(layer))
    }

    /// Syncs the file system that has this directory.
    pub fn sync(self, directory: PathBuf) -> io::Result<()> {
        self.call(&Call::Sync(directory))
    }

    /// Finds the layers of an image in `home`. Only exchanged layers are certain to be found.
    pub fn locate(self, home: PathBuf, diff_ids: Vec<String>) -> io::Result<Vec<Option<Located>>> {
        self.call(&Call::Locate(home, diff_ids))
    }

    /// The diff ids of the highest stack of layers that are copies of the first `origins`, lowest first.
    pub fn find_copies(self, home: PathBuf, origins: Vec<String>) -> io::Result<Vec<String>> {
        self.call(&Call::FindCopies(home, origins))
    }

    /// Unpacks a dump into a placeholder in `home`, and returns its directory. It cannot run until it is
    /// [complete](Self::complete).
    pub fn restore(
        mut self,
        layer: PlaceholderLayer,
        home: PathBuf,
        mut dump: impl Iterator<Item = impl AsRef<[u8]>>,
    ) -> io::Result<PathBuf> {
        self.0.send(&Call::Restore(layer, home))?;
        let stream = self.0.0.get_mut();
        let sent = dump.try_for_each(|chunk| stream.write_all(chunk.as_ref())).and(stream.shutdown(Shutdown::Write));
        // If the other side has stopped reading, its answer says why.
        let directory = self.0.answer()?;
        sent.map(|()| directory)
    }

    /// Declares a restored layer complete. Its dump must have been verified, and its files must be on the disk.
    pub fn complete(self, layer: PlaceholderLayer, directory: PathBuf) -> io::Result<()> {
        self.call(&Call::Complete(layer, directory))
    }

    /// Reads a layer's directory as an archive. An incomplete archive ends with an error.
    pub fn pack(mut self, layer: PathBuf, format: LayerFormat) -> io::Result<impl Read + Send> {
        self.0.send(&Call::Pack(layer, format))?;
        Ok(ChunkReader { store: self, left: 0, has_ended: false })
    }

    /// The names of the containers that have files in the volume of [roots](super::Root).
    pub fn list_roots(self) -> io::Result<Vec<String>> {
        self.call(&Call::ListRoots)
    }

    /// Deletes the files that a removed container has in the volume of roots.
    pub fn remove_roots(self, container: String) -> io::Result<()> {
        self.call(&Call::RemoveRoots(container))
    }

    fn call<T: DeserializeOwned>(mut self, call: &Call) -> io::Result<T> {
        self.0.send(call)?;
        self.0.answer()
    }
}

/// A survey that is running in the background.
#[derive(Debug)]
pub struct PendingSurvey(LayerStore);

impl PendingSurvey {
    /// Blocks until the survey has ended.
    pub fn wait(mut self) -> io::Result<Survey> {
        self.0.0.answer()
    }
}

/// Answers one call.
pub(super) fn serve(mut worker: Connection) -> io::Result<()> {
    let worker = &mut worker;
    match worker.receive()? {
        Call::Swap(exchange) => worker.reply(exchange.swap()),
        Call::Survey(layer) => survey(worker, &layer),
        Call::List(layer) => worker.reply(Listing::of(&layer)),
        Call::Sync(directory) => worker.reply(sync(&directory)),
        Call::Locate(home, diff_ids) => worker.reply(record::locate(&home, &diff_ids)),
        Call::FindCopies(home, origins) => worker.reply(record::find_copies(&home, &origins)),
        Call::Restore(layer, home) => {
            let restored = layer.restore(&home, BufReader::with_capacity(CHUNK_BYTES, &mut worker.0));
            worker.reply(restored)
        }
        Call::Complete(layer, directory) => worker.reply(layer.complete(&directory)),
        Call::ListRoots => worker.reply(root::list()),
        Call::RemoveRoots(container) => worker.reply(root::remove_all_of(&container)),
        Call::Pack(layer, format) => {
            let out = BufWriter::with_capacity(CHUNK_BYTES, ChunkWriter(worker));
            let packed = match format {
                LayerFormat::Tar => pack(&layer, out),
                LayerFormat::Dump => dump(&layer, out),
            };
            worker.reply(packed.map(|()| 0))
        }
    }
}

fn survey(worker: &mut Connection, layer: &Path) -> io::Result<()> {
    let survey = File::open(layer).and_then(|directory| {
        worker.reply(Ok(()))?;
        Survey::of(Path::new(&format!("/proc/self/fd/{}", directory.as_raw_fd())))
    });
    worker.reply(survey)
}

fn sync(directory: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(File::open(directory)?)?)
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

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_survey_follows_its_directory() {
        let home = tempfile::tempdir().unwrap();
        let upper = home.path().join("upper");
        for directory in (0..500).map(|number| upper.join(number.to_string())) {
            fs::create_dir_all(&directory).unwrap();
            fs::write(directory.join("file"), "abc").unwrap();
        }
        let survey = LayerStore::own().unwrap().survey(upper.clone()).unwrap();
        fs::rename(&upper, home.path().join("layer")).unwrap();
        assert_eq!(survey.wait().unwrap().contents.bytes, 1500);
        assert!(LayerStore::own().unwrap().survey(upper).is_err());
    }
}
