//! The hash of a pack's files for cache keys. It is the same for every checkout of a commit: it has names, kinds, links
//! and bytes, but no times, of a mode only whether the owner may execute, and of `.git` only what is checked out.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _};
use std::path::{Path, PathBuf};

use longshore_protocol::BlobHash;
use tar::{Entry, EntryType};

/// `packed-refs` of a repository with 200,000 tags.
const REFS_BYTES_MAX: u64 = 16 << 20;

/// What a `.git` directory says. Its index, logs and packs differ in every clone.
#[derive(Default)]
struct Repository {
    /// `HEAD`, branches and tags, with what they point to.
    refs: BTreeMap<String, String>,
    /// Of all its files, in case these do not name the commit.
    whole: blake3::Hasher,
}

/// Reads a pack from its start, and leaves it there.
pub(super) fn hash(mut pack: &File) -> io::Result<BlobHash> {
    let (mut hasher, mut repositories) = (blake3::Hasher::new(), BTreeMap::<PathBuf, Repository>::new());
    for entry in tar::Archive::new(BufReader::new(pack)).entries()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        match path.ancestors().skip(1).filter(|dir| dir.ends_with(".git")).last() {
            Some(git) => {
                repositories.entry(git.to_owned()).or_default().add(path.strip_prefix(git).unwrap_or(git), entry)?
            }
            None => add(&mut hasher, entry)?,
        }
    }
    for repository in repositories.values() {
        repository.write(&mut hasher);
    }
    pack.rewind()?;
    Ok(BlobHash::finish(&hasher))
}

fn add(hasher: &mut blake3::Hasher, entry: Entry<'_, impl Read>) -> io::Result<()> {
    let kind = entry.header().entry_type();
    let mode: u32 = match kind {
        EntryType::Symlink => 0o777,
        _ if entry.header().mode()? & 0o100 != 0 => 0o755,
        _ => 0o644,
    };
    hasher.update(&entry.path_bytes()).update(&[0]);
    hasher.update(&entry.link_name_bytes().unwrap_or_default()).update(&[0, kind.as_byte()]);
    hasher.update(&mode.to_le_bytes()).update(&entry.size().to_le_bytes());
    hasher.update_reader(entry).map(drop)
}

impl Repository {
    fn add(&mut self, name: &Path, mut entry: Entry<'_, impl Read>) -> io::Result<()> {
        let name = name.to_string_lossy();
        let is_ref = matches!(&*name, "HEAD" | "packed-refs" | "shallow") || name.starts_with("refs/");
        if !is_ref || !entry.header().entry_type().is_file() || entry.size() > REFS_BYTES_MAX {
            return add(&mut self.whole, entry);
        }
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes)?;
        self.whole.update(name.as_bytes()).update(&bytes);
        let text = String::from_utf8_lossy(&bytes);
        if name == "packed-refs" {
            for (target, name) in text.lines().filter_map(|line| line.split_once(' ')) {
                // A file of that name is newer.
                self.refs.entry(name.to_owned()).or_insert_with(|| target.to_owned());
            }
        } else {
            self.refs.insert(name.into_owned(), text.trim().to_owned());
        }
        Ok(())
    }

    /// The commit, its branch, and what `git describe` also looks at: tags, and where the history is cut.
    fn write(&self, hasher: &mut blake3::Hasher) {
        let head = self.refs.get("HEAD");
        let commit =
            head.and_then(|head| head.strip_prefix("ref: ").map_or(Some(head), |branch| self.refs.get(branch)));
        let Some(commit) = commit else {
            hasher.update(self.whole.finalize().as_bytes());
            return;
        };
        hasher.update(commit.as_bytes());
        for (name, target) in &self.refs {
            if matches!(&**name, "HEAD" | "shallow") || name.starts_with("refs/tags/") {
                hasher.update(format!("\0{name}\0{target}").as_bytes());
            }
        }
    }
}
