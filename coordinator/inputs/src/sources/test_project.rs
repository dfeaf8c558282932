//! A project directory for tests that need the real `git`.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use longshore_pipeline::Pipeline;
use tempfile::TempDir;

use super::{Directory, SourceError, Sources};

pub(super) struct Project(TempDir);

impl Project {
    /// An empty directory in which `script` has run.
    pub(super) fn after(script: &str) -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        project.shell(script);
        project
    }

    pub(super) fn path(&self) -> &Path {
        self.0.path()
    }

    /// Runs a script that can call `put FILE...` and `commit`, and returns what it printed.
    pub(super) fn shell(&self, script: &str) -> String {
        const PRELUDE: &str = r#"
            git() { command git -c user.name=t -c user.email=t@example.org -c protocol.file.allow=always "$@"; }
            put() { for file; do mkdir -p "$(dirname "$file")"; echo "$file" >"$file"; done; }
            commit() { git add --all; git commit --quiet --allow-empty --message change; }
        "#;
        let ended = Command::new("sh").args(["-ec", &format!("{PRELUDE}{script}")]).current_dir(self.path()).output();
        let ended = ended.unwrap();
        assert!(ended.status.success(), "{script}: {}", String::from_utf8_lossy(&ended.stderr));
        String::from_utf8(ended.stdout).unwrap()
    }

    /// Packs a pipeline whose only step has these keys.
    pub(super) fn pack(&self, keys: &str) -> Result<(Pipeline, Sources), SourceError> {
        let mut pipeline = pipeline(keys);
        Sources::pack(&mut pipeline, &Directory::own(self.path().to_owned())).map(|sources| (pipeline, sources))
    }
}

pub(super) fn pipeline(keys: &str) -> Pipeline {
    longshore_pipeline::parse("p.yaml", &format!("{{name: p, steps: [{{name: a, image: i, run: x, {keys}}}]}}"))
        .unwrap()
}

/// The packed files, links and empty directories, without Git's own.
pub(super) fn leaves(sources: &Sources) -> BTreeSet<String> {
    let manifest = sources.iter().next().unwrap().1.manifest().unwrap();
    let names: BTreeSet<String> = manifest.0.keys().map(|name| String::from_utf8_lossy(name).into_owned()).collect();
    let is_leaf = |name: &&String| !names.iter().any(|other| other.starts_with(&format!("{name}/")));
    names.iter().filter(is_leaf).filter(|name| name.split('/').all(|part| part != ".git")).cloned().collect()
}

pub(super) fn set(names: &str) -> BTreeSet<String> {
    names.split_whitespace().map(str::to_owned).collect()
}
