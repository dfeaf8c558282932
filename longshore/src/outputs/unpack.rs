//! Unpacks a step's outputs on the user's machine. The step controls the file names and links in the archive, and must
//! not be able to write outside the target directory. So each path is opened one component at a time, and no symbolic
//! link is followed.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{AtFlags, Mode, OFlags, linkat, mkdirat, openat, symlinkat, unlinkat};
use rustix::io::Errno;
use tar::{Entry, EntryType};

/// How many existing outputs are suggested when the user requests an output that does not exist.
const OTHERS_MAX: usize = 5;

#[derive(Debug, Default)]
pub(crate) struct Unpacked {
    /// Whether the archive contains the requested path. An empty directory counts too.
    pub(crate) matched: bool,
    /// How many files and links were written.
    pub(crate) files: u64,
    pub(crate) bytes: u64,
    /// The names of the first few files outside the requested path, for a hint.
    pub(crate) others: Vec<PathBuf>,
}

/// Unpacks the path `wanted` and everything under it into `dir`, or into the subdirectory `below` if that is given.
/// Entries keep their full paths from the archive, replace existing files, and get the current modification time. Only
/// `dir` itself may be a symbolic link, because the user chose it.
pub(super) fn unpack(tar: impl Read, wanted: &Path, dir: &Path, below: Option<&str>) -> Result<Unpacked, String> {
    let below = Path::new(below.unwrap_or_default());
    let mut unpacked = Unpacked::default();
    let mut target = Target { dir, below, files: HashSet::new() };
    for entry in tar::Archive::new(tar).entries().map_err(|error| error.to_string())? {
        let mut entry = entry.map_err(|error| error.to_string())?;
        let name = entry.path().map_err(|error| error.to_string())?.into_owned();
        let is_dir = entry.header().entry_type().is_dir();
        if name.starts_with(wanted) {
            let failed = |error| format!("{}: {error}", dir.join(below).join(&name).to_string_lossy().escape_debug());
            target.add(&name, &mut entry).map_err(failed)?;
            unpacked.matched = true;
            unpacked.files += u64::from(!is_dir);
            unpacked.bytes += entry.size();
        } else if !is_dir && unpacked.others.len() < OTHERS_MAX {
            unpacked.others.push(name);
        }
    }
    Ok(unpacked)
}

struct Target<'a> {
    dir: &'a Path,
    below: &'a Path,
    /// The files that were written. A hard link may only point to one of them.
    files: HashSet<PathBuf>,
}

impl Target<'_> {
    fn add(&mut self, name: &Path, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let kind = entry.header().entry_type();
        let mode = entry.header().mode()? & 0o777;
        let link = entry.link_name()?.unwrap_or_default().into_owned();
        // Check the link before any of the user's files is replaced.
        if kind.is_hard_link() && (link == name || !self.files.contains(&link)) {
            return Err(io::Error::other("it is a hard link to a file that is left out; get all outputs"));
        }
        if !matches!(kind, EntryType::Regular | EntryType::Directory | EntryType::Symlink | EntryType::Link) {
            return Err(io::Error::other("it is not a file, directory or link"));
        }
        let (parent, last) = self.parent_of(name)?;
        if kind.is_dir() {
            // The directory must be writable, so that its content can be unpacked.
            return enter(&parent, last, mode | 0o700).map(drop);
        }
        match unlinkat(&parent, last, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(error) => return Err(error.into()),
        }
        if kind.is_symlink() {
            symlinkat(&link, &parent, last)?;
        } else if kind.is_hard_link() {
            let (dir, file) = self.parent_of(&link)?;
            linkat(dir, file, &parent, last, AtFlags::empty())?;
        } else {
            let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
            io::copy(entry, &mut File::from(openat(&parent, last, flags, permissions(mode))?))?;
            self.files.insert(name.to_owned());
        }
        Ok(())
    }

    /// Opens the parent directory of the path `name`, and creates any missing directories on the way. Returns the open
    /// directory and the path's last component.
    fn parent_of<'n>(&self, name: &'n Path) -> io::Result<(OwnedFd, &'n OsStr)> {
        let is_inside = self
            .below
            .components()
            .chain(name.components())
            .all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
        let last =
            name.file_name().filter(|_| is_inside).ok_or_else(|| io::Error::other("it is not inside the directory"))?;
        let open =
            || File::open(self.dir).or_else(|_| fs::create_dir_all(self.dir).and_then(|()| File::open(self.dir)));
        let mut parts = self.below.iter().chain(name.parent().into_iter().flatten());
        Ok((parts.try_fold(open()?.into(), |parent, part| enter(&parent, part, 0o777))?, last))
    }
}

fn enter(parent: &OwnedFd, name: &OsStr, mode: u32) -> io::Result<OwnedFd> {
    match mkdirat(parent, name, permissions(mode)) {
        Ok(()) | Err(Errno::EXIST) => {}
        Err(error) => return Err(error.into()),
    }
    match openat(parent, name, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()) {
        Err(Errno::LOOP | Errno::NOTDIR) => {
            Err(io::Error::other("a file or a symbolic link is in the place of a directory"))
        }
        opened => Ok(opened?),
    }
}

/// A file's permissions. macOS has only 16 bits for them.
fn permissions(mode: u32) -> Mode {
    Mode::from_raw_mode(u16::try_from(mode & 0o7777).expect("INVARIANT: twelve bits").into())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, symlink};

    use super::*;

    /// Each entry has a name, a kind, and its content or the target of its link.
    fn tar(entries: &[(&str, EntryType, &str)]) -> Vec<u8> {
        let mut tar = tar::Builder::new(Vec::new());
        for (name, kind, text) in entries {
            let mut header = tar::Header::new_gnu();
            // Write the name directly into the header, because the tar library refuses to write `..`.
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            let content = if kind.is_file() { text.as_bytes() } else { &[] };
            if !kind.is_file() {
                header.set_link_name_literal(text).unwrap();
            }
            header.set_entry_type(*kind);
            header.set_mode(0o4755);
            header.set_size(content.len() as u64);
            header.set_cksum();
            tar.append(&header, content).unwrap();
        }
        tar.into_inner().unwrap()
    }

    #[test]
    fn the_wanted_entries_keep_their_names_and_replace_what_is_there() {
        let dir = tempfile::tempdir().unwrap();
        let out = dir.path().join("out");
        let mine = dir.path().join("mine");
        fs::create_dir_all(out.join("dist")).unwrap();
        fs::write(&mine, "mine").unwrap();
        symlink(&mine, out.join("dist/app")).unwrap();
        let tar = tar(&[
            ("dist/app", EntryType::Regular, "new"),
            ("dist/hard", EntryType::Link, "dist/app"),
            ("dist/deep/soft", EntryType::Symlink, "../app"),
            ("distant", EntryType::Regular, ""),
        ]);
        let unpacked = unpack(&tar[..], "dist".as_ref(), &out, None).unwrap();
        assert_eq!((unpacked.files, unpacked.bytes, unpacked.others), (3, 3, vec!["distant".into()]));
        for name in ["dist/app", "dist/hard", "dist/deep/soft"] {
            assert_eq!(fs::read_to_string(out.join(name)).unwrap(), "new");
        }
        assert_eq!(fs::read_to_string(mine).unwrap(), "mine");
        assert_eq!(out.join("dist/app").metadata().unwrap().mode() & 0o4100, 0o100);
        assert!(!out.join("distant").exists());
    }

    #[test]
    fn the_directory_of_an_instance_is_no_link() {
        let out = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        symlink(other.path(), out.path().join("n=1")).unwrap();
        let into = |below| unpack(&tar(&[("a", EntryType::Regular, "x")])[..], "".as_ref(), out.path(), Some(below));
        assert!(into("n=1").unwrap_err().contains("symbolic link") && !other.path().join("a").exists());
        into("n=2").unwrap();
        assert!(out.path().join("n=2/a").exists());
    }

    #[test]
    fn a_hard_link_to_a_file_that_is_left_out_replaces_nothing() {
        let out = tempfile::tempdir().unwrap();
        fs::write(out.path().join("b"), "mine").unwrap();
        let tar = tar(&[("a", EntryType::Regular, "x"), ("b", EntryType::Link, "a")]);
        assert!(unpack(&tar[..], "b".as_ref(), out.path(), None).unwrap_err().contains("hard link"));
        assert_eq!(fs::read_to_string(out.path().join("b")).unwrap(), "mine");
    }

    #[test]
    fn nothing_reaches_beyond_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let mine = dir.path().join("mine");
        fs::write(&mine, "mine").unwrap();
        let up = ("up", EntryType::Symlink, "..");
        for (entry, reason) in [
            (("../mine", EntryType::Regular, "x"), "not inside"),
            ((mine.to_str().unwrap(), EntryType::Regular, "x"), "not inside"),
            (("up/mine", EntryType::Regular, "x"), "symbolic link"),
            (("up", EntryType::Directory, ""), "symbolic link"),
            (("hard", EntryType::Link, "up/mine"), "hard link"),
            (("pipe", EntryType::Fifo, ""), "not a file"),
        ] {
            let error = unpack(&tar(&[up, entry])[..], "".as_ref(), &dir.path().join("out"), None).unwrap_err();
            assert!(error.contains(reason), "{error}");
            assert_eq!(fs::read_to_string(&mine).unwrap(), "mine");
        }
    }
}
