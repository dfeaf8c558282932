//! The list of a packed directory's entries, and its binary encoding. Names need not be UTF-8, so it is not JSON.

use std::collections::BTreeMap;
use std::io::{self, Read};

use tar::{EntryType, Header};

/// The maximum size of a manifest or a survey (the file lists of sources and of cached snapshots), which are read into
/// memory. It is enough for about a million files.
pub const MANIFEST_BYTES_MAX: u64 = 128 << 20;

const MAGIC: &[u8] = b"longshore manifest 1\n";

/// A relative path, with `/` between its components and none at either end.
pub type Name = Vec<u8>;

/// The entries of a tar by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest(pub BTreeMap<Name, Entry>);

/// One file, directory or symbolic link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's type.
    pub kind: Kind,
    /// The entry's permission bits.
    pub mode: u32,
    /// The entry's modification time, in seconds since the Unix epoch.
    pub mtime: u64,
    /// The size of a file; 0 for other types.
    pub size: u64,
    /// The hash of a file's content or of a link's target. A directory has the hash of empty input.
    pub hash: blake3::Hash,
}

/// The type of an [`Entry`]. The numeric values are part of the stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::FromRepr)]
#[repr(u8)]
pub enum Kind {
    /// A regular file.
    File = 0,
    /// A directory.
    Directory = 1,
    /// A symbolic link.
    Link = 2,
    /// The entry was deleted. This occurs only in the manifest of a delta (the changes since an earlier upload).
    Removed = 3,
}

impl Entry {
    /// Marks a name as deleted in the manifest of a delta.
    pub const REMOVED: Self =
        Self { kind: Kind::Removed, mode: 0, mtime: 0, size: 0, hash: blake3::Hash::from_bytes([0; 32]) };

    /// The entry that a tar header describes.
    pub fn of_header(header: &Header, hash: blake3::Hash) -> io::Result<Self> {
        let kind = match header.entry_type() {
            EntryType::Directory => Kind::Directory,
            EntryType::Symlink => Kind::Link,
            _ => Kind::File,
        };
        Ok(Self { kind, mode: header.mode()?, mtime: header.mtime()?, size: header.size()?, hash })
    }

    /// Whether the entry is a file that its owner may execute. Git keeps no other permission bit.
    pub fn is_executable(&self) -> bool {
        self.kind == Kind::File && self.mode & 0o100 != 0
    }

    /// Compares two entries, using only the properties that are the same in every checkout of a commit.
    pub fn has_content_of(&self, other: &Self) -> bool {
        self.kind == other.kind && self.hash == other.hash && self.is_executable() == other.is_executable()
    }
}

impl Manifest {
    /// Lists and hashes the entries of a packed directory.
    pub fn of_tar(tar: impl Read) -> io::Result<Self> {
        let mut entries = BTreeMap::new();
        for entry in tar::Archive::new(tar).entries()? {
            let mut entry = entry?;
            let mut hasher = blake3::Hasher::new();
            hasher.update(&entry.link_name_bytes().unwrap_or_default());
            hasher.update_reader(&mut entry)?;
            entries.insert(entry.path_bytes().into_owned(), Entry::of_header(entry.header(), hasher.finalize())?);
        }
        Ok(Self(entries))
    }

    /// Adds, replaces and removes entries as the manifest of a delta says.
    pub fn apply(&mut self, delta: &Self) {
        for (name, entry) in &delta.0 {
            if entry.kind == Kind::Removed {
                self.0.remove(name);
            } else {
                self.0.insert(name.clone(), *entry);
            }
        }
    }

    /// Encodes the manifest for storage as a blob. Equal manifests have equal encodings.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        for (name, entry) in &self.0 {
            encode_bytes(name, &mut out);
            out.push(entry.kind as u8);
            out.extend(entry.mode.to_le_bytes());
            out.extend(entry.mtime.to_le_bytes());
            out.extend(entry.size.to_le_bytes());
            out.extend(entry.hash.as_bytes());
        }
        out
    }

    /// Decodes a manifest. Returns `None` if the bytes are damaged, or have another version's format.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut decoder = Decoder(bytes.strip_prefix(MAGIC)?);
        let mut entries = Vec::new();
        while !decoder.0.is_empty() {
            let name = decoder.bytes()?.to_vec();
            let entry = Entry {
                kind: Kind::from_repr(u8::from_le_bytes(decoder.array()?))?,
                mode: u32::from_le_bytes(decoder.array()?),
                mtime: decoder.number()?,
                size: decoder.number()?,
                hash: blake3::Hash::from_bytes(decoder.array()?),
            };
            entries.push((name, entry));
        }
        Some(Self(entries.into_iter().collect()))
    }
}

/// Iterates over a path and then its parent directories, nearest first.
pub fn ancestors(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::successors(Some(name), |name| Some(&name[..memchr::memrchr(b'/', name)?]))
}

/// Appends bytes with a length prefix, for [`Decoder::bytes`].
pub fn encode_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend((bytes.len() as u64).to_le_bytes());
    out.extend(bytes);
}

/// A cursor over the encoded bytes that have not been read yet. Each method returns `None` if too few bytes are left.
#[derive(Debug)]
pub struct Decoder<'a>(pub &'a [u8]);

impl<'a> Decoder<'a> {
    /// Reads a fixed number of bytes.
    pub fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    /// Reads eight bytes, little-endian.
    pub fn number(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    /// Reads what [`encode_bytes`] wrote.
    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        self.0.split_off(..length)
    }
}
