//! Rewrites a tar before it goes to the Engine, which unpacks whatever it gets. The rewrite moves all entries below a
//! target directory, gives them one owner, and enforces the rules of [`injection`](longshore_supervisor::injection).
//!
//! Memory use is constant, except for the names of the tar's links and directories. The rewrite blocks, so it needs its
//! own thread.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use longshore_supervisor::injection::{ATTRIBUTE_RECORD, Entry, InjectError, Kind, Refusal, WalkError, each_entry};
use tar::{Builder, EntryType, Header};

use super::directories::{Destination, Directories, Directory, Found};

/// The uid and gid that own the injected files in the container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) uid: u64,
    pub(super) gid: u64,
}

/// Copies a tar from `input` to a container. `target` has no leading `/`; its missing directories are created.
pub(super) fn rewrite(
    input: impl Read,
    destination: &mut impl Destination,
    target: &Path,
    owner: Owner,
) -> Result<(), InjectError> {
    let mut directories = Directories::default();
    let root = format!("/{}", target.display());
    directories.enter_target(destination, target).map_err(|error| InjectError::no_target(&root, error))?;
    let mut rewriter = Rewriter { builder: Builder::new(destination), directories, owner };
    rewriter.make_missing()?;
    each_entry(input, |entry| rewriter.rewrite(entry))?;
    rewriter.builder.into_inner().and_then(Destination::finish).map_err(InjectError::Container)
}

/// Builds a tar that contains only directories. Unpacking it sets their owner even if they already exist.
pub(super) fn directories(paths: &[PathBuf], owner: Owner) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    let appended = paths.iter().try_for_each(|path| {
        builder.append_data(&mut header(EntryType::Directory, 0o755, 0, 0, owner), path, io::empty())
    });
    let tar = appended.and_then(|()| builder.into_inner());
    tar.expect("INVARIANT: memory takes everything, and a tar takes every relative path without `..`")
}

struct Rewriter<'a, D: Destination> {
    builder: Builder<&'a mut D>,
    directories: Directories,
    owner: Owner,
}

impl<D: Destination> Rewriter<'_, D> {
    fn rewrite(&mut self, entry: &mut Entry<'_>) -> Result<(), InjectError> {
        let parent = self.directories.find(*self.builder.get_mut(), entry.parent());
        let parent = parent.map_err(|error| entry.no_directory(error))?;
        let path = parent.path.join(entry.path.file_name().unwrap_or_default());
        if entry.kind != Kind::Directory {
            self.directories.replaced(&entry.path, &path);
        }
        self.make_missing()?;
        match &entry.kind {
            Kind::Directory => self.directory(entry, &parent, &path),
            Kind::File => self.file(entry, &path),
            Kind::Symlink(to) => self.symlink(entry, &parent, path, to),
            Kind::HardLink(to) => self.hard_link(entry, path, to),
            Kind::Fifo => self.append(self.header(entry, EntryType::Fifo), &path),
        }
    }

    fn directory(&mut self, entry: &Entry<'_>, parent: &Directory, path: &Path) -> Result<(), InjectError> {
        let needed = self.directories.add(*self.builder.get_mut(), &entry.path, parent);
        let needed = needed.map_err(|error| entry.no_directory(error))?;
        self.make_missing()?;
        if !needed {
            return Ok(());
        }
        self.append_attributes(entry)?;
        self.append(self.header(entry, EntryType::Directory), path)
    }

    fn file(&mut self, entry: &mut Entry<'_>, path: &Path) -> Result<(), InjectError> {
        self.append_attributes(entry)?;
        let mut header = self.header(entry, EntryType::Regular);
        header.set_size(entry.size);
        // If the copy fails, the tar builder does not say whether reading or writing failed. So the reader records its
        // own error.
        let mut content = NoteError { reader: &mut *entry.content, error: None };
        let appended = self.builder.append_data(&mut header, path, &mut content);
        match (appended, content.error) {
            (Ok(()), _) => Ok(()),
            (Err(_), Some(error)) => Err(InjectError::Input(error)),
            (Err(error), None) => Err(InjectError::Container(error)),
        }
    }

    fn symlink(&mut self, entry: &Entry<'_>, parent: &Directory, path: PathBuf, to: &Path) -> Result<(), InjectError> {
        if !parent.is_new && self.holds_files(&path).map_err(InjectError::Container)? {
            return Err(entry.refuse(Refusal::ReplacesDirectory(path)));
        }
        let mut header = self.header(entry, EntryType::Symlink);
        self.builder.append_link(&mut header, &path, to).map_err(InjectError::Container)?;
        self.directories.add_link(path);
        Ok(())
    }

    fn hard_link(&mut self, entry: &Entry<'_>, path: PathBuf, to: &Path) -> Result<(), InjectError> {
        let parent = self.directories.find(*self.builder.get_mut(), to.parent().unwrap_or(Path::new("")));
        let parent = parent.map_err(|error| match error {
            WalkError::Io(_) => entry.no_directory(error),
            error => entry.refuse(Refusal::HardLinkToNothing(error)),
        })?;
        let to = parent.path.join(to.file_name().unwrap_or_default());
        self.make_missing()?;
        let mut header = self.header(entry, EntryType::Link);
        self.builder.append_link(&mut header, &path, &to).map_err(InjectError::Container)?;
        // A hard link to a symbolic link is a symbolic link too.
        if self.directories.is_link(&to) {
            self.directories.add_link(path);
        }
        Ok(())
    }

    /// Adds tar entries for parent directories that exist neither in the container nor in the input tar.
    fn make_missing(&mut self) -> Result<(), InjectError> {
        for directory in std::mem::take(&mut self.directories.missing) {
            self.append(header(EntryType::Directory, 0o755, 0, 0, self.owner), &directory)?;
        }
        Ok(())
    }

    fn holds_files(&mut self, path: &Path) -> io::Result<bool> {
        let destination = self.builder.get_mut();
        Ok(destination.look_up(path)? == Found::Directory && !destination.is_empty(path)?)
    }

    fn append_attributes(&mut self, entry: &Entry<'_>) -> Result<(), InjectError> {
        if entry.attributes.is_empty() {
            return Ok(());
        }
        let records: Vec<_> =
            entry.attributes.iter().map(|(name, value)| (format!("{ATTRIBUTE_RECORD}{name}"), value)).collect();
        let records = records.iter().map(|(name, value)| (name.as_str(), value.as_slice()));
        self.builder.append_pax_extensions(records).map_err(InjectError::Container)
    }

    fn append(&mut self, mut header: Header, path: &Path) -> Result<(), InjectError> {
        self.builder.append_data(&mut header, path, io::empty()).map_err(InjectError::Container)
    }

    fn header(&self, entry: &Entry<'_>, kind: EntryType) -> Header {
        header(kind, entry.mode, entry.mtime, 0, self.owner)
    }
}

fn header(kind: EntryType, mode: u32, mtime: u64, size: u64, owner: Owner) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_mtime(mtime);
    header.set_size(size);
    header.set_uid(owner.uid);
    header.set_gid(owner.gid);
    header
}

/// Wraps a reader and remembers its error.
struct NoteError<'a> {
    reader: &'a mut dyn Read,
    error: Option<io::Error>,
}

impl Read for NoteError<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.reader.read(into).inspect_err(|error| self.error = Some(io::Error::new(error.kind(), error.to_string())))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;
    use std::io::Write;

    use longshore_supervisor::injection::check_target;
    use tar::Archive;

    use super::*;

    /// A container with some paths, and the tar that was written to it.
    #[derive(Default)]
    struct Image {
        found: HashMap<&'static str, Found>,
        tar: Vec<u8>,
    }

    impl Image {
        fn with(found: &[(&'static str, Found)]) -> Self {
            Self { found: found.iter().cloned().collect(), tar: Vec::new() }
        }
    }

    impl Write for Image {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.tar.write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl Destination for Image {
        fn look_up(&mut self, path: &Path) -> io::Result<Found> {
            Ok(self.found.get(path.to_str().unwrap()).cloned().unwrap_or(Found::Nothing))
        }

        fn is_empty(&mut self, path: &Path) -> io::Result<bool> {
            Ok(!self.found.keys().any(|known| Path::new(known).parent() == Some(path)))
        }

        fn finish(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Builds a tar from entries, each given as its name, its kind, and its content or link target.
    fn tar_of(entries: &[(&str, EntryType, &str)]) -> Vec<u8> {
        let mut builder = Builder::new(Vec::new());
        for (name, kind, data) in entries {
            let mut header = header(*kind, 0o640, 5, 0, Owner { uid: 0, gid: 0 });
            if matches!(kind, EntryType::Symlink | EntryType::Link) {
                builder.append_link(&mut header, name, data).unwrap();
            } else {
                header.set_size(data.len() as u64);
                builder.append_data(&mut header, name, data.as_bytes()).unwrap();
            }
        }
        builder.into_inner().unwrap()
    }

    /// The entries that are written: names, and where links point.
    fn rewritten(
        mut image: Image,
        target: &str,
        entries: &[(&str, EntryType, &str)],
    ) -> Result<Vec<(String, String)>, InjectError> {
        let tar = tar_of(entries);
        rewrite(tar.as_slice(), &mut image, &check_target(target)?, Owner { uid: 7, gid: 8 })?;
        let mut archive = Archive::new(image.tar.as_slice());
        let entries = archive.entries().unwrap().map(Result::unwrap).map(|entry| {
            assert_eq!((entry.header().uid().unwrap(), entry.header().gid().unwrap()), (7, 8));
            let link = entry.link_name().unwrap().map_or_default(|link| link.display().to_string());
            (entry.path().unwrap().display().to_string(), link)
        });
        Ok(entries.collect())
    }

    const DIR: EntryType = EntryType::Directory;
    const FILE: EntryType = EntryType::Regular;
    const SYMLINK: EntryType = EntryType::Symlink;
    const LINK: EntryType = EntryType::Link;

    #[test]
    fn entries_are_written_below_the_target() {
        let entries = [("a", FILE, "x"), ("d/b", FILE, ""), ("l", SYMLINK, "../../etc"), ("h", LINK, "a")];
        let entries = rewritten(Image::default(), "/w/src", &entries).unwrap();
        let pair = |name: &str, link: &str| (name.to_owned(), link.to_owned());
        let made = ["w", "w/src", "w/src/a", "w/src/d", "w/src/d/b"];
        assert_eq!(entries[..5], made.map(|name| pair(name, "")));
        assert_eq!(entries[5..], [pair("w/src/l", "../../etc"), pair("w/src/h", "w/src/a")]);
    }

    #[test]
    fn links_of_the_image_are_followed_and_stay() {
        let link = |to: &str| Found::Link(to.into());
        let image = || {
            Image::with(&[
                ("bin", link("usr/bin")),
                ("usr", Found::Directory),
                ("usr/bin", Found::Directory),
                ("usr/bin/sh", Found::Other),
                ("var", Found::Directory),
                ("var/run", link("../first")),
                ("first", link("/second")),
                ("second", link("run")),
                ("up", link("var/../../etc")),
                ("round", link("round")),
                ("sh", link("bin/sh")),
            ])
        };
        let names = |target: &str, entries: &[(&str, EntryType, &str)]| {
            let entries = rewritten(image(), target, entries)?;
            Ok::<Vec<String>, InjectError>(entries.into_iter().map(|(name, _)| name).collect())
        };
        assert_eq!(names("/", &[("bin/", DIR, ""), ("bin/tool", FILE, "x")]).unwrap(), ["usr/bin/tool"]);
        assert_eq!(names("/", &[("bin/tool", FILE, "x")]).unwrap(), ["usr/bin/tool"]);
        assert_eq!(names("/bin", &[("sub/tool", FILE, "x")]).unwrap(), ["usr/bin/sub", "usr/bin/sub/tool"]);
        // The last link of a chain points at a missing directory: it is made, and the links stay.
        assert_eq!(names("/", &[("var/run/", DIR, ""), ("var/run/pid", FILE, "")]).unwrap(), ["run", "run/pid"]);
        assert_eq!(names("/", &[("sh/", DIR, ""), ("sh/x", FILE, "")]).unwrap(), ["sh", "sh/x"], "a link to a file");
        for (entry, path) in
            [("up/", "/up"), ("up/passwd", "/up"), ("round/x", "/round"), ("usr/bin/sh/x", "/usr/bin/sh")]
        {
            let kind = if entry.ends_with('/') { DIR } else { FILE };
            let error = names("/", &[(entry, kind, "")]).unwrap_err();
            assert!(matches!(error, InjectError::Entry { .. }) && error.to_string().contains(path), "{entry}: {error}");
        }
        let error = names("/up/x", &[]).unwrap_err();
        assert!(matches!(error, InjectError::Target { .. }) && error.to_string().contains("/up leads"), "{error}");
        // A link replaces a directory only if that is empty.
        let error = names("/", &[("usr", SYMLINK, "elsewhere")]).unwrap_err();
        assert!(error.to_string().contains("/usr is a non-empty directory"), "{error}");
    }

    #[test]
    fn nothing_is_written_through_a_link_of_the_tar() {
        for bad in [
            &[("l", SYMLINK, "/etc"), ("l/passwd", FILE, "x")][..],
            &[("l", SYMLINK, "/etc"), ("h", LINK, "l/passwd")],
            &[("l", SYMLINK, "/etc"), ("m", LINK, "l"), ("m/passwd", FILE, "x")],
        ] {
            let error = rewritten(Image::default(), "/w", bad).unwrap_err();
            assert!(matches!(error, InjectError::Entry { .. }), "{bad:?}: {error}");
        }
    }

    #[test]
    fn long_names_long_links_and_attributes_survive() {
        const CAPABILITY: &str = "SCHILY.xattr.security.capability";
        let long = format!("{}/file", ["directory-with-a-name"; 12].join("/"));
        let link = format!("elsewhere/{long}");
        let mut builder = Builder::new(Vec::new());
        let owner = Owner { uid: 0, gid: 0 };
        builder.append_pax_extensions([(CAPABILITY, &b"\x01\0\xff"[..])]).unwrap();
        builder.append_data(&mut header(FILE, 0o644, 0, 3, owner), &long, &b"abc"[..]).unwrap();
        builder.append_link(&mut header(SYMLINK, 0o777, 0, 0, owner), "l", &link).unwrap();
        // The same name as PAX writes it.
        builder.append_pax_extensions([("path", format!("pax/{long}").as_bytes())]).unwrap();
        let mut short = header(FILE, 0o644, 0, 0, owner);
        short.set_path("cut").unwrap();
        short.set_cksum();
        builder.append(&short, io::empty()).unwrap();
        let tar = builder.into_inner().unwrap();

        let mut image = Image::with(&[("w", Found::Directory)]);
        rewrite(tar.as_slice(), &mut image, Path::new("w"), Owner { uid: 7, gid: 8 }).unwrap();
        let mut archive = Archive::new(image.tar.as_slice());
        let mut seen = Vec::new();
        for entry in archive.entries().unwrap() {
            let mut entry = entry.unwrap();
            let records = entry.pax_extensions().unwrap().into_iter().flatten().map(Result::unwrap);
            let attributes = records.filter(|record| record.key() == Ok(CAPABILITY)).count();
            let link = entry.link_name().unwrap().map(|link| link.display().to_string());
            seen.push((entry.path().unwrap().display().to_string(), link, attributes));
        }
        seen.retain(|(name, link, _)| link.is_some() || name.ends_with("/file"));
        assert_eq!(
            seen,
            [(format!("w/{long}"), None, 1), ("w/l".to_owned(), Some(link), 0), (format!("w/pax/{long}"), None, 0)]
        );
    }
}
