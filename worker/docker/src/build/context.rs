//! Converts a packed directory into the tar that is sent to the Engine as the build context.
//!
//! Without a gRPC session, the Engine reads the Dockerfile only from that tar, where `COPY .` would copy it too. So if
//! the Dockerfile is not one of the project's files, the project's files are hard-linked into a subdirectory, and the
//! Dockerfile is rewritten to copy from there.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use longshore_protocol::dockerfile::Dockerfile;
use longshore_protocol::features::Build;
use tar::{Archive, Builder, EntryType, Header};

use super::trust::Trust;

/// The subdirectory that holds the hard links to the project's files.
const SECOND: &str = ".longshore-build/context";

/// What the Engine is asked to build.
pub(super) struct Context {
    tar: File,
    build: Build,
    /// The parsed Dockerfile, or `None` if it is missing. Reporting a missing Dockerfile is left to the Engine.
    pub(super) dockerfile: Option<Dockerfile>,
    /// Whether the Engine can use the Dockerfile that the tar already has.
    pub(super) is_as_packed: bool,
    /// The images that the Dockerfile names.
    pub(super) bases: Vec<String>,
}

impl Context {
    /// Reads the Dockerfile from the tar, and finds its base images. `parents` maps the names of the builds that this
    /// build uses as bases to their image references. Does blocking I/O.
    pub(super) fn read(tar: File, build: Build, parents: &BTreeMap<String, String>) -> io::Result<Self> {
        let Some(saved) = Dockerfile::bytes_in_tar(&tar, &build.file)? else {
            return Ok(Self { tar, build, dockerfile: None, is_as_packed: true, bases: Vec::new() });
        };
        let packed = Dockerfile::decode(&saved);
        // Check whether `BuildKit` can read the Dockerfile as it was saved. `BuildKit` reads neither UTF-16 nor lines
        // that end with CR alone.
        let is_readable = !saved.contains(&0) && (saved.contains(&b'\n') || !saved.contains(&b'\r'));
        let renamed = packed.with_images(&build.args, parents);
        let bases = renamed.images(&build.args);
        let is_as_packed = is_readable && renamed == packed && build.file != Dockerfile::ASIDE;
        Ok(Self { tar, build, dockerfile: Some(renamed), is_as_packed, bases })
    }

    /// Returns the tar, rewound to its start, and the name of the Dockerfile in it. Does blocking I/O.
    pub(super) fn finish(self, trust: Option<&Trust>) -> io::Result<(File, String)> {
        let Self { mut tar, build, dockerfile, is_as_packed, .. } = self;
        let Some(dockerfile) = dockerfile else { return Ok((tar, build.file)) };
        let rewritten = trust.map_or_else(|| dockerfile.clone(), |trust| trust.rewrite(&dockerfile, &build.args));
        if is_as_packed && rewritten == dockerfile {
            return Ok((tar, build.file));
        }
        let moved = rewritten.with_top_in(&build.args, SECOND);
        append(&tar, &moved, moved != rewritten)?;
        tar.rewind()?;
        Ok((tar, Dockerfile::ASIDE.to_owned()))
    }
}

/// Appends the Dockerfile to the tar. If two entries have the same name, the later one wins.
fn append(mut tar: &File, dockerfile: &Dockerfile, with_second_names: bool) -> io::Result<()> {
    let mut end = 0;
    let mut entries = Vec::new();
    for entry in Archive::new(tar).entries_with_seek()? {
        let entry = entry?;
        end = (entry.raw_file_position() + entry.size()).next_multiple_of(512);
        let name = entry.path()?.into_owned();
        if with_second_names && name != Path::new(Dockerfile::ASIDE) {
            entries.push((entry.header().clone(), name, entry.link_name()?.map(PathBuf::from)));
        }
    }
    tar.seek(SeekFrom::Start(end))?;
    let mut more = Builder::new(BufWriter::new(tar));
    more.append_data(&mut header(EntryType::Regular, dockerfile.0.len()), Dockerfile::ASIDE, dockerfile.0.as_bytes())?;
    if with_second_names {
        more.append_data(&mut header(EntryType::Directory, 0), SECOND, io::empty())?;
    }
    for (mut header, name, target) in entries {
        let second = Path::new(SECOND).join(name.strip_prefix("/").unwrap_or(&name));
        header.set_size(0);
        match (header.entry_type(), target) {
            (EntryType::Directory, _) => more.append_data(&mut header, second, io::empty())?,
            (EntryType::Symlink, Some(target)) => more.append_link(&mut header, second, target)?,
            _ => {
                header.set_entry_type(EntryType::Link);
                more.append_link(&mut header, second, name)?;
            }
        }
    }
    more.into_inner()?.into_inner().map(drop).map_err(io::IntoInnerError::into_error)
}

fn header(kind: EntryType, bytes: usize) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(0o755);
    header.set_size(bytes as u64);
    header
}
