//! The layers that the workers of one Engine keep, in one directory (`docs/internals/decisions/roots.md`).
//!
//! ```text
//! layers/<id>/fs       the files
//! layers/<id>/record   the layer's Stack, as JSON. Its time says when the layer was last used
//! layers/<id>/below    a hard link to the record of the layer below, or to the file of the base image
//! names/<snapshot>     a hard link to the record of the snapshot's top layer
//! bases/<image id>     an empty file
//! holders/<id>/        what a container or a transfer is writing, see `holder`
//! changes              the names that have changed, see `changes`
//! ```
//!
//! Every reference to a layer is a hard link to its record. So the file system counts them, also across a crash, and a
//! layer is garbage when its record has one link. Whoever adds a link or deletes a record locks the directory.
//! INVARIANT: a layer that has a record is complete, and is on the disk.

mod changes;
mod holder;

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use self::changes::{Changes, Cursor};
pub(super) use self::holder::Holder;
pub use self::holder::{Freeze, Ground};
use crate::files;

/// An ordinary image of the Engine, on which layers rest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    /// The image's id.
    pub id: String,
    /// How many layers it has.
    pub layers: usize,
}

/// A layer with all that is below it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stack {
    /// The image below the lowest layer.
    pub base: Base,
    /// The ids of the layers, lowest first. There is at least one. The copies of a layer on other hosts have its id.
    pub layers: Vec<String>,
    /// Whether all layers were [copied](Freeze::Copy).
    pub is_copy: bool,
    /// When the top layer was made or received, ms since the Unix epoch.
    pub made_ms: u64,
}

impl Stack {
    /// The id of the top layer.
    pub fn top(&self) -> &str {
        self.layers.last().map_or("", String::as_str)
    }
}

/// Why a snapshot leaves the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Removal {
    /// It no longer exists.
    Gone,
    /// It is now an image, so this is none of the store's [`Changes`].
    Replaced,
}

/// What the store holds.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// The snapshots, each with its last use in ms since the Unix epoch.
    pub snapshots: Vec<(String, u64)>,
    /// The ids of the base images.
    pub bases: Vec<String>,
    /// The ids of the holders.
    pub holders: Vec<String>,
    /// Where later changes of the snapshots begin.
    pub cursor: Cursor,
}

#[derive(Clone, Debug)]
pub(super) struct Store(pub(super) PathBuf);

impl Store {
    pub(super) fn find(&self, snapshot: &str) -> io::Result<Option<Stack>> {
        let Ok(name) = self.name(snapshot) else { return Ok(None) };
        Ok(read::<Stack>(&name)?.filter(|stack| self.is_whole(stack)))
    }

    pub(super) fn find_layer(&self, id: &str) -> io::Result<Option<Stack>> {
        Ok(read::<Stack>(&self.record(id)?)?.filter(|stack| self.is_whole(stack)))
    }

    /// Somebody may have deleted directories by hand.
    fn is_whole(&self, stack: &Stack) -> bool {
        stack.layers.iter().all(|id| self.files(id).is_ok_and(|files| files.exists()))
    }

    /// Records that a snapshot was just used. Returns whether it exists.
    pub(super) fn touch(&self, snapshot: &str) -> io::Result<bool> {
        let Some(record) = if_there(File::open(self.name(snapshot)?))? else { return Ok(false) };
        record.set_modified(SystemTime::now()).map(|()| true)
    }

    /// Gives a layer a snapshot's name, in place of the layer that has it. The name is on the disk afterwards.
    pub(super) fn give_name(&self, layer: &str, snapshot: &str) -> io::Result<()> {
        let name = self.name(snapshot)?;
        let unnamed = self.0.join("unnamed");
        let locked = self.lock()?;
        let replaced = read(&name)?;
        if_there(fs::remove_file(&unnamed))?;
        fs::hard_link(self.record(layer)?, &unnamed)?;
        fs::rename(&unnamed, name)?;
        // Renaming a link onto another link to the same file leaves both.
        if_there(fs::remove_file(&unnamed))?;
        self.note_change(snapshot);
        drop(locked);
        for directory in ["layers", "names"] {
            File::open(self.0.join(directory))?.sync_all()?;
        }
        self.collect(replaced.as_ref())
    }

    /// Removes a snapshot's name, and deletes the layers that nothing else needs. Returns whether it existed.
    pub(super) fn remove(&self, snapshot: &str, removal: Removal) -> io::Result<bool> {
        let Ok(name) = self.name(snapshot) else { return Ok(false) };
        let locked = self.lock()?;
        let removed = read(&name).unwrap_or(None);
        if if_there(fs::remove_file(name))?.is_none() {
            return Ok(false);
        }
        if removal == Removal::Gone {
            self.note_change(snapshot);
        }
        drop(locked);
        self.collect(removed.as_ref()).map(|()| true)
    }

    /// Removes the snapshots that rest on an image.
    pub(super) fn remove_on(&self, base: &str) -> io::Result<()> {
        if !self.entry("bases", base).is_ok_and(|file| file.exists()) {
            return Ok(());
        }
        for name in self.entries("names")?.iter().map(|name| snapshot_of(name)) {
            if read::<Stack>(&self.name(&name)?)?.is_some_and(|stack| stack.base.id == base) {
                self.remove(&name, Removal::Gone)?;
            }
        }
        Ok(())
    }

    /// Lists the store, after deleting the layers that a crash has left without a reference.
    pub(super) fn inventory(&self) -> io::Result<Inventory> {
        let mut has_deleted = true;
        while std::mem::take(&mut has_deleted) {
            for layer in self.entries("layers")? {
                has_deleted |= self.delete_if_unused(&layer)?;
            }
        }
        let cursor = self.cursor()?;
        let mut snapshots = Vec::new();
        for name in self.entries("names")? {
            if let Some(about) = if_there(fs::metadata(self.0.join("names").join(&name)))? {
                snapshots.push((snapshot_of(&name), unix_ms(about.modified()?)));
            }
        }
        Ok(Inventory { snapshots, bases: self.entries("bases")?, holders: self.entries("holders")?, cursor })
    }

    /// The base images on which nothing rests any more.
    pub(super) fn unused_bases(&self) -> io::Result<Vec<String>> {
        let mut bases = self.entries("bases")?;
        bases.retain(|id| self.entry("bases", id).and_then(fs::metadata).is_ok_and(|about| about.nlink() == 1));
        Ok(bases)
    }

    /// Forgets a base image, unless something rests on it. Returns whether it is forgotten.
    pub(super) fn forget_base(&self, id: &str) -> io::Result<bool> {
        let file = self.entry("bases", id)?;
        let _locked = self.lock()?;
        match if_there(fs::metadata(&file))? {
            Some(about) if about.nlink() > 1 => Ok(false),
            _ => if_there(fs::remove_file(file)).map(|_| true),
        }
    }

    /// Writes all that is on the store's file system to the disk.
    pub(super) fn sync(&self) -> io::Result<()> {
        rustix::fs::syncfs(File::open(&self.0)?).or_else(|error| self.spoil_holders().and(Err(error.into())))
    }

    /// Call this after a failed sync. No later one reports the error again, and any unsynced file may be damaged.
    pub(super) fn spoil_holders(&self) -> io::Result<()> {
        self.entries("holders")?.iter().try_for_each(|id| Holder::at(self, id)?.spoil())
    }

    /// The directory with a layer's files.
    pub(super) fn files(&self, layer: &str) -> io::Result<PathBuf> {
        Ok(self.entry("layers", layer)?.join("fs"))
    }

    /// Deletes the layers of a stack that has lost a reference, as far down as nothing else needs them.
    pub(super) fn collect(&self, stack: Option<&Stack>) -> io::Result<()> {
        for layer in stack.iter().flat_map(|stack| stack.layers.iter().rev()) {
            if !self.delete_if_unused(layer)? && self.record(layer)?.exists() {
                break;
            }
        }
        Ok(())
    }

    fn delete_if_unused(&self, layer: &str) -> io::Result<bool> {
        let record = self.record(layer)?;
        let is_used = || if_there(fs::metadata(&record)).map(|about| about.is_some_and(|about| about.nlink() > 1));
        if is_used()? {
            return Ok(false);
        }
        let path = self.entry("layers", layer)?;
        let locked = self.lock()?;
        if is_used()? {
            return Ok(false);
        }
        if_there(fs::remove_file(&record))?;
        // Go on by a descriptor, because a new copy of the layer may soon take its path.
        let Some(directory) = if_there(File::open(&path))? else { return Ok(false) };
        drop(locked);
        directory.lock()?;
        if directory.metadata()?.nlink() > 0 {
            files::empty(&directory).map_err(io::Error::other)?;
        }
        Ok(fs::remove_dir(path).is_ok())
    }

    fn lock(&self) -> io::Result<File> {
        let directory = File::open(&self.0)?;
        directory.lock().map(|()| directory)
    }

    /// A step can make setuid programs, so no other user of the host may get to its files.
    fn create_directories(&self) -> io::Result<()> {
        for name in ["layers", "names", "bases", "holders"] {
            if_new(DirBuilder::new().mode(0o700).create(self.0.join(name)))?;
        }
        Ok(())
    }

    fn record(&self, layer: &str) -> io::Result<PathBuf> {
        Ok(self.entry("layers", layer)?.join("record"))
    }

    fn name(&self, snapshot: &str) -> io::Result<PathBuf> {
        self.entry("names", &snapshot.replace('/', "+"))
    }

    fn entry(&self, directory: &str, name: &str) -> io::Result<PathBuf> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"+-_.:".contains(&byte);
        if !(1..=255).contains(&name.len()) || name.starts_with('.') || !name.bytes().all(is_plain) {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("{name:?} is not a valid name")));
        }
        Ok(self.0.join(directory).join(name))
    }

    fn entries(&self, directory: &str) -> io::Result<Vec<String>> {
        let entries = if_there(fs::read_dir(self.0.join(directory)))?.into_iter().flatten();
        entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }
}

fn snapshot_of(name: &str) -> String {
    name.replace('+', "/")
}

fn read<T: DeserializeOwned>(file: &Path) -> io::Result<Option<T>> {
    if_there(fs::read(file))?.map(|json| Ok(serde_json::from_slice(&json)?)).transpose()
}

fn unix_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Turns the error about a missing file into `None`.
pub(super) fn if_there<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Ignores the error about a file that exists already.
pub(super) fn if_new(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::AlreadyExists { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests;
