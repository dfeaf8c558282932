//! The files of the project in the current directory.

use std::collections::BTreeSet;

use ignore::WalkBuilder;
use longshore_protocol::encoding::{SAVE_AS_UTF8, decode};

use crate::failure::Failure;

/// What tools install or build in a project's root.
const PRODUCTS: [&str; 5] = ["node_modules", "target", ".venv", "venv", ".tox"];

/// More files of one name are written as a pattern.
const NAMED_MAX: usize = 8;

pub(super) struct Project {
    /// The relative paths of the files that git does not ignore.
    files: BTreeSet<String>,
}

impl Project {
    pub(super) fn here() -> Self {
        let is_source =
            |entry: &ignore::DirEntry| PRODUCTS.iter().chain(&[".git"]).all(|name| entry.file_name() != *name);
        let entries = WalkBuilder::new(".")
            .hidden(false)
            .parents(false)
            .require_git(false)
            .filter_entry(is_source)
            .build()
            .flatten();
        let files = entries.filter(|entry| entry.path().is_file());
        Self { files: files.filter_map(|it| Some(it.path().to_str()?.strip_prefix("./")?.to_owned())).collect() }
    }

    pub(super) fn has(&self, path: &str) -> bool {
        self.files.contains(path)
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &str> {
        self.files.iter().map(String::as_str)
    }

    /// A missing file is empty.
    pub(super) fn text(&self, path: &str) -> Result<String, Failure> {
        if !self.has(path) {
            return Ok(String::new());
        }
        let bytes = std::fs::read(path).map_err(|error| Failure::input(format!("{path} cannot be read: {error}")))?;
        let text = decode(bytes)
            .map_err(|error| Failure::input(format!("{path} cannot be read: {error}")).hint(SAVE_AS_UTF8))?;
        Ok(text.trim_start_matches('\u{feff}').replace('\r', "\n"))
    }

    /// Patterns for the files with these names in any directory. A name may begin with `*`.
    pub(super) fn patterns(&self, names: &[&str]) -> Vec<String> {
        let of_name = |name: &&str| {
            let end = name.strip_prefix('*').map_or_else(|| format!("/{name}"), str::to_owned);
            let found: Vec<_> =
                self.files.iter().filter(|path| path == name || path.ends_with(&end)).cloned().collect();
            let is_special = |path: &String| name.starts_with('*') || path.contains(['[', '{', '*', '?', '\\']);
            if found.len() > NAMED_MAX || found.iter().any(is_special) { vec![format!("**/{name}")] } else { found }
        };
        names.iter().flat_map(of_name).collect()
    }
}

/// The lines of one section of a TOML or INI file, as names and values.
pub(super) fn section<'a>(text: &'a str, name: &str) -> Vec<(&'a str, &'a str)> {
    let header = format!("[{name}]");
    let lines = text.lines().map(str::trim).skip_while(|line| !line.starts_with(&header)).skip(1);
    let pairs = lines.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
    pairs.map(|(key, value)| (key.trim_matches([' ', '"']), value.trim())).collect()
}

/// The first version in a text, cut to this many numbers.
pub(super) fn version(text: &str, numbers: usize) -> Option<String> {
    let digits = text
        .split(|c: char| !c.is_ascii_digit() && c != '.')
        .find(|it| it.starts_with(|c: char| c.is_ascii_digit()))?;
    Some(digits.split_terminator('.').take(numbers).collect::<Vec<_>>().join("."))
}
