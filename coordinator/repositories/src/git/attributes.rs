//! Finds out how `.gitattributes` and `.lfsconfig` convert the files of a commit.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;

use super::command::GitError;
use super::index::Index;
use super::lfs::selection::Selection;
use super::listing::{Blob, Listing};
use super::submodules::Module;

/// The attributes that decide which bytes a checkout writes. `filter` must be the first.
const CONVERTING: [&str; 6] = ["filter", "text", "crlf", "eol", "ident", "working-tree-encoding"];

/// How many paths one `git check-attr` call gets. Git repeats each path for each attribute, and a command's output is
/// limited.
const PATHS_PER_CALL: usize = 4_000;

/// How git converts a blob into a file. Equal blobs with equal conversions give equal files. The default value converts
/// nothing.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Conversion {
    /// A hash of the file's values for the Git attributes in [`CONVERTING`]. `None` if the file has none of those
    /// attributes.
    values: Option<blake3::Hash>,
    /// Whether a pointer in this file is replaced by its content from Git LFS.
    pub(super) is_lfs: bool,
}

/// Returns the commit's `.gitattributes` and `.lfsconfig` files, which determine how other files are converted on
/// checkout.
pub(super) fn rule_files(listing: &Listing) -> impl Iterator<Item = (&OsString, &Blob)> {
    let is_rule = |path: &OsStr| {
        path == ".lfsconfig" || path == ".gitattributes" || path.as_bytes().ends_with(b"/.gitattributes")
    };
    listing.blobs.iter().filter(move |(path, _)| is_rule(path))
}

/// Returns how git converts each of `paths` in a checkout. The index must have the module's [`rule_files`].
pub(super) async fn conversions(
    module: &Module,
    index: &Index,
    paths: &[&OsString],
) -> Result<Vec<Conversion>, GitError> {
    if rule_files(&module.listing).next().is_none() {
        return Ok(vec![Conversion::default(); paths.len()]);
    }
    let mut all = Vec::with_capacity(paths.len());
    for batch in paths.chunks(PATHS_PER_CALL) {
        let check = index.git(&["check-attr", "--cached", "--stdin", "-z"]).args(CONVERTING);
        let output = check.in_bounded_memory().input(batch, 0).output().await?;
        // Take every third field, because each record of the output consists of path, attribute and value.
        let values: Vec<&[u8]> = output.split(|byte| *byte == 0).skip(2).step_by(3).collect();
        all.extend(values.as_chunks::<{ CONVERTING.len() }>().0.iter().map(|values| Conversion {
            values: values.iter().any(|value| *value != b"unspecified").then(|| blake3::hash(&values.join(&0))),
            is_lfs: values[0] == b"lfs",
        }));
    }
    if all.len() != paths.len() {
        return Err(GitError::Failed("git has not listed the attributes of every file".to_owned()));
    }
    if all.iter().any(|conversion| conversion.is_lfs) {
        let selection = Selection::of(&module.listing.config(&module.mirror, ".lfsconfig").await?)?;
        for (conversion, path) in all.iter_mut().zip(paths) {
            conversion.is_lfs = conversion.is_lfs && selection.includes(path.as_ref());
        }
    }
    Ok(all)
}
