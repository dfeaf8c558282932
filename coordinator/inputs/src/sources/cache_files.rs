//! Hashes the files that a step lists in `cache.files`, or that a template passes to `hash(…)`.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{io, slice};

use globset::{GlobBuilder, GlobSet};
use longshore_pipeline::{Pipeline, is_within};
use longshore_protocol::{BlobHash, StepName};

use super::directory::{Directory, ENTRY_COST};
use super::error::SourceError;
use super::selection::{Selection, Selections};
use super::walk;

/// Fills in the hash of each step's files. Patterns are relative to `base`, and each is read once. Does blocking disk
/// I/O.
///
/// A second call fails if the files have changed since the first.
pub(super) fn hash_all(
    pipeline: &mut Pipeline,
    base: &Directory,
    selections: &mut Selections,
) -> Result<(), SourceError> {
    let mut known = BTreeMap::new();
    for step in &mut pipeline.steps {
        let Some(cache) = step.cache.as_mut().filter(|cache| !cache.files.is_empty()) else { continue };
        let sources = step.sources.iter().map(|source| selections.of(base, source));
        let sources = affecting_matches(&sources.collect::<Result<Vec<_>, _>>()?);
        let keys: Vec<_> = sources.iter().map(Selection::key).collect();
        let mut hasher = blake3::Hasher::new();
        for pattern in &cache.files {
            let failed = |reason| SourceError::CacheFiles { step: step.name.clone(), pattern: pattern.clone(), reason };
            let of_matches = match known.entry((pattern.clone(), keys.clone())) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(hash_matches(pattern, base, &sources).map_err(failed)?),
            };
            // With `only_files`, a mistyped pattern cannot give a wrong hit, because the step then lacks the file too.
            if !(cache.only_files && step.sources.iter().any(|source| is_within(pattern, &source.path))) {
                check_matched(pattern, of_matches).map_err(failed)?;
            }
            hasher.update(BlobHash::finish(of_matches).as_str().as_bytes());
        }
        let hash = BlobHash::finish(&hasher);
        if cache.files_hash.replace(hash.clone()).is_some_and(|before| before != hash) {
            let reason = "a file changed while the sources were packed".to_owned();
            return Err(SourceError::CacheFiles { step: step.name.clone(), pattern: cache.files.join(", "), reason });
        }
    }
    Ok(())
}

/// The sources with `files: git`, which can leave a file out, and those that overlap one, which can supply that file.
fn affecting_matches(sources: &[Selection]) -> Vec<Selection> {
    let overlap = |a: &Selection, b: &Selection| a.dir.starts_with(&b.dir) || b.dir.starts_with(&a.dir);
    let affects = |source: &&Selection| sources.iter().any(|other| other.is_by_git() && overlap(source, other));
    sources.iter().filter(affects).cloned().collect()
}

/// Hashes the files that match a pattern, including all files in matching directories. A pattern without matches is an
/// error: otherwise a typo would give a constant hash, and the cached step would never run again.
pub fn hash(pattern: &str, base: &Directory) -> Result<BlobHash, String> {
    let hasher = hash_matches(pattern, base, &[])?;
    check_matched(pattern, &hasher).map(|()| BlobHash::finish(&hasher))
}

fn hash_matches(pattern: &str, base: &Directory, sources: &[Selection]) -> Result<blake3::Hasher, String> {
    let mut hasher = blake3::Hasher::new();
    each_match(pattern, base, sources, |name, file| add_content(base, file, hasher.update(name).update(&[0])))?;
    Ok(hasher)
}

fn check_matched(pattern: &str, of_matches: &blake3::Hasher) -> Result<(), String> {
    match (of_matches.count(), pattern.contains('\\')) {
        (0, true) => Err("no file matches; write `/` between directories".to_owned()),
        (0, false) => {
            Err("no file matches; patterns are relative to the pipeline file, or with `on` to the repository"
                .to_owned())
        }
        _ => Ok(()),
    }
}

/// Returns the canonical paths of the files that a step's patterns match. If a file matches through a symbolic link,
/// the link's path is included too.
pub(super) fn paths(
    step: &StepName,
    patterns: &[String],
    base: &Directory,
    source: &Selection,
) -> Result<BTreeSet<PathBuf>, SourceError> {
    let mut paths = BTreeSet::new();
    for pattern in patterns {
        let found = each_match(pattern, base, slice::from_ref(source), |_, file| {
            paths.insert(base.follow(file)?);
            let links = file.ancestors().filter(|path| path.is_symlink());
            paths.extend(links.filter_map(|link| Some(base.follow(link.parent()?).ok()?.join(link.file_name()?))));
            Ok(())
        });
        found.map_err(|reason| SourceError::CacheFiles { step: step.clone(), pattern: pattern.clone(), reason })?;
    }
    Ok(paths)
}

/// Calls `found` for each matching file, in a fixed order. `found` gets the name that matched the pattern, and the
/// file's path on disk. A file that `sources` leave out because Git ignores it does not match.
fn each_match(
    pattern: &str,
    base: &Directory,
    sources: &[Selection],
    mut found: impl FnMut(&[u8], &Path) -> io::Result<()>,
) -> Result<(), String> {
    // Only the directory before the first wildcard is walked.
    let wildcard = pattern.find(['*', '?', '[', '{']);
    let (fixed, rest) =
        pattern.split_at(wildcard.map_or(pattern.len(), |at| pattern[..at].rfind('/').map_or(0, |slash| slash + 1)));
    let rest = rest.trim_end_matches('/');
    let glob = GlobBuilder::new(rest)
        .literal_separator(true)
        .build()
        .and_then(|glob| GlobSet::new([glob]))
        .map_err(|error| error.kind().to_string())?;
    let depth = if rest.contains("**") { usize::MAX } else { rest.split('/').count() };
    let root = base.path().join(".").join(fixed);
    let below = |path: &Path| path.strip_prefix(&root).unwrap_or(path).to_owned();
    let matches = |path: &Path| {
        rest.is_empty() || below(path).ancestors().any(|path| path != Path::new("") && glob.is_match(path))
    };
    let is_wanted = |entry: &walkdir::DirEntry| {
        let may_lead_outside = base.is_bounded() && (entry.depth() == 0 || entry.path_is_symlink());
        let level = below(entry.path()).components().count();
        let may_match = || entry.file_name() != ".git" && (level < depth || matches(entry.path()));
        let is_ignored_dir = || entry.file_type().is_dir() && is_left_out(base, sources, entry.path());
        // Entries that do not match are charged to the budget too. The loop below reports an exhausted budget.
        base.spend(ENTRY_COST).is_err()
            || ((level == 0 || may_match())
                && !is_ignored_dir()
                && (!may_lead_outside || base.follow(entry.path()).is_ok()))
    };

    for entry in walk::through_links(&root, is_wanted) {
        base.spend(ENTRY_COST).map_err(|error| error.to_string())?;
        let file = match entry {
            // In an untrusted project, skip the entry. The error comes from a link that leads outside the project.
            Err(_) if base.is_bounded() => continue,
            Err(error) if error.loop_ancestor().is_some() => continue,
            Err(error) if error.io_error().is_some_and(|error| error.kind() == io::ErrorKind::NotFound) => continue,
            entry => entry.map_err(|error| walk::failure(error).to_string())?.into_path(),
        };
        if matches(&file) && file.is_file() && !is_left_out(base, sources, &file) {
            let name = [fixed.as_bytes(), below(&file).as_os_str().as_bytes()].concat();
            found(&name, &file).map_err(|error| format!("{} cannot be read: {error}", file.display()))?;
        }
    }
    Ok(())
}

/// Whether a path is inside some of the `sources`, but none of them has it.
fn is_left_out(base: &Directory, sources: &[Selection], path: &Path) -> bool {
    if !sources.iter().any(Selection::is_by_git) {
        return false;
    }
    let Ok(real) = base.follow(path) else { return false };
    let mut around = sources.iter().filter(|source| real.starts_with(&source.dir)).peekable();
    around.peek().is_some() && !around.any(|source| source.has(&real))
}

fn add_content(base: &Directory, file: &Path, hasher: &mut blake3::Hasher) -> io::Result<()> {
    let file = File::open(file)?;
    let metadata = file.metadata()?;
    base.spend(metadata.len())?;
    let is_executable = metadata.permissions().mode() & 0o100 != 0;
    hasher.update(&[u8::from(is_executable)]).update(blake3::Hasher::new().update_reader(file)?.finalize().as_bytes());
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{BlobHash, Directory, Path};

    fn hash(pattern: &str, base: &Path) -> Result<BlobHash, String> {
        super::hash(pattern, &Directory::own(base.to_owned()))
    }

    const FILES: [&str; 5] = ["a.lock", "b.txt", "sub/c.lock", "sub/deep/d.lock", ".git/e.lock"];

    /// Returns the files that affect the pattern's hash.
    fn counted(pattern: &str) -> Vec<&'static str> {
        let dir = tempfile::tempdir().unwrap();
        for file in FILES.map(|file| dir.path().join(file)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "old").unwrap();
        }
        std::os::unix::fs::symlink("../sub/deep", dir.path().join(".git/link")).unwrap();
        let changes = |file: &&str| {
            let before = hash(pattern, dir.path()).unwrap();
            fs::write(dir.path().join(file), "new").unwrap();
            before != hash(pattern, dir.path()).unwrap()
        };
        FILES.into_iter().filter(changes).collect()
    }

    #[test]
    fn exactly_the_files_that_match_count() {
        for pattern in ["a.lock", "./a.lock", "*.lock", "sub/../*.lock"] {
            assert_eq!(counted(pattern), ["a.lock"], "{pattern}");
        }
        for pattern in ["sub", "sub/", "s*/", "sub/**"] {
            assert_eq!(counted(pattern), ["sub/c.lock", "sub/deep/d.lock"], "{pattern}");
        }
        assert_eq!(counted(".git/*/d.lock"), ["sub/deep/d.lock"], "links are followed");
        assert_eq!(counted("*/*.lock"), ["sub/c.lock"]);
        assert_eq!(counted("**/*.lock"), ["a.lock", "sub/c.lock", "sub/deep/d.lock"]);
        assert_eq!(counted("*.{lock,txt}"), ["a.lock", "b.txt"]);
    }

    #[test]
    fn a_link_to_a_directory_above_the_patterns_own_is_followed() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("app")).unwrap();
        std::os::unix::fs::symlink("..", dir.path().join("app/top")).unwrap();
        for pattern in ["app/*/a.lock", "app/**/a.lock"] {
            let [old, new] = ["old", "new"].map(|text| {
                fs::write(dir.path().join("a.lock"), text).unwrap();
                hash(pattern, dir.path()).unwrap()
            });
            assert_ne!(old, new, "{pattern}");
        }
    }

    #[test]
    fn a_pattern_that_matches_nothing_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        for (pattern, reason) in [("a.lock", "no file matches"), ("sub\\a", "write `/`"), ("[a", "unclosed")] {
            assert!(hash(pattern, dir.path()).unwrap_err().contains(reason), "{pattern}");
        }
    }
}
