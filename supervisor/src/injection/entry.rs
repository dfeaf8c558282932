//! Reads a tar and checks each of its entries.

use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use tar::{Archive, EntryType};

use super::error::{InjectError, Refusal};
use super::walk::WalkError;

/// The longest path that the kernel accepts. A tar can hold paths of any length.
const NAME_BYTES_MAX: usize = 4096;

/// The prefix of the PAX record for an extended attribute. The attribute's name follows it.
pub const ATTRIBUTE_RECORD: &str = "SCHILY.xattr.";

/// A validated tar entry that may be unpacked into the container. The owner that the tar records is ignored.
pub struct Entry<'a> {
    /// The path, relative to the target, without `.` and doubled slashes; never empty.
    pub path: PathBuf,
    /// The entry's type.
    pub kind: Kind,
    /// Permission bits.
    pub mode: u32,
    /// The modification time, in seconds since the Unix epoch.
    pub mtime: u64,
    /// Extended attributes, `security.capability` for instance. They are applied only to regular files and directories.
    pub attributes: Vec<(String, Vec<u8>)>,
    /// How many bytes `content` has.
    pub size: u64,
    /// The content of a regular file.
    pub content: &'a mut dyn Read,
    /// The name as it appears in the tar, for error messages.
    name: String,
}

/// The kinds of entries that may be injected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A regular file, which may be sparse.
    File,
    /// A directory. It is merged with an existing directory.
    Directory,
    /// A symbolic link, created with its target unchanged. Wherever it points, it is only ever followed inside the
    /// container.
    Symlink(PathBuf),
    /// A hard link to a file under the target directory. The path is relative to that directory.
    HardLink(PathBuf),
    /// A named pipe.
    Fifo,
}

/// Validates the directory that a tar is to be unpacked into, and returns its path without the leading `/`.
pub fn check_target(target: &str) -> Result<PathBuf, InjectError> {
    let refuse = |why| InjectError::Target { target: target.to_owned(), why };
    if !target.starts_with('/') {
        return Err(refuse(Refusal::NotAbsolute));
    }
    relative(Path::new(target.trim_start_matches('/'))).ok_or_else(|| refuse(Refusal::ParentDir))
}

/// Hands each entry of a tar to `inject`. Always reads the input to its very end, because a reader that verifies a hash
/// reports a mismatch only at the end.
pub fn each_entry(
    input: impl Read,
    mut inject: impl FnMut(&mut Entry<'_>) -> Result<(), InjectError>,
) -> Result<(), InjectError> {
    let mut archive = Archive::new(Input { reader: input, has_ended: false });
    for entry in archive.entries().map_err(InjectError::Input)? {
        if let Some(mut entry) = check(&mut entry.map_err(InjectError::Input)?)? {
            inject(&mut entry)?;
        }
    }
    let mut rest = archive.into_inner();
    if rest.has_ended {
        // Reject a tar that lacks its final blocks of zeros. That is the only way to detect a tar that was truncated
        // between two entries.
        let cut = io::Error::new(io::ErrorKind::UnexpectedEof, "the tar has no end-of-archive marker");
        return Err(InjectError::Input(cut));
    }
    io::copy(&mut rest, &mut io::sink()).map_err(InjectError::Input)?;
    Ok(())
}

/// A reader that records whether it has reached its end.
struct Input<R> {
    reader: R,
    has_ended: bool,
}

impl<R: Read> Read for Input<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.reader.read(into)?;
        self.has_ended |= read == 0 && !into.is_empty();
        Ok(read)
    }
}

/// Validates one entry of the tar. Returns `None` for entries that create no file: the entry for the target directory
/// itself, and headers that only hold metadata for later entries.
fn check<'a, R: Read>(entry: &'a mut tar::Entry<'_, R>) -> Result<Option<Entry<'a>>, InjectError> {
    let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
    let refuse = |why| InjectError::Entry { entry: name.clone(), why };
    let kind = entry.header().entry_type();
    if kind == EntryType::XGlobalHeader {
        return Ok(None);
    }
    let path = check_name(&entry.path_bytes()).map_err(refuse)?;
    if path.as_os_str().is_empty() {
        return if kind.is_dir() { Ok(None) } else { Err(refuse(Refusal::NoName)) };
    }
    let kind = check_kind(kind, entry.link_name_bytes().as_deref()).map_err(refuse)?;
    let has_attributes = matches!(kind, Kind::File | Kind::Directory);
    let attributes = if has_attributes { attributes(entry).map_err(InjectError::Input)? } else { Vec::new() };
    Ok(Some(Entry {
        path,
        kind,
        mode: entry.header().mode().map_err(InjectError::Input)? & 0o7777,
        mtime: entry.header().mtime().unwrap_or(0),
        attributes,
        size: entry.size(),
        content: entry,
        name,
    }))
}

fn check_name(name: &[u8]) -> Result<PathBuf, Refusal> {
    if name.len() > NAME_BYTES_MAX {
        return Err(Refusal::LongName);
    }
    if name.contains(&0) {
        return Err(Refusal::ZeroByte);
    }
    relative(Path::new(OsStr::from_bytes(name))).ok_or(Refusal::LeadsOut)
}

fn check_kind(kind: EntryType, link: Option<&[u8]>) -> Result<Kind, Refusal> {
    let to = || {
        let link = link.filter(|link| !link.is_empty() && !link.contains(&0));
        link.map(|link| Path::new(OsStr::from_bytes(link))).ok_or(Refusal::EmptyLink)
    };
    match kind {
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => Ok(Kind::File),
        EntryType::Directory => Ok(Kind::Directory),
        EntryType::Symlink => Ok(Kind::Symlink(to()?.to_owned())),
        EntryType::Link => {
            let to = relative(to()?).filter(|to| to.as_os_str().len() <= NAME_BYTES_MAX);
            let to = to.ok_or(Refusal::HardLinkOut)?;
            if to.as_os_str().is_empty() { Err(Refusal::HardLinkToNoFile) } else { Ok(Kind::HardLink(to)) }
        }
        EntryType::Fifo => Ok(Kind::Fifo),
        EntryType::Block | EntryType::Char => Err(Refusal::Device),
        _ => Err(Refusal::UnknownKind),
    }
}

/// Normalizes a path by removing `.` and doubled slashes. Returns `None` if the path would escape its base directory.
fn relative(path: &Path) -> Option<PathBuf> {
    let mut clean = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::Normal(name) => clean.push(name),
            Component::RootDir | Component::ParentDir | Component::Prefix(_) => return None,
        }
    }
    Some(clean)
}

/// Reads an entry's extended attributes from its PAX records.
fn attributes<R: Read>(entry: &mut tar::Entry<'_, R>) -> io::Result<Vec<(String, Vec<u8>)>> {
    let Some(records) = entry.pax_extensions()? else { return Ok(Vec::new()) };
    let mut found = Vec::new();
    for record in records {
        let record = record?;
        if let Some(name) = record.key().ok().and_then(|key| key.strip_prefix(ATTRIBUTE_RECORD)) {
            found.push((name.to_owned(), record.value_bytes().to_vec()));
        }
    }
    Ok(found)
}

impl Entry<'_> {
    /// The entry's parent directory, relative to the target.
    pub fn parent(&self) -> &Path {
        self.path.parent().unwrap_or(Path::new(""))
    }

    /// Returns the error for an entry that is not allowed.
    pub fn refuse(&self, why: Refusal) -> InjectError {
        InjectError::Entry { entry: self.name.clone(), why }
    }

    /// Returns the error for an entry whose directory cannot be resolved.
    pub fn no_directory(&self, error: WalkError) -> InjectError {
        match error {
            WalkError::Io(error) => self.failed(error),
            error => self.refuse(Refusal::NoDirectory(error)),
        }
    }

    /// Returns the error for an entry that could not be written to the container.
    pub fn failed(&self, error: impl Into<io::Error>) -> InjectError {
        let error = error.into();
        match error.kind() {
            io::ErrorKind::InvalidFilename => self.refuse(Refusal::LongName),
            kind => InjectError::Container(io::Error::new(kind, format!("the entry {:?}: {error}", self.name))),
        }
    }
}

#[cfg(test)]
mod tests {
    use tar::{Builder, Header};

    use super::*;

    const FILE: EntryType = EntryType::Regular;
    const LINK: EntryType = EntryType::Link;

    /// Builds a tar from raw entries (name, kind, and content or link target). Names are written unchanged, even those
    /// that a tar builder would refuse.
    fn tar_of(entries: &[(&str, EntryType, &str)]) -> Vec<u8> {
        let mut builder = Builder::new(Vec::new());
        for (name, kind, data) in entries {
            let content = if *kind == FILE { data.as_bytes() } else { b"" };
            let mut header = Header::new_gnu();
            header.set_entry_type(*kind);
            header.set_mode(0o640);
            header.set_size(content.len() as u64);
            header.as_mut_bytes()[..name.len()].copy_from_slice(name.as_bytes());
            if *kind != FILE {
                header.as_mut_bytes()[157..157 + data.len()].copy_from_slice(data.as_bytes());
            }
            header.set_cksum();
            builder.append(&header, content).unwrap();
        }
        builder.into_inner().unwrap()
    }

    fn checked(tar: impl Read) -> Result<Vec<(String, Kind)>, InjectError> {
        let mut seen = Vec::new();
        each_entry(tar, |entry| {
            seen.push((entry.path.display().to_string(), entry.kind.clone()));
            Ok(())
        })?;
        Ok(seen)
    }

    #[test]
    fn names_are_relative_to_the_target() {
        let tar = tar_of(&[
            ("./", EntryType::Directory, ""),
            ("./a", FILE, "x"),
            ("d//./b", FILE, ""),
            ("l", EntryType::Symlink, "../../etc"),
            ("h", LINK, "./a"),
        ]);
        let entry = |name: &str, kind| (name.to_owned(), kind);
        let expected = [
            entry("a", Kind::File),
            entry("d/b", Kind::File),
            entry("l", Kind::Symlink("../../etc".into())),
            entry("h", Kind::HardLink("a".into())),
        ];
        assert_eq!(checked(tar.as_slice()).unwrap(), expected);
    }

    #[test]
    fn what_is_not_allowed_is_refused_by_name() {
        for (name, kind, data, why) in [
            ("/etc/passwd", FILE, "x", "leads out of the target"),
            ("../x", FILE, "x", "leads out of the target"),
            ("a/../../x", FILE, "x", "leads out of the target"),
            ("", FILE, "x", "has no name"),
            ("h", LINK, "/etc/passwd", "is a hard link out of the target"),
            ("h", LINK, "../../etc/passwd", "is a hard link out of the target"),
            ("h", LINK, ".", "is a hard link, but not to a file in the target"),
            ("h", LINK, "", "is a link to nothing"),
            ("l", EntryType::Symlink, "", "is a link to nothing"),
            ("sda", EntryType::Block, "", "is a device"),
            ("tty", EntryType::Char, "", "is a device"),
            ("what", EntryType::new(b'Z'), "", "is of an unknown kind"),
        ] {
            let error = checked(tar_of(&[(name, kind, data)]).as_slice()).unwrap_err();
            assert_eq!(error.to_string(), format!("the entry {name:?} {why}"));
        }
    }

    #[test]
    fn a_name_that_no_kernel_takes_is_refused() {
        let mut builder = Builder::new(Vec::new());
        let name = "a/".repeat(100_000) + "a";
        let mut header = Header::new_gnu();
        header.set_size(0);
        header.set_mode(0o644);
        builder.append_data(&mut header, name, io::empty()).unwrap();
        let error = checked(builder.into_inner().unwrap().as_slice()).unwrap_err();
        assert!(matches!(error, InjectError::Entry { why: Refusal::LongName, .. }), "{error:.80}");
    }

    #[test]
    fn a_tar_that_was_cut_is_no_tar() {
        let whole = tar_of(&[("a", FILE, &"x".repeat(2000)), ("b", FILE, "y")]);
        assert_eq!(checked(whole.as_slice()).unwrap().len(), 2);
        for cut in [0, 100, 512, 700, 512 + 2048, 512 + 2048 + 100, 512 + 2048 + 512 + 512] {
            let error = checked(&whole[..cut]).unwrap_err();
            assert!(matches!(error, InjectError::Input(_)), "{cut}: {error}");
        }
    }

    #[test]
    fn the_input_is_read_to_its_very_end() {
        /// A reader that fails after the last byte, like a reader that checks a hash.
        struct Checked<'a>(&'a [u8]);
        impl Read for Checked<'_> {
            fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
                if self.0.is_empty() { Err(io::Error::other("the hash is wrong")) } else { self.0.read(into) }
            }
        }
        let error = checked(Checked(&tar_of(&[("a", FILE, "x")]))).unwrap_err();
        assert!(error.to_string().contains("hash"), "{error}");
    }

    #[test]
    fn targets_are_absolute() {
        assert_eq!(check_target("/a//b/./c/").unwrap(), Path::new("a/b/c"));
        assert_eq!(check_target("/").unwrap(), Path::new(""));
        assert!(check_target("a").is_err() && check_target("/a/../b").is_err() && check_target("").is_err());
    }
}
