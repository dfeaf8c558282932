//! Packs and unpacks tars as `docker cp` does. Unlike a step's sources and outputs, these keep their owners.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;

use tar::{Archive, Builder, Entry, Header, HeaderMode};

pub(super) fn pack(path: &Path, name: &str, to: impl Write) -> io::Result<()> {
    let mut tar = Builder::new(to);
    add(&mut tar, path, name.as_bytes().to_vec())?;
    tar.into_inner()?.flush()
}

fn add(tar: &mut Builder<impl Write>, path: &Path, mut name: Vec<u8>) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    if found.file_type().is_socket() {
        return Ok(());
    }
    name.extend(found.is_dir().then_some(b'/'));
    let target = found.is_symlink().then(|| fs::read_link(path)).transpose()?.unwrap_or_default();
    let mut header = Header::new_ustar();
    header.set_metadata_in_mode(&found, HeaderMode::Complete);
    header.set_mode(found.mode() & 0o7777);
    // The crate's setters would drop a leading `./`, which Docker's client replaces with the copy's name.
    let fields = header.as_old_mut();
    let mut too_long = Vec::new();
    for (key, field, text) in
        [("path", &mut fields.name, &name[..]), ("linkpath", &mut fields.linkname, target.as_os_str().as_bytes())]
    {
        let fitting = text.len().min(field.len());
        field[..fitting].copy_from_slice(&text[..fitting]);
        too_long.extend((fitting < text.len()).then_some((key, text)));
    }
    header.set_cksum();
    let file = found.is_file().then(|| File::open(path)).transpose()?;
    tar.append_pax_extensions(too_long)?;
    if let Some(file) = file {
        let mut content = file.take(found.len());
        tar.append(&header, &mut content)?;
        let shrank = || io::Error::other(format!("{} became shorter while it was read", path.display()));
        return if content.limit() == 0 { Ok(()) } else { Err(shrank()) };
    }
    tar.append(&header, io::empty())?;
    if found.is_dir() {
        let mut inside: Vec<_> = fs::read_dir(path)?.collect::<io::Result<_>>()?;
        inside.sort_by_cached_key(fs::DirEntry::file_name);
        for entry in inside {
            match add(tar, &entry.path(), [&name, entry.file_name().as_bytes()].concat()) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {} // a process has removed it meanwhile
                added => added?,
            }
        }
    }
    Ok(())
}

/// Reads all of `tar`, even after an error, so that its sender gets to read the reply.
pub(super) fn unpack(directory: &Path, mut tar: impl Read) -> io::Result<()> {
    let mut archive = Archive::new(&mut tar);
    archive.set_preserve_permissions(true);
    archive.set_preserve_ownerships(true);
    let unpacked = archive.entries()?.try_for_each(|entry| unpack_one(directory, entry?));
    io::copy(&mut tar, &mut io::sink()).and(unpacked)
}

/// Links may lead out of the directory. The caller can write anywhere in the container anyway.
fn unpack_one(directory: &Path, mut entry: Entry<'_, impl Read>) -> io::Result<()> {
    let below = |name: &Path| directory.join(name.strip_prefix("/").unwrap_or(name));
    let path = below(&entry.path()?);
    if path == directory {
        return Ok(());
    }
    fs::create_dir_all(path.parent().unwrap_or(directory))?;
    if let Some(original) = entry.link_name()?.filter(|_| entry.header().entry_type().is_hard_link()) {
        drop(fs::remove_file(&path));
        return fs::hard_link(below(&original), path);
    }
    entry.unpack(path).map(drop)
}
