//! The project in the repository: two modules that a cached step builds, and what a fresh clone of it does.

use std::collections::BTreeMap;

use serde_json::json;

use crate::rng::Rng;

/// A step exits with this if its sources are not those of its commit.
pub const WRONG_SOURCES: u8 = 99;

const MODULES: [&str; 2] = ["a", "b"];
const SOURCES: [&str; 6] = ["a/main", "a/x", "a/y", "b/main", "b/x", "b/y"];

/// The contents of a commit's files, by path.
#[derive(Clone, Debug)]
pub struct Project(pub BTreeMap<String, String>);

impl Project {
    pub fn first() -> Self {
        Self(["lock", "a/main", "a/x", "b/main", "b/x"].map(|path| (path.to_owned(), "ok-000".to_owned())).into())
    }

    /// Makes the change of the commit with this number, and returns its kind. All contents have one length, so that a
    /// size never reveals a change.
    pub fn change(&mut self, number: usize, rng: &mut Rng) -> &'static str {
        let (present, absent): (Vec<_>, Vec<_>) = SOURCES.into_iter().partition(|path| self.0.contains_key(*path));
        let fine = format!("ok-{number:03}");
        let (kind, path, content) = match rng.below(12) {
            0 | 1 => ("commit breaks", *rng.one_of(&SOURCES), format!("bug{number:03}")),
            2 => ("commit edits", *rng.one_of(&SOURCES), fine),
            3 => ("commit is a draft", "draft", fine),
            4..=6 => ("commit changes docs", "README", fine),
            7 if !present.is_empty() => {
                self.0.remove(*rng.one_of(&present));
                return "commit deletes";
            }
            8 if !present.is_empty() && !absent.is_empty() => {
                ("commit renames", *rng.one_of(&absent), self.0.remove(*rng.one_of(&present)).unwrap_or(fine))
            }
            _ => {
                self.0.remove("draft");
                self.0.values_mut().filter(|it| it.starts_with("bug")).for_each(|it| it.clone_from(&fine));
                for module in MODULES {
                    self.0.entry(format!("{module}/main")).or_insert_with(|| fine.clone());
                }
                return "commit fixes";
            }
        };
        self.0.insert(path.to_owned(), content);
        kind
    }

    /// Whether the tests of both modules pass on a fresh clone.
    pub fn passes(&self) -> bool {
        MODULES.iter().all(|module| self.0.contains_key(&format!("{module}/main")))
            && !self.0.values().any(|content| content.starts_with("bug"))
    }

    /// Whether the commit has the file `draft`. That file fails the step `strict`, which runs only on `main` and on
    /// trusted pull requests into `main`.
    pub fn is_draft(&self) -> bool {
        self.0.contains_key("draft")
    }

    /// Generates the pipeline file. Its step `sources` checks the content of this commit's files, so the pipeline file
    /// itself is not one of those files.
    pub fn pipeline(&self, image: &str) -> String {
        let is_strict = "'main' in [git.branch, event.base] and not event.fork";
        let file = json!({
            "name": "ci",
            "on": ["push", "pull_request"],
            "concurrency": { "group": "${{ event.ref }}", "cancel": true },
            "defaults": { "image": image, "workdir": "/src", "sources": [{ "path": ".", "target": "/src" }] },
            "steps": [
                { "name": "build", "cache": { "files": ["lock"] }, "run": SOURCES.map(compile).concat() },
                { "name": "sources", "from": "build", "run": self.comparison() },
                { "name": "a", "from": "build", "paths": ["a"], "run": test("a") },
                { "name": "b", "from": "build", "paths": ["b"], "cache": true, "run": test("b") },
                { "name": "strict", "when": is_strict, "run": "test -e draft && exit 1 || true" },
            ],
        });
        file.to_string()
    }

    fn comparison(&self) -> String {
        let compare = |path: &str| match self.0.get(path) {
            Some(content) => format!("grep {content} {path} || exit {WRONG_SOURCES}\n"),
            None => format!("test -e {path} && exit {WRONG_SOURCES} || true\n"),
        };
        SOURCES.into_iter().chain(["README", "draft"]).map(compare).collect()
    }
}

fn compile(source: &str) -> String {
    format!("test -e {source} && cat {source} > {source}.o || true\n")
}

/// As with a linker, a stale object file hides a missing source and keeps a removed bug.
fn test(module: &str) -> String {
    let sources = SOURCES.into_iter().filter(|path| path.starts_with(module));
    let lines = sources.flat_map(|path| [compile(path), format!("grep bug {path}.o && exit 1 || true\n")]);
    lines.chain([format!("test -e {module}/main.o\n")]).collect()
}
