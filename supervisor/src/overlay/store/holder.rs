//! A *holder* has the files that a container or a transfer is writing, and keeps the layers below them.
//!
//! ```text
//! ground    the Ground, as JSON. It is the first thing that a removal deletes
//! upper     what has been written
//! copy      a copy of that, while it is made
//! below     a hard link to the record of the layer below; `next-below` likewise for a root that is being prepared
//! frozen/   the future layer, from `freeze` to `keep`
//! made      a hard link to that layer's record
//! base      a hard link to the file of the base image, once the holder has put a layer directly on it
//! ```
//!
//! A layer is made by `freeze`, a sync and `keep`. A caller that was killed repeats all three, and gets the same layer.

use std::ffi::CString;
use std::fs::{self, File, TryLockError};
use std::io::{self, BufReader, BufWriter};
use std::os::unix::fs::MetadataExt as _;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::SystemTime;

use rustix::fs::CWD;
use serde::{Deserialize, Serialize};

use super::{Base, Stack, Store, if_new, if_there, read, unix_ms};
use crate::files;
use crate::overlay::dump::Dump;
use crate::overlay::restore::restore;
use crate::overlay::tree::Merged;

/// What a pipe holds.
const PIPE_BYTES: usize = 64 * 1024;

/// What a holder's files rest on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ground {
    /// The image below all layers.
    pub base: Base,
    /// The id of the host's boot. A holder's files are not synced, so they are worthless after another.
    pub boot: String,
}

/// How a holder's files become a layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Freeze {
    /// The upper directory is the layer.
    Take,
    /// The layer is a copy, which no step can tell from a layer that the Engine has committed.
    Copy,
}

#[derive(Debug)]
pub(in crate::overlay) struct Holder {
    pub(in crate::overlay) store: Store,
    pub(in crate::overlay) directory: PathBuf,
}

impl Holder {
    pub(in crate::overlay) fn at(store: &Store, id: &str) -> io::Result<Self> {
        Ok(Self { store: store.clone(), directory: store.entry("holders", id)? })
    }

    /// Creates the holder, and returns its [lock](Self::lock).
    pub(in crate::overlay) fn create(&self, ground: &Ground) -> io::Result<File> {
        let locked = self.store.lock()?;
        self.store.create_directories()?;
        fs::create_dir(&self.directory)?;
        let busy = self.lock()?;
        drop(locked);
        fs::write(self.path("ground"), serde_json::to_vec(ground)?)?;
        fs::create_dir(self.upper()).map(|()| busy)
    }

    /// Keeps the holder from being removed.
    pub(in crate::overlay) fn lock(&self) -> io::Result<File> {
        let directory = File::open(&self.directory)?;
        directory.lock().map(|()| directory)
    }

    pub(in crate::overlay) fn upper(&self) -> PathBuf {
        self.path("upper")
    }

    /// Keeps a layer, on which the next upper directory will rest. Returns the ids of its stack.
    pub(in crate::overlay) fn hold_next(&self, layer: Option<&str>) -> io::Result<Vec<String>> {
        let Some(layer) = layer else { return Ok(Vec::new()) };
        let base = self.ground()?.base;
        let _locked = self.store.lock()?;
        let stack = self.store.find_layer(layer)?.filter(|stack| stack.base == base);
        let stack = stack.ok_or_else(|| io::Error::other("the layer below is gone"))?;
        fs::hard_link(self.store.record(layer)?, self.path("next-below")).map(|()| stack.layers)
    }

    /// Moves on to the layer of [`hold_next`](Self::hold_next). Returns the stacks to [collect](Store::collect).
    pub(in crate::overlay) fn advance(&self) -> io::Result<[Option<Stack>; 2]> {
        if self.path("frozen").exists() {
            return Err(io::Error::other("the last snapshot is not finished"));
        }
        let released = [self.release("made")?, self.release("below")?];
        if_there(fs::rename(self.path("next-below"), self.path("below"))).map(|_| released)
    }

    pub(in crate::overlay) fn is_frozen(&self) -> bool {
        self.path("made").exists()
    }

    /// Takes the upper directory for a layer with this id. If an earlier call has done so, that layer stays.
    pub(in crate::overlay) fn freeze(&self, id: &str, boot: &str, how: Freeze) -> io::Result<Stack> {
        let ground = self.ground()?;
        if ground.boot != boot {
            return Err(io::Error::other("the host has restarted since the files were written"));
        }
        let frozen = self.path("frozen");
        if !self.is_frozen() {
            self.store.record(id)?;
            self.delete("frozen")?;
            fs::create_dir(&frozen)?;
            let below = read::<Stack>(&self.path("below"))?;
            let is_copy = how == Freeze::Copy && below.as_ref().is_none_or(|below| below.is_copy);
            let layers = below.into_iter().flat_map(|below| below.layers).chain([id.to_owned()]).collect();
            let stack = Stack { base: ground.base, layers, is_copy, made_ms: unix_ms(SystemTime::now()) };
            fs::write(frozen.join("record"), serde_json::to_vec(&stack)?)?;
            fs::hard_link(frozen.join("record"), self.path("made"))?;
        }
        let stack = self.made()?;
        if frozen.exists() && !frozen.join("fs").exists() {
            if_there(fs::rename(self.path("below"), frozen.join("below")))?;
            fs::rename(if stack.is_copy { self.copy_upper(false, None)? } else { self.upper() }, frozen.join("fs"))?;
        }
        Ok(stack)
    }

    /// The ids of the store's layers below the upper directory, lowest first.
    pub(in crate::overlay) fn layers_below(&self) -> io::Result<Vec<String>> {
        Ok(read::<Stack>(&self.path("below"))?.map_or_default(|below| below.layers))
    }

    /// Returns a layer below the upper directory that somebody has deleted. A new copy with the same id does not count,
    /// because an overlay that is mounted still has the deleted directory.
    pub(in crate::overlay) fn lost_layer(&self) -> io::Result<Option<String>> {
        if !self.directory.exists() {
            return Ok(Some("its own".to_owned()));
        }
        let inode = |file: &Path| if_there(fs::metadata(file)).map(|about| about.map(|about| about.ino()));
        let mut link = self.path("below");
        for id in self.layers_below()?.into_iter().rev() {
            let record = self.store.record(&id)?;
            if !self.store.files(&id)?.exists() || inode(&link)? != inode(&record)? {
                return Ok(Some(id));
            }
            link = record.with_file_name("below");
        }
        Ok(None)
    }

    /// Copies the upper directory by a [`Dump`], and returns the copy's path.
    pub(in crate::overlay) fn copy_upper(&self, is_exact: bool, merged: Option<&Merged>) -> io::Result<PathBuf> {
        let (upper, copy) = (self.upper(), self.path("copy"));
        self.delete("copy")?;
        fs::create_dir(&copy)?;
        let (from, to) = io::pipe()?;
        thread::scope(|scope| {
            let dump = Dump { out: BufWriter::new(to), is_exact };
            let reading = thread::Builder::new().spawn_scoped(scope, || dump.write_layer(&upper, merged))?;
            let written = restore(&copy, BufReader::with_capacity(PIPE_BYTES, from));
            match reading.join().unwrap_or_else(|panic| resume_unwind(panic)) {
                Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
                _ => written,
            }
        })
        // The copy may have filled the disk.
        .inspect_err(|_| drop(self.delete("copy")))?;
        Ok(copy)
    }

    /// The directory with what has been written, before or after [`freeze`](Self::freeze).
    pub(in crate::overlay) fn files(&self) -> io::Result<PathBuf> {
        let files = self.path("frozen").join("fs");
        if files.exists() {
            Ok(files)
        } else if self.path("frozen").exists() || !self.is_frozen() {
            Ok(self.upper())
        } else {
            self.store.files(self.made()?.top())
        }
    }

    /// Adds the frozen layer to the store. Its files must be on the disk, and no overlay may write to them any more.
    pub(in crate::overlay) fn keep(&self) -> io::Result<()> {
        let frozen = self.path("frozen");
        let locked = self.store.lock()?;
        // Fail if a removal has begun.
        self.ground()?;
        let stack = self.made()?;
        if !frozen.exists() {
            return Ok(());
        }
        if stack.layers.len() == 1 {
            let base = self.store.entry("bases", &stack.base.id)?;
            if_new(File::create_new(&base).map(drop))?;
            for link in [frozen.join("below"), self.path("base")] {
                match if_new(fs::hard_link(&base, link)) {
                    // ext4 allows 65,000. The others keep the image, and without it the layer is only lost.
                    Err(error) if error.kind() == io::ErrorKind::TooManyLinks => {}
                    linked => linked?,
                }
            }
        }
        match self.store.find_layer(stack.top())? {
            // Another worker has received the same layer.
            Some(copy) if copy.base == stack.base && copy.layers == stack.layers => {
                fs::remove_file(self.path("made"))?;
                fs::hard_link(self.store.record(stack.top())?, self.path("made"))?;
                drop(locked);
                self.delete("frozen")
            }
            _ => fs::rename(frozen, self.store.entry("layers", stack.top())?),
        }
    }

    /// Keeps the holder's files from ever becoming a layer.
    pub(super) fn spoil(&self) -> io::Result<()> {
        if_there(fs::remove_file(self.path("ground"))).map(drop)
    }

    /// Deletes the holder, and the layers that only it has kept. Unless `waits`, a locked holder stays.
    pub(in crate::overlay) fn remove(&self, waits: bool) -> io::Result<()> {
        let locked = self.store.lock()?;
        let Some(directory) = if_there(File::open(&self.directory))? else { return Ok(()) };
        if !waits && matches!(directory.try_lock(), Err(TryLockError::WouldBlock)) {
            return Ok(());
        }
        self.spoil()?;
        drop(locked);
        directory.lock()?;
        if directory.metadata()?.nlink() == 0 {
            return Ok(());
        }
        // After a power cut, these files may be empty.
        let held = ["made", "next-below", "below"].map(|link| read(&self.path(link)).unwrap_or(None));
        files::empty(&directory).map_err(io::Error::other)?;
        if_there(fs::remove_dir(&self.directory))?;
        held.iter().try_for_each(|stack| self.store.collect(stack.as_ref()))
    }

    /// Deletes a tree of any depth, if it exists.
    pub(in crate::overlay) fn delete(&self, name: &str) -> io::Result<()> {
        files::remove(files::open_dir(CWD, &self.directory)?, &CString::new(name)?).map_err(io::Error::other)
    }

    pub(in crate::overlay) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    fn release(&self, link: &str) -> io::Result<Option<Stack>> {
        let stack = read(&self.path(link))?;
        if_there(fs::remove_file(self.path(link))).map(|_| stack)
    }

    pub(in crate::overlay) fn ground(&self) -> io::Result<Ground> {
        read(&self.path("ground"))?.ok_or_else(|| io::Error::other("the files have been removed or damaged"))
    }

    fn made(&self) -> io::Result<Stack> {
        read(&self.path("made"))?.ok_or_else(|| io::Error::other("no snapshot has been begun"))
    }
}
