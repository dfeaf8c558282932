//! Unpacks a [dump](super::dump) into a directory that nobody else writes to.
//!
//! This runs with root's rights, and a dump is verified only at its end. So every path is made of single names and of
//! directories that this code has just created, nothing is ever replaced, and no link is followed.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, BufRead, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps, XattrFlags};

use super::dump::{Item, Kind, Properties};
use super::tree::travels;
use crate::wire::Contents;

/// The size limit of an item's line. Only a file's attributes can make it long.
const LINE_BYTES_MAX: u64 = 16 * 1024 * 1024;

pub(super) fn restore(layer: &Path, input: impl BufRead) -> io::Result<()> {
    let mut restorer = Restorer { layer, input, line: Vec::new(), open: layer.to_owned(), linked: HashSet::new() };
    loop {
        let is_at_top = restorer.open.as_os_str() == layer.as_os_str();
        match restorer.next()? {
            Item::Create(name, kind) => restorer.create(&name, kind)?,
            Item::Close(properties) if !is_at_top => restorer.close(&properties, true)?,
            Item::End if is_at_top => return Ok(()),
            _ => return Err(damaged("its items are out of order")),
        }
    }
}

struct Restorer<'a, R> {
    layer: &'a Path,
    input: R,
    line: Vec<u8>,
    /// What was created last and is not closed yet. Between two calls of `create`, that is a directory.
    open: PathBuf,
    /// The files that may get hard links.
    linked: HashSet<PathBuf>,
}

impl<R: BufRead> Restorer<'_, R> {
    fn next(&mut self) -> io::Result<Item> {
        self.line.clear();
        self.input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut self.line)?;
        serde_json::from_slice(&self.line).map_err(|error| damaged(&error.to_string()))
    }

    fn create(&mut self, name: &[u8], kind: Kind) -> io::Result<()> {
        if matches!(name, b"" | b"." | b"..") || name.contains(&b'/') || Contents::is_reserved(name) {
            return Err(damaged("it has a name that no file can have"));
        }
        self.open.push(OsStr::from_bytes(name));
        let has_mode = !matches!(kind, Kind::Symlink(_));
        let next = match kind {
            Kind::Directory => return DirBuilder::new().mode(0o700).create(&self.open),
            Kind::HardLink(first) => {
                let first = self.linked.get(&self.layer.join(OsStr::from_bytes(&first)));
                let first = first.ok_or_else(|| damaged("it links to a file that it does not have"))?;
                rustix::fs::linkat(CWD, first, CWD, &self.open, AtFlags::empty())?;
                self.open.pop();
                return Ok(());
            }
            Kind::File { size } => self.write_file(size)?,
            Kind::Symlink(target) => {
                std::os::unix::fs::symlink(OsStr::from_bytes(&target), &self.open)?;
                self.next()?
            }
            Kind::Node { mode, device } => {
                rustix::fs::mknodat(CWD, &self.open, FileType::from_raw_mode(mode), Mode::empty(), device)?;
                self.next()?
            }
        };
        let Item::Close(properties) = next else { return Err(damaged("a file has no end")) };
        self.close(&properties, has_mode)
    }

    /// Returns the item after the file's data.
    fn write_file(&mut self, size: u64) -> io::Result<Item> {
        let file = File::create_new(&self.open)?;
        let mut at = 0;
        loop {
            let item = self.next()?;
            let Item::Data { offset, length } = item else {
                return if at == size { Ok(item) } else { file.set_len(size).map(|()| item) };
            };
            at = offset;
            let mut data = self.input.by_ref().take(length);
            while data.limit() > 0 {
                let chunk = data.fill_buf()?;
                let count = chunk.len();
                if count == 0 {
                    return Err(damaged("it ends within a file"));
                }
                file.write_all_at(chunk, at)?;
                at += count as u64;
                data.consume(count);
            }
        }
    }

    /// A symbolic link has no mode, and setting one would follow the link.
    fn close(&mut self, properties: &Properties, has_mode: bool) -> io::Result<()> {
        let Properties { mode, uid, gid, mtime: (tv_sec, tv_nsec), is_linked, .. } = *properties;
        let path = &self.open;
        // The owner comes first, because changing it clears the set-user-id bit and the file's capability.
        std::os::unix::fs::lchown(path, Some(uid), Some(gid))?;
        for (name, value) in properties.attributes.iter().filter(|(name, _)| travels(name)) {
            rustix::fs::lsetxattr(path, name.as_slice(), value, XattrFlags::empty())?;
        }
        if has_mode {
            fs::set_permissions(path, Permissions::from_mode(mode))?;
        }
        // The kernel drops this bit without an error.
        if mode & libc::S_ISGID != 0 && fs::symlink_metadata(path)?.mode() & libc::S_ISGID == 0 {
            return Err(io::Error::other("a set-group-id bit needs the capability FSETID"));
        }
        let time = Timespec { tv_sec, tv_nsec };
        let times = Timestamps { last_access: time, last_modification: time };
        rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        if is_linked {
            self.linked.insert(path.clone());
        }
        self.open.pop();
        Ok(())
    }
}

fn damaged(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a layer's dump is damaged: {reason}"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn create(name: &str, kind: &Value) -> String {
        format!("{}\n", json!({"create": [name.as_bytes(), kind]}))
    }

    fn close() -> String {
        let uid = rustix::process::getuid().as_raw();
        let gid = rustix::process::getgid().as_raw();
        let all = json!({"mode": 0o751, "uid": uid, "gid": gid, "mtime": [5, 6], "attributes": [], "is_linked": true});
        format!("{}\n", json!({"close": all}))
    }

    #[test]
    fn a_stored_dump_is_restored_only_if_it_is_whole() {
        let dump = [
            &create("d", &json!("directory")),
            &create("f", &json!({"file": {"size": 4}})),
            "{\"data\":{\"offset\":1,\"length\":2}}\nab",
            &close(),
            &close(),
            &create("l", &json!({"hard_link": b"d/f"})),
            "\"end\"",
        ]
        .concat();
        for length in 0..dump.len() {
            assert!(restore(tempfile::tempdir().unwrap().path(), &dump.as_bytes()[..length]).is_err(), "{length}");
        }
        let layer = tempfile::tempdir().unwrap();
        restore(layer.path(), dump.as_bytes()).unwrap();
        assert_eq!(fs::read(layer.path().join("l")).unwrap(), b"\0ab\0");
        let about = fs::metadata(layer.path().join("d/f")).unwrap();
        assert_eq!((about.nlink(), about.mode(), about.mtime(), about.mtime_nsec()), (2, 0o100_751, 5, 6));
    }

    #[test]
    fn no_dump_reaches_outside_its_directory() {
        let file = |name| create(name, &json!({"file": {"size": 0}})) + &close();
        let link = |target: &str| create("link", &json!({"symlink": target.as_bytes()}));
        let hard_link = |first: &str| create("new", &json!({"hard_link": first.as_bytes()}));
        let directory = |name| create(name, &json!("directory")) + &file("new") + &close();
        for dump in [
            file("../new"),
            directory(".."),
            close() + &file("new"),
            hard_link("../other"),
            link("..") + &file("new") + &close(),
            link("..") + &close() + &directory("link"),
            link("..") + &close() + &hard_link("link/other"),
            link("../other") + &close() + &file("link"),
        ] {
            let outside = tempfile::tempdir().unwrap();
            let [layer, other] = ["layer", "other"].map(|name| outside.path().join(name));
            fs::create_dir(&layer).unwrap();
            fs::write(&other, "kept").unwrap();
            let look = || fs::metadata(&other).map(|it| (it.len(), it.mode(), it.nlink(), it.mtime())).unwrap();
            let before = look();
            assert!(restore(&layer, format!("{dump}\"end\"").as_bytes()).is_err(), "{dump}");
            assert_eq!((look(), fs::read_dir(&outside).unwrap().count()), (before, 2), "{dump}");
        }
    }
}
