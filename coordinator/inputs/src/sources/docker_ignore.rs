//! `.dockerignore` leaves files out of a build context. The client must apply these rules, because the Docker Engine
//! uses every file that it receives.
//!
//! Unlike in `.gitignore`, the patterns are anchored at the context's root, and `!` can bring back a file of an
//! excluded directory.

use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};

use globset::{GlobBuilder, GlobSet};
use longshore_protocol::encoding::{SAVE_AS_UTF8, decode_lines};

use super::directory::Directory;
use super::error::SourceError;

/// The rules of a `.dockerignore` file. The default excludes nothing.
#[derive(Debug, Default)]
pub(super) struct DockerIgnore {
    /// The last matching rule wins.
    rules: Vec<Rule>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    In,
    /// The entry is a directory that is included only if it contains an included entry.
    InWithContent,
    /// The entry is excluded, with everything below it.
    Out,
}

#[derive(Debug)]
struct Rule {
    glob: GlobSet,
    /// If the rule is an exception (it starts with `!`), the directory part of its pattern before the first wildcard.
    exception_in: Option<PathBuf>,
}

impl DockerIgnore {
    /// Reads `DOCKERFILE.dockerignore`, else `.dockerignore`.
    pub(super) fn read(base: &Directory, dir: &Path, dockerfile: &str) -> Result<Self, SourceError> {
        for path in [dir.join(format!("{dockerfile}.dockerignore")), dir.join(".dockerignore")] {
            let text = match base.read_patterns(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) => Err(error.to_string()),
                Ok(bytes) => decode_lines(bytes).map_err(|error| format!("{error}; {SAVE_AS_UTF8}")),
            };
            let rules = text.and_then(|text| Self::parse(&text));
            return rules.map_err(|reason| SourceError::DockerIgnore { path, reason });
        }
        Ok(Self::default())
    }

    fn parse(text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        for (index, line) in text.lines().enumerate() {
            if line.starts_with('#') || line.trim().is_empty() {
                continue;
            }
            let exception = line.trim().strip_prefix('!');
            let pattern = cleaned(exception.unwrap_or(line).trim());
            let is_fixed = |part: &Component<'_>| !part.as_os_str().to_string_lossy().contains(['*', '?', '[', '\\']);
            let exception_in = exception.map(|_| pattern.components().take_while(is_fixed).collect());
            // Translate to glob syntax: Docker treats braces as plain characters, and reads `**.log` as `**/*.log`.
            let pattern = pattern.to_string_lossy().replace('{', "[{]").replace('}', "[}]").replace("**.", "**/*.");
            let glob = GlobBuilder::new(&pattern).literal_separator(true).build().and_then(|glob| GlobSet::new([glob]));
            let glob = glob.map_err(|error| format!("line {}, `{}`: {}", index + 1, line.trim(), error.kind()))?;
            rules.push(Rule { glob, exception_in });
        }
        Ok(Self { rules })
    }

    /// How many patterns a path is compared with.
    pub(super) fn len(&self) -> usize {
        self.rules.len()
    }

    /// Decides whether a path is included in the build context.
    pub(super) fn verdict(&self, name: &Path, is_dir: bool) -> Verdict {
        let matches = |rule: &Rule| name.ancestors().any(|path| path != Path::new("") && rule.glob.is_match(path));
        let last = self.rules.iter().rposition(matches).filter(|last| self.rules[*last].exception_in.is_none());
        let Some(last) = last else { return Verdict::In };
        let mut later = self.rules[last..].iter().filter_map(|rule| rule.exception_in.as_ref());
        let may_hold_exception = is_dir && later.any(|dir| dir.starts_with(name) || name.starts_with(dir));
        if may_hold_exception { Verdict::InWithContent } else { Verdict::Out }
    }
}

/// Normalizes a pattern so that it is free of `.`, `..` and a leading or trailing `/`.
fn cleaned(pattern: &str) -> PathBuf {
    let mut path = PathBuf::new();
    for part in Path::new(pattern).components() {
        match part {
            Component::Normal(part) => path.push(part),
            Component::ParentDir => drop(path.pop()),
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 7] = [".env", "a.log", "ci/", "ci/Dockerfile", "target/", "target/app", "target/b.log"];

    fn excluded(text: &str) -> String {
        let ignore = DockerIgnore::parse(&decode_lines(text.into()).unwrap()).unwrap();
        NAMES
            .into_iter()
            .filter(|name| ignore.verdict(name.trim_end_matches('/').as_ref(), name.ends_with('/')) == Verdict::Out)
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn patterns_start_at_the_root_and_the_last_one_decides() {
        assert_eq!(excluded("# .env\r\n\r\n *.log \r\n"), "a.log");
        assert_eq!(excluded("**/*.log"), "a.log target/b.log");
        assert_eq!(excluded("**.log"), "a.log target/b.log");
        assert_eq!(excluded("/target/\r./.env"), ".env target/ target/app target/b.log");
        assert_eq!(excluded("*\n!target/app"), ".env a.log ci/ ci/Dockerfile target/b.log");
        assert_eq!(excluded("!target/app\ntarget"), "target/ target/app target/b.log");
        assert!(DockerIgnore::parse("ok\n[a").unwrap_err().starts_with("line 2, `[a`"));
    }
}
