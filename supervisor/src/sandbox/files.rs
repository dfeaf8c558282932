//! Serves one call on a sandbox's files, such as a read, a write or a directory listing. This code blocks, so it
//! runs in a separate process if there is room for one.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, BufWriter, ErrorKind, Read as _, Seek as _, SeekFrom, Write};
use std::os::fd::BorrowedFd;
use std::os::unix::fs::{OpenOptionsExt as _, chown, fchown};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use longshore_supervisor::attributes;
use longshore_supervisor::calls::{self, Cause, Failure, FileAction, Kind, Reply};
use longshore_supervisor::mirror::{self, Origin, Tree};
use rustix::fs::{XattrFlags, fremovexattr, fsetxattr};

use super::defaults::View;
use super::timed_socket::TimedSocket;
use super::{archives, entry};
use crate::directory::Owner;
use crate::users::Names;
use crate::{sys, watch};

/// The chunk size for reading a file. It matches the socket's buffer.
const PIECE_BYTES: usize = 256 * 1024;

/// How long the supervisor itself may spend on a call. Its worker gives up after ten seconds of silence.
const BRIEF: Duration = Duration::from_secs(4);

pub(super) struct Request<'a> {
    pub(super) socket: BorrowedFd<'a>,
    pub(super) view: View,
    pub(super) path: &'a str,
    pub(super) action: &'a FileAction,
    pub(super) rights: Rights,
    /// When the sandbox started.
    pub(super) began: SystemTime,
}

/// Whose rights a call has.
#[derive(Clone, Copy)]
pub(super) enum Rights {
    Root,
    User,
}

impl Request<'_> {
    pub(super) fn serve(&self) {
        self.serve_until(None);
    }

    /// Serves the call in the supervisor's own process. A transfer that would hold up the supervisor fails.
    pub(super) fn serve_briefly(&self) {
        self.serve_until(Some(Instant::now() + BRIEF));
    }

    fn serve_until(&self, deadline: Option<Instant>) {
        let Ok(socket) = TimedSocket::new(self.socket, deadline) else { return };
        let owner = self.view.owner;
        let mut call = FileCall { socket, names: Names::read(), owner };
        let path = self.view.path(self.path);
        let mut act = || self.act(&mut call, &path);
        let done = match self.rights {
            Rights::Root => act(),
            Rights::User => sys::with_groups(&self.view.groups, || sys::acting_as(owner.uid, owner.gid, act)),
        };
        let failure = |error: io::Error| match error.kind() {
            ErrorKind::NotFound => Cause::NotFound.because(format!("path '{}' does not exist", path.display())),
            _ => Failure::of(path.display(), error),
        };
        call.socket.renew();
        // Ignore a failure to send the reply, which means that the caller has disconnected.
        drop(call.reply(&done.unwrap_or_else(|error| Reply::Failed(failure(error)))));
    }

    fn act(&self, call: &mut FileCall, path: &Path) -> io::Result<Reply> {
        match self.action {
            FileAction::Stat => call.entry(path),
            FileAction::List { depth } => call.list(path, *depth).map(|()| Reply::Done),
            FileAction::MakeDir => call.make_dir(path),
            FileAction::Move { to } => call.rename(path, &self.view.path(to)),
            FileAction::Remove => remove(path).map(|()| Reply::Done),
            FileAction::Read => call.read(path).map(|()| Reply::Done),
            FileAction::Pack { name } => call.pack(path, name).map(|()| Reply::Done),
            FileAction::Unpack { bytes } => call.unpack(path, *bytes).map(|()| Reply::Done),
            FileAction::Measure => Ok(Reply::Written(watch::bytes_written_since(self.began))),
            FileAction::Mirror(request) => call.mirror(path, request).map(|()| Reply::Done),
            FileAction::Write { prefix, attributes } => call.write(path, prefix, attributes),
            FileAction::WriteFrom { offset } => call.write_from(path, *offset),
        }
    }
}

struct FileCall {
    socket: TimedSocket,
    names: Names,
    /// The owner of the files and directories that the call creates.
    owner: Owner,
}

impl FileCall {
    fn reply(&mut self, reply: &Reply) -> io::Result<()> {
        let mut out = Vec::new();
        calls::message(reply, &mut out);
        self.socket.write_all(&out)
    }

    fn entry(&self, path: &Path) -> io::Result<Reply> {
        entry::of(path, &self.names).map(Reply::Entry)
    }

    /// Sends the entries of a directory, down to `depth` levels. Links to directories are not entered. Entries that
    /// disappear meanwhile, or that cannot be read below the first level, are omitted.
    fn list(&mut self, directory: &Path, depth: u32) -> io::Result<()> {
        let mut found: Vec<_> = fs::read_dir(directory)?.collect::<io::Result<_>>()?;
        found.sort_by_cached_key(fs::DirEntry::file_name);
        for one in found {
            let Ok(entry) = self.entry(&one.path()) else { continue };
            self.reply(&entry)?;
            if depth > 1 && one.file_type().is_ok_and(|kind| kind.is_dir()) {
                drop(self.list(&one.path(), depth - 1));
            }
        }
        Ok(())
    }

    fn make_dir(&self, path: &Path) -> io::Result<Reply> {
        match fs::metadata(path) {
            Ok(found) => Err(if found.is_dir() { ErrorKind::AlreadyExists } else { ErrorKind::NotADirectory }.into()),
            Err(_) => self.make_all(path).and_then(|()| self.entry(path)),
        }
    }

    fn make_all(&self, directory: &Path) -> io::Result<()> {
        let missing: Vec<&Path> = directory.ancestors().take_while(|above| !above.exists()).collect();
        for one in missing.into_iter().rev() {
            match fs::create_dir(one) {
                // An existing directory is not an error: another call has just created it.
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                made => made.and_then(|()| chown(one, Some(self.owner.uid), Some(self.owner.gid)))?,
            }
        }
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<Reply> {
        fs::symlink_metadata(from)?;
        self.make_all(to.parent().unwrap_or(to))?;
        fs::rename(from, to).map_err(|error| match error.kind() {
            ErrorKind::CrossesDevices => io::Error::new(
                ErrorKind::InvalidInput,
                "it is a directory of the template, or on another file system; run `mv`, which copies it",
            ),
            _ => error,
        })?;
        self.entry(to)
    }

    fn read(&mut self, path: &Path) -> io::Result<()> {
        let mut file = regular(OpenOptions::new().read(true), path)?;
        self.reply(&self.entry(&fs::canonicalize(path)?)?)?;
        let mut frames = self.frames();
        io::copy(&mut file, &mut frames).and_then(|_| frames.flush())
    }

    fn pack(&mut self, path: &Path, name: &str) -> io::Result<()> {
        self.reply(&self.entry(path)?)?;
        archives::pack(path, name, self.frames())
    }

    fn unpack(&mut self, directory: &Path, bytes: u64) -> io::Result<()> {
        fs::read_dir(directory)?;
        self.reply(&Reply::Done)?;
        archives::unpack(directory, BufReader::with_capacity(PIECE_BYTES, (&mut self.socket).take(bytes)))
    }

    fn mirror(&mut self, path: &Path, request: &mirror::Request) -> io::Result<()> {
        let tree = Tree::open(&fs::canonicalize(path)?, Origin::User, false)?;
        self.reply(&Reply::Done)?;
        let input = BufReader::with_capacity(PIECE_BYTES, self.socket.try_clone()?.take(request.input_bytes()));
        request.serve(&tree, input, self.frames())
    }

    fn frames(&mut self) -> BufWriter<DataFrames<'_>> {
        BufWriter::with_capacity(PIECE_BYTES, DataFrames { socket: &mut self.socket, frame: Vec::new() })
    }

    fn write(&mut self, path: &Path, prefix: &str, new: &BTreeMap<String, String>) -> io::Result<Reply> {
        self.make_all(path.parent().unwrap_or(path))?;
        let is_new = !path.exists();
        let file = regular(OpenOptions::new().write(true).create(true).truncate(true), path)?;
        if is_new {
            fchown(&file, Some(self.owner.uid), Some(self.owner.gid))?;
        }
        for name in
            attributes::read(&file).unwrap_or_default().keys().filter(|name| name.starts_with(prefix.as_bytes()))
        {
            fremovexattr(&file, name.as_slice())?;
        }
        for (name, value) in new {
            fsetxattr(&file, name, value.as_bytes(), XattrFlags::empty())?;
        }
        self.receive(file, path)
    }

    fn write_from(&mut self, path: &Path, offset: u64) -> io::Result<Reply> {
        let mut file = regular(OpenOptions::new().write(true), path)?;
        if file.metadata()?.len() < offset {
            return Err(io::Error::new(ErrorKind::InvalidInput, "lacks a part of what was written before"));
        }
        file.seek(SeekFrom::Start(offset))?;
        self.receive(file, path)
    }

    fn receive(&mut self, mut file: File, path: &Path) -> io::Result<Reply> {
        self.reply(&Reply::Done)?;
        let mut header = [0; 5];
        let mut piece = Vec::new();
        loop {
            self.socket.read_exact(&mut header)?;
            piece.resize(calls::header(header)?.1, 0);
            if piece.is_empty() {
                return self.entry(path);
            }
            self.socket.read_exact(&mut piece)?;
            file.write_all(&piece)?;
        }
    }
}

/// Sends each write as one frame.
struct DataFrames<'a> {
    socket: &'a mut TimedSocket,
    frame: Vec<u8>,
}

impl Write for DataFrames<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.frame.clear();
        calls::frame(Kind::Data, bytes, &mut self.frame);
        self.socket.write_all(&self.frame).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Opens only regular files. A pipe would block the call forever, and a device may have no end.
fn regular(options: &mut OpenOptions, path: &Path) -> io::Result<File> {
    let file = options.custom_flags(libc::O_NONBLOCK | libc::O_NOCTTY).open(path)?;
    match file.metadata()? {
        found if found.is_file() => Ok(file),
        found if found.is_dir() => Err(ErrorKind::IsADirectory.into()),
        _ => Err(io::Error::new(ErrorKind::InvalidInput, "is not a regular file")),
    }
}

fn remove(path: &Path) -> io::Result<()> {
    let removed = fs::symlink_metadata(path)
        .and_then(|it| if it.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) });
    removed.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
