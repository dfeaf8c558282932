//! `longshore init` of 0.4.0 copied the project's `.gitignore` into `.longshoreignore`. Git applies such a line only to
//! untracked files, and the copy has not followed later edits. So a copied line must not hide a tracked file, whereas a
//! line that a person added must, because it may protect a secret. Git's history tells the two apart.

use std::cell::OnceCell;
use std::collections::HashSet;
use std::path::{Path, PathBuf};

use longshore_protocol::encoding::decode_lines;

use super::directory::{Directory, IGNORE_FILE, Origin};
use super::work_tree::{self, GitFiles};

/// The line with which `init` began the file.
const HEADER: &str = "# Steps get every file of the project except these. Longshore does not read .gitignore.";

/// Makes `git log` print a zero byte for each commit, newest first, its refs, and the lines that it changed. The other
/// options override a user's settings.
const CHANGED_LINES: [&str; 9] = [
    "--format=%x00%D",
    "--patch",
    "--unified=0",
    "--root",
    "--no-renames",
    "--no-color",
    "--no-ext-diff",
    "--no-textconv",
    "--no-show-signature",
];

/// Who wrote a line of an ignore file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Author {
    /// The line has been there since the header, and `.gitignore` has had it too.
    Init,
    /// The line came later, and `.gitignore` never had it.
    Person,
    Unknown,
}

/// An ignore file that `init` began. Git is asked only once the file hides something.
pub(super) struct InitFile<'d> {
    base: &'d Directory,
    dir: PathBuf,
    text: String,
    tracked: OnceCell<Tracked>,
    history: OnceCell<History>,
}

enum Tracked {
    /// In a checkout, every file is tracked.
    All,
    Listed(GitFiles),
    /// The files came in an archive, or Git has failed.
    Unknown,
}

struct History {
    /// The lines of the ignore file in the commit that added the header. `None` if that commit cannot be read.
    first: Option<HashSet<String>>,
    /// Every line that `.gitignore` has had.
    of_gitignore: HashSet<String>,
}

/// What one commit did to a file.
struct Change {
    /// Without the lines that the commit also removed, as it does if an editor has changed their endings.
    added: HashSet<String>,
    /// Whether the commit is the oldest of a shallow clone, which seems to add every line.
    is_cut_off: bool,
}

impl<'d> InitFile<'d> {
    /// Returns `None` unless `text`, the content of the ignore file in `dir`, has the header of `init`.
    pub(super) fn recognise(base: &'d Directory, dir: &Path, text: String) -> Option<Self> {
        let has_header = text.lines().any(|line| trimmed(line) == HEADER);
        has_header.then(|| Self { base, dir: dir.to_owned(), text, tracked: OnceCell::new(), history: OnceCell::new() })
    }

    /// Whether Git tracks the file at `path`, or a file below it. `None` if that cannot be told.
    pub(super) fn is_tracked(&self, path: &Path) -> Option<bool> {
        let tracked = self.tracked.get_or_init(|| match self.base.origin {
            Origin::Own => GitFiles::tracked(&self.dir).map_or(Tracked::Unknown, Tracked::Listed),
            Origin::Checkout(_) => Tracked::All,
            Origin::Upload => Tracked::Unknown,
        });
        if work_tree::is_of_git(path, &self.dir) {
            return Some(false);
        }
        match tracked {
            Tracked::All => Some(true),
            Tracked::Listed(files) => Some(files.has(path)),
            Tracked::Unknown => None,
        }
    }

    pub(super) fn author_of(&self, line: &str) -> Author {
        let History { first, of_gitignore } = self.history.get_or_init(|| self.read_history());
        let Some(first) = first else { return Author::Unknown };
        match (first.contains(trimmed(line)), of_gitignore.contains(trimmed(line))) {
            (true, true) => Author::Init,
            (false, false) => Author::Person,
            _ => Author::Unknown,
        }
    }

    /// The file's text without the copied lines that hide something.
    pub(super) fn without_copied_lines(&self) -> String {
        let is_kept = |line: &&str| line.starts_with('!') || self.author_of(line) != Author::Init;
        self.text.lines().filter(is_kept).collect::<Vec<_>>().join("\n")
    }

    fn read_history(&self) -> History {
        let first = match self.changes(IGNORE_FILE).into_iter().find(|change| change.added.contains(HEADER)) {
            Some(change) => (!change.is_cut_off).then_some(change.added),
            None => self.is_uncommitted().then(|| lines_of(&self.text)),
        };
        let gitignore = self.base.read_patterns(&self.dir.join(".gitignore")).unwrap_or_default();
        let mut of_gitignore = lines_of(&decode_lines(gitignore).unwrap_or_default());
        of_gitignore.extend(self.changes(".gitignore").into_iter().flat_map(|change| change.added));
        History { first, of_gitignore }
    }

    /// Whether the header is newer than every commit. The log alone cannot tell, because it has no lines of a file that
    /// Git takes for binary, such as one in UTF-16.
    fn is_uncommitted(&self) -> bool {
        let has_header = |bytes| decode_lines(bytes).ok().is_none_or(|text| lines_of(&text).contains(HEADER));
        let is_own = matches!(self.base.origin, Origin::Own);
        is_own && !work_tree::committed(&self.dir, IGNORE_FILE).is_some_and(has_header)
    }

    /// The changes to a file of the directory, newest first.
    fn changes(&self, name: &str) -> Vec<Change> {
        let file = self.dir.join(name);
        let log = match &self.base.origin {
            Origin::Own => work_tree::log(&CHANGED_LINES, &file),
            Origin::Checkout(Some(commits)) => {
                file.strip_prefix(self.base.path()).ok().and_then(|file| commits.log(&CHANGED_LINES, file))
            }
            Origin::Checkout(None) | Origin::Upload => None,
        };
        let change = |commit: &str| Change {
            added: &changed_lines(commit, '+') - &changed_lines(commit, '-'),
            is_cut_off: commit.starts_with("grafted"),
        };
        String::from_utf8_lossy(&log.unwrap_or_default()).split('\0').map(change).collect()
    }
}

fn changed_lines(commit: &str, sign: char) -> HashSet<String> {
    commit.lines().filter_map(|line| line.strip_prefix(sign)).flat_map(lines_of).collect()
}

fn lines_of(text: &str) -> HashSet<String> {
    text.split(['\n', '\r']).map(|line| trimmed(line).to_owned()).collect()
}

/// Removes what an editor may have added to a line: a byte order mark, a carriage return, or spaces at the end.
fn trimmed(line: &str) -> &str {
    line.trim_start_matches('\u{feff}').trim_end()
}

/// The files that one ignore file of `init` hides, although they might be meant for the steps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Doubtful {
    /// The first few files, relative to the ignore file.
    names: Vec<PathBuf>,
    count: usize,
}

impl Doubtful {
    /// Enough to recognise the files, and few enough for one line.
    const NAMES_MAX: usize = 10;

    pub(super) fn add(&mut self, name: &Path) {
        self.count += 1;
        if self.names.len() < Self::NAMES_MAX {
            self.names.push(name.to_owned());
        }
    }

    pub(super) fn warning(&self, base: &Directory, dir: &Path) -> String {
        let mut names: Vec<String> =
            self.names.iter().map(|name| name.to_string_lossy().escape_debug().to_string()).collect();
        if self.count > names.len() {
            names.push(format!("… ({} in all)", self.count));
        }
        let what = if matches!(base.origin, Origin::Upload) { "might track" } else { "tracks" };
        format!(
            "{} hides files that Git {what}: {}; if the steps need them, remove their patterns, and otherwise the \
             comment that `longshore init` wrote at the top",
            base.shown(&dir.join(IGNORE_FILE).to_string_lossy()),
            names.join(", "),
        )
    }
}

#[cfg(test)]
#[path = "copied_lines_tests.rs"]
mod tests;
