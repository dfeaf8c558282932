//! Go projects. The prefetch fills the module cache, which `go.sum` checks, and the build cache, which is keyed by the
//! contents of files. The steps search for modules when they run, so a module that is added later is tested too.

use std::collections::BTreeSet;

use super::{Prefetch, Project, Recipe, SCRATCH_DIR, SOURCES_DIR, version_numbers};
use crate::failure::Failure;

/// Before Go 1.21, the line `go 1.N` was not a requirement, and many modules name a version that cannot build them.
const FIRST_BINDING_MINOR: u32 = 21;

/// Skips the same directories as Go's own patterns.
const FIND_MODULES: &str =
    r"find . \( -name '[._]?*' -o -name testdata -o -name vendor \) -prune -o -name go.mod -print";

/// `./...` stops at a nested module, so each needs its own command. Go refuses to work in a module that `go.work` does
/// not use. A module that only pins tools has no packages, and `go test` would fail there.
const TEST_MODULE: &str = r#"  cd "${file%/*}"
  workspace=$(go list -m -f '{{.Dir}}')
  echo "$workspace" | grep -qxF "$PWD" || export GOWORK=off
  packages=$(go list ./...)
  [ -z "$packages" ] || go test ./..."#;

/// Writes a test that imports the standard library, the packages in `$imported`, and all packages of the other direct
/// dependencies. Compiling all packages of every dependency would take long for a cloud's SDK.
const PRINT_STUB: &str = r#"  others=$(sed -nE '/indirect/d; s/^(require)?\s+(\S+) v[0-9].*/\2/p' go.mod |
    while read -r module; do echo "$imported" | grep -qF "$module" || echo "$module/..."; done)
  import='{{if and .GoFiles (ne .Name "main") (not .Error) (not .DepsErrors)}}import _ "{{.ImportPath}}"{{end}}'
  { echo 'package stub'; go list -e -f "$import" std $imported $others | grep -vE '\b(internal|vendor)\b'; }"#;

/// Keeps the list of imported packages readable.
const IMPORTS_PER_LINE: usize = 2;

pub(super) fn recipe(project: &Project) -> Result<Recipe, Failure> {
    let mut dirs = project.dirs_with("go.mod");
    dirs.retain(|dir| is_searched(dir));
    let mut directives = directives(project, "go.work")?;
    for dir in dirs {
        directives.extend(self::directives(project, &format!("{dir}go.mod"))?);
    }
    // Without its `go.mod`, the root would otherwise drop out of the search, and the run would pass.
    let check = if project.has("go.mod") { "ls go.mod".to_owned() } else { format!("{FIND_MODULES} | grep .") };
    Ok(Recipe {
        image: image(&directives),
        prefetch: Some(prefetch(project, &directives)),
        test: vec![check, in_each_module(TEST_MODULE, "")],
        covers_subdirs: true,
        index_variables: &["GOPROXY", "GOSUMDB", "GONOSUMDB", "GONOPROXY", "GOPRIVATE"],
        ..Recipe::default()
    })
}

fn prefetch(project: &Project, directives: &[String]) -> Prefetch {
    let mut files = vec!["**/{go.mod,go.sum,go.work,go.work.sum}".to_owned()];
    let imported: Vec<String> = imported_packages(project, directives).into_iter().collect();
    let lines: Vec<String> = imported.chunks(IMPORTS_PER_LINE).map(|line| line.join(" ")).collect();
    let mut commands = vec![format!("imported='{}'", lines.join("\n  "))];
    let mut download = "  go mod download\n";
    if project.has("vendor/modules.txt") {
        // The build cache's keys include a package's directory. With `vendor`, Go changes no file of the module.
        files.push("vendor".to_owned());
        commands.push(format!("cd {SOURCES_DIR}"));
        download = "";
    }
    let stub = format!("{SCRATCH_DIR}/stub_test.go");
    // `-exec true` compiles a test without running it.
    let body = format!("  cd \"${{file%/*}}\"\n{download}{PRINT_STUB} >{stub}\n  go test -exec true {stub}");
    commands.push(in_each_module(&body, " || true;"));
    Prefetch { files, commands }
}

fn in_each_module(body: &str, after: &str) -> String {
    format!("{FIND_MODULES} | while read -r file; do (\n{body}\n){after} done")
}

fn is_searched(path: &str) -> bool {
    !path.split('/').any(|name| name.starts_with(['_', '.']) || matches!(name, "testdata" | "vendor"))
}

/// The lines of a `go.mod` or `go.work`, without comments.
fn directives(project: &Project, file: &str) -> Result<Vec<String>, Failure> {
    let text = project.text(file)?;
    Ok(text.lines().map(|line| line.split_once("//").map_or(line, |(before, _)| before).trim().to_owned()).collect())
}

/// The packages of required modules that the sources import.
fn imported_packages(project: &Project, directives: &[String]) -> BTreeSet<String> {
    let requirements = directives.iter().filter_map(|line| line.trim_start_matches("require ").split_once(" v"));
    let modules: BTreeSet<&str> = requirements.map(|(module, _)| module).collect();
    let is_required = |path: &&str| {
        let is_plain = path.chars().all(|c| c.is_ascii_alphanumeric() || "./_-~".contains(c));
        is_plain && (modules.contains(path) || path.match_indices('/').any(|(at, _)| modules.contains(&path[..at])))
    };
    let mut packages = BTreeSet::new();
    for file in project.files_with_extension("go").into_iter().filter(|file| is_searched(file)) {
        let text = project.text_for_guess(file);
        let head = text.lines().take_while(|line| !line.starts_with("func "));
        packages.extend(head.filter_map(|line| line.split('"').nth(1)).filter(is_required).map(str::to_owned));
    }
    packages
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
