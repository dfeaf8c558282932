//! Rebuilds a layer's tar, byte for byte, from overlay2's own directories. Nothing is written there.
//!
//! ```text
//! image/overlay2/layerdb/sha256/<chain id>/cache-id            names the directory below
//! image/overlay2/layerdb/sha256/<chain id>/tar-split.json.gz   the tar without the content of its files
//! overlay2/<cache id>/diff/                                    the files
//! ```

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Cursor, Lines, Read};
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Component, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::read::GzDecoder;
use longshore_engine::layers::{Digest, LayerReader};
use rustix::fs::{Mode, OFlags};
use serde::Deserialize;

/// The data directory of an Engine that uses overlay2. All methods block.
#[derive(Clone)]
pub(super) struct Overlay(pub(super) PathBuf);

impl Overlay {
    pub(super) fn has(&self, chain_id: &Digest) -> bool {
        self.record(chain_id).exists()
    }

    /// Looks for a layer in `chain` that the Engine still has in its metadata, but whose directory was deleted. Returns
    /// the path of that directory.
    pub(super) fn lost(&self, chain: &[Digest]) -> Option<PathBuf> {
        // Report no lost layer if the directory of layers is not visible. A worker in a container might see only the
        // layers' records.
        fs::metadata(self.0.join("overlay2")).ok()?;
        chain.iter().filter_map(|id| self.files(id).ok()).find(|files| matches!(files.try_exists(), Ok(false)))
    }

    pub(super) fn read(&self, chain_id: &Digest) -> io::Result<LayerReader> {
        let files = self.files(chain_id)?;
        fs::read_dir(&files)?;
        let split = self.record(chain_id).join("tar-split.json.gz");
        Ok(Box::new(Assembly { files, split, entries: None, current: Box::new(io::empty()) }))
    }

    fn files(&self, chain_id: &Digest) -> io::Result<PathBuf> {
        let name = fs::read_to_string(self.record(chain_id).join("cache-id"))?;
        Ok(self.0.join("overlay2").join(name.trim()).join("diff"))
    }

    fn record(&self, chain_id: &Digest) -> PathBuf {
        self.0.join("image/overlay2/layerdb/sha256").join(chain_id.hex())
    }
}

/// A line of tar-split's format.
#[derive(Deserialize)]
struct Entry {
    #[serde(rename = "type")]
    kind: u8,
    #[serde(default)]
    name: String,
    /// The name in base64. It replaces `name` if the name is not UTF-8.
    name_raw: Option<String>,
    #[serde(default)]
    size: u64,
    /// The entry's payload, in base64.
    payload: Option<String>,
}

/// The type of a tar-split entry that stands for a file's content. Entries of the other type contain the tar's headers
/// and padding.
const FILE: u8 = 1;

struct Assembly {
    files: PathBuf,
    split: PathBuf,
    /// The lines of the tar-split file. The file is opened at the first read, because most layers of an image are never
    /// read.
    entries: Option<Lines<BufReader<GzDecoder<File>>>>,
    current: LayerReader,
}

impl Read for Assembly {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.current.read(buffer)?;
            if count > 0 || buffer.is_empty() {
                return Ok(count);
            }
            let entries = match &mut self.entries {
                Some(entries) => entries,
                none => none.insert(BufReader::new(GzDecoder::new(File::open(&self.split)?)).lines()),
            };
            let Some(line) = entries.next() else { return Ok(0) };
            self.current = self.open(serde_json::from_str(&line?)?)?;
        }
    }
}

impl Assembly {
    fn open(&self, entry: Entry) -> io::Result<LayerReader> {
        let decode = |text: String| STANDARD.decode(text).map_err(io::Error::other);
        if entry.kind != FILE {
            return Ok(Box::new(Cursor::new(decode(entry.payload.unwrap_or_default())?)));
        }
        if entry.size == 0 {
            return Ok(Box::new(io::empty()));
        }
        let name = PathBuf::from(OsString::from_vec(entry.name_raw.map_or(Ok(entry.name.into_bytes()), decode)?));
        // Open only regular files inside the layer, and never a link or a device, because the file names come from an
        // untrusted image.
        let mut path = self.files.clone();
        let mut is_file = false;
        for part in name.components().filter(|part| !matches!(part, Component::RootDir | Component::CurDir)) {
            path.push(part);
            let found = fs::symlink_metadata(&path)?;
            is_file = found.is_file();
            if part == Component::ParentDir || found.is_symlink() {
                break;
            }
        }
        if !is_file {
            return Err(io::Error::other(format!("{} is not a file of the layer", name.display())));
        }
        let file = rustix::fs::open(&path, OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?;
        Ok(Box::new(File::from(file).take(entry.size)))
    }
}
