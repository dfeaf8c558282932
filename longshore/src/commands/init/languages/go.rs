//! Go projects. The installation fills Go's build cache, which is keyed by the contents of files.

use super::{Project, Recipe, version_numbers};
use crate::failure::Failure;
use crate::render::format::in_shell;

/// Before Go 1.21, the line `go 1.N` was not a requirement, and many modules name a version that cannot build them.
const FIRST_BINDING_MINOR: u32 = 21;

pub(super) fn recipe(project: &Project) -> Result<Recipe, Failure> {
    let workspace = directives(project, "go.work")?;
    let modules = modules(project, &workspace);
    let in_each_module = |command: &str| -> Vec<String> {
        let in_module = |dir: &&str| match *dir {
            "." => command.to_owned(),
            // A module that only pins tools has no packages, and `go test` would fail there.
            dir => format!(
                r#"(cd {} && packages=$(go list ./...) && {{ [ -z "$packages" ] || {command}; }})"#,
                in_shell(dir)
            ),
        };
        modules.iter().map(in_module).collect()
    };
    // Download all modules, not only the imported ones, so that an edit can import another package of `go.mod`.
    let mut install = if project.has("vendor/modules.txt") { Vec::new() } else { in_each_module("go mod download") };
    // `-exec true` compiles the tests without running them.
    install.extend(in_each_module("go test -exec true ./..."));
    Ok(Recipe {
        name: "go",
        image: image(&[workspace.clone(), directives(project, "go.mod")?].concat()),
        cache_files: project.patterns(&["go.mod", "go.sum", "go.work", "go.work.sum"]),
        install,
        test: in_each_module("go test ./..."),
        index_variables: &["GOPROXY", "GOSUMDB", "GONOSUMDB", "GONOPROXY", "GOPRIVATE"],
        ..Recipe::default()
    })
}

/// The lines of a `go.mod` or `go.work`, without comments.
fn directives(project: &Project, file: &str) -> Result<Vec<String>, Failure> {
    let text = project.text(file)?;
    Ok(text.lines().map(|line| line.split_once("//").map_or(line, |(before, _)| before).trim().to_owned()).collect())
}

/// The directories of the modules to test. Each needs its own command, because `./...` stops at a nested module.
fn modules<'a>(project: &'a Project, workspace: &[String]) -> Vec<&'a str> {
    let mut dirs = project.dirs_with("go.mod");
    // Go's own patterns skip the same directories.
    dirs.retain(|dir| {
        !dir.split('/').any(|name| name.starts_with(['_', '.']) || matches!(name, "testdata" | "vendor"))
    });
    if project.has("go.mod") {
        dirs.insert(0, ".");
    }
    if project.has("go.work") {
        // Go refuses to work in a module that the workspace does not use.
        let lines = workspace.iter().filter(|line| !line.contains("=>"));
        let words = lines.flat_map(|line| line.split([' ', '\t', '"', '(', ')']));
        let used: Vec<&str> = words.map(|word| word.trim_end_matches('/').trim_start_matches("./")).collect();
        dirs.retain(|dir| used.contains(dir));
    }
    dirs
}

fn image(directives: &[String]) -> String {
    let minor_of = |line: &String| match line.split_once(char::is_whitespace)? {
        ("go" | "toolchain", version) => version_numbers(version).get(1).copied(),
        _ => None,
    };
    match directives.iter().filter_map(minor_of).max() {
        Some(minor) if minor >= FIRST_BINDING_MINOR => format!("golang:1.{minor}"),
        _ => "golang:1".to_owned(),
    }
}
