//! Reads a command's outputs.

use std::io::Write;
use std::path::Path;

use longshore_engine::{EngineError, Extract, Extracted, StepFile};
use longshore_supervisor::extraction::{FileInfo, PackError, Packer, Pattern};
use longshore_supervisor::injection::Kind;

use crate::container::Container;
use crate::files::{Files, Node};
use crate::state::conflict;

impl Container {
    /// Returns the response to the request, and a tar of the extracted files.
    pub(crate) fn extract(&self, request: &Extract) -> Result<(Extracted, Vec<u8>), EngineError> {
        if self.running().is_some() {
            return Err(conflict("extract", format!("a command runs in {}", self.spec.name)));
        }
        let files = self.files();
        let mut tar = Vec::new();
        let extracted = Packer::pack_all(&mut tar, request, |packer, pattern| {
            pack(&files, packer, pattern, &pattern.path_in(request.workdir.as_deref()))
        });
        Ok((extracted.map_err(|error| conflict("extract", error.to_string()))?, tar))
    }

    pub(crate) fn path_of(&self, file: StepFile) -> String {
        Files::resolve("", file.path(!self.direct))
    }

    pub(crate) fn read(&self, file: StepFile) -> Vec<u8> {
        match self.files().get(&self.path_of(file)) {
            Some(Node::File(content)) => content.to_vec(),
            _ => Vec::new(),
        }
    }
}

fn pack(files: &Files, packer: &mut Packer<impl Write>, pattern: &Pattern, base: &Path) -> Result<(), PackError> {
    let base = Files::resolve("", &base.to_string_lossy());
    for (path, node) in files.entries() {
        let Some(below) = Path::new(path).strip_prefix(&base).ok().filter(|below| pattern.selects(below)) else {
            continue;
        };
        let (kind, mode, content) = match node {
            Node::File(content) => (Kind::File, 0o644, &content[..]),
            Node::Dir => (Kind::Directory, 0o755, &[][..]),
            Node::Link(to) => (Kind::Symlink(to.into()), 0o777, &[][..]),
        };
        // Fake files have no timestamps. Use 1, because 0 would mean that the supervisor cannot report times.
        let info = FileInfo { mode, size: content.len() as u64, mtime: 1, ..FileInfo::default() };
        packer.add(&pattern.base().join(below), &kind, info, content)?;
    }
    Ok(())
}
