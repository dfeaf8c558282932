//! Selects the parts of a `.git` directory that go into a cache key. Reflogs, packfiles and the timestamps in the Git
//! index are left out, because they differ in every clone.

use std::collections::BTreeMap;
use std::io::{self, Read};

/// The largest file in `.git` that is parsed. It is enough for a Git index of 500,000 files.
const READ_BYTES_MAX: u64 = 64 << 20;

/// The size of the ten 4-byte numbers that precede the object id in a Git index entry. The seventh number is the file's
/// mode.
const STAT_BYTES: usize = 40;
const MODE: std::ops::Range<usize> = 24..28;

/// Bits of an entry's flags: its stage in a merge, and whether more flags follow.
const STAGE: u8 = 0x30;
const EXTENDED: u8 = 0x40;

/// The files of one `.git` directory.
#[derive(Default)]
pub(super) struct Repository {
    /// `HEAD`, branches and tags, with what they point to.
    refs: BTreeMap<String, String>,
    index: Vec<u8>,
    /// The hash of all files, as a fallback for a repository format that this module does not understand.
    whole: blake3::Hasher,
}

impl Repository {
    /// Whether [`add`](Self::add) needs the real content of this file. If not, the caller can pass the file's hash
    /// instead.
    pub(super) fn parses(name: &str, bytes: u64) -> bool {
        let is_wanted = matches!(name, "HEAD" | "index" | "packed-refs" | "shallow") || name.starts_with("refs/");
        is_wanted && (1..=READ_BYTES_MAX).contains(&bytes)
    }

    pub(super) fn add(&mut self, name: &str, bytes: u64, mut file: impl Read) -> io::Result<()> {
        self.whole.update(name.as_bytes()).update(&bytes.to_le_bytes());
        if !Self::parses(name, bytes) {
            return self.whole.update_reader(file).map(drop);
        }
        let mut content = Vec::new();
        file.read_to_end(&mut content)?;
        self.whole.update(&content);
        match name {
            "index" => self.index = content,
            "packed-refs" => {
                for (target, name) in String::from_utf8_lossy(&content).lines().filter_map(|line| line.split_once(' '))
                {
                    // Do not overwrite a loose ref, because it is newer than the packed ref of the same name.
                    self.refs.entry(name.to_owned()).or_insert_with(|| target.to_owned());
                }
            }
            _ => drop(self.refs.insert(name.to_owned(), String::from_utf8_lossy(&content).trim().to_owned())),
        }
        Ok(())
    }

    /// Hashes the commit, its branch, the staged files, the tags, and the boundary of a shallow history. Branches that
    /// point to other commits are included, because `git diff origin/main` depends on them. Other branches at the same
    /// commit are left out, because each clone adds some.
    pub(super) fn hash(&self) -> blake3::Hash {
        self.checked_out().unwrap_or_else(|| self.whole.finalize())
    }

    fn checked_out(&self) -> Option<blake3::Hash> {
        let head = self.refs.get("HEAD")?;
        let commit = head.strip_prefix("ref: ").map_or(Some(head), |branch| self.refs.get(branch))?;
        let mut hasher = staged(&self.index, commit.len() / 2)?;
        hasher.update(commit.as_bytes());
        for (name, target) in &self.refs {
            let is_branch = name.starts_with("refs/heads/") || name.starts_with("refs/remotes/");
            let points_elsewhere = is_branch && target != commit && !target.starts_with("ref: ");
            if matches!(&**name, "HEAD" | "shallow") || name.starts_with("refs/tags/") || points_elsewhere {
                hasher.update(format!("\0{name}\0{target}").as_bytes());
            }
        }
        Some(hasher.finalize())
    }
}

/// Hashes the path, mode, object id and merge stage of each entry in a Git index (see `gitformat-index(5)`). Returns
/// `None` if the index is not understood.
fn staged(index: &[u8], id_bytes: usize) -> Option<blake3::Hasher> {
    let (header, mut rest) = index.strip_prefix(b"DIRC\0\0\0")?.split_at_checked(5)?;
    let version = header[0];
    let count = u32::from_be_bytes(header[1..].try_into().ok()?);
    let mut hasher = blake3::Hasher::new();
    let mut path = Vec::new();
    for _ in 0..count {
        let before = rest.len();
        let stat = rest.split_off(..STAT_BYTES)?;
        let id = rest.split_off(..id_bytes)?;
        let flags = rest.split_off(..2)?[0];
        rest.split_off(..if flags & EXTENDED == 0 { 0 } else { 2 })?;
        // Version 4 stores how many bytes to strip from the end of the previous path.
        let kept = if version == 4 { path.len().checked_sub(varint(&mut rest)?)? } else { 0 };
        path.truncate(kept);
        path.extend(rest.split_off(..=memchr::memchr(0, rest)?)?.split_last()?.1);
        if version != 4 {
            rest.split_off(..(before - rest.len()).next_multiple_of(8) - (before - rest.len()))?;
        }
        // Give up on an empty or overlong path. Empty paths occur in a Git split index, which is not supported.
        if !(1..=4096).contains(&path.len()) {
            return None;
        }
        hasher.update(&path).update(&[0, flags & STAGE]).update(&stat[MODE]).update(id);
    }
    (!rest.starts_with(b"link")).then_some(hasher)
}

fn varint(bytes: &mut &[u8]) -> Option<usize> {
    let mut byte = *bytes.split_off_first()?;
    let mut value = usize::from(byte & 0x7f);
    while byte & 0x80 != 0 {
        byte = *bytes.split_off_first()?;
        value = value.checked_add(1)?.checked_mul(128)? + usize::from(byte & 0x7f);
    }
    Some(value)
}
