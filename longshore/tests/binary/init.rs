//! What `longshore init` writes, and how commands find that file. `tests/init` runs such pipelines with the real tools.

use std::process::Command;

use crate::harness::{Sandbox, ends_with, objects};

const PIPELINE: &str = ".longshore/ci.yaml";
const PACKAGE_JSON: (&str, &str) = ("package.json", r#"{"scripts": {"test": "node --test"}}"#);

fn project(files: &[(&str, &str)]) -> Sandbox {
    let sandbox = Sandbox::new();
    for (name, text) in files {
        sandbox.file(name, text);
    }
    sandbox
}

/// `longshore init` without the developer's own package indexes.
fn init(project: &Sandbox, flags: &[&str]) -> Command {
    let mut command = project.longshore(&["init"]);
    command.args(flags).env_clear().env("PATH", std::env::var_os("PATH").unwrap());
    command
}

fn read(project: &Sandbox, name: &str) -> String {
    std::fs::read_to_string(project.path(name)).unwrap()
}

/// Returns the pipeline that `init` writes for these files, after checking that the pipeline is valid.
#[track_caller]
fn pipeline_for(files: &[(&str, &str)]) -> String {
    let project = project(files);
    ends_with(0, init(&project, &[]));
    ends_with(0, project.longshore(&["plan"]));
    read(&project, PIPELINE)
}

#[test]
fn the_image_has_the_version_that_the_project_asks_for() {
    let engines = |range: &str| format!(r#"{{"engines": {{"node": "{range}"}}}}"#);
    for (files, image) in [
        (&[("requirements.txt", ""), (".python-version", "# was 3.9\r\n3.12.4\r\n")][..], "python:3.12"),
        (&[("pyproject.toml", "\u{feff}project = {requires-python = '<3.12, >=3.9'}")], "python:3.11"),
        (&[("pyproject.toml", "project = {requires-python = '==3.12.4'}")], "python:3.12.4"),
        (&[PACKAGE_JSON, (".nvmrc", "lts/iron")], "node:20"),
        (&[PACKAGE_JSON, (".node-version", "v22.3.0\n")], "node:22"),
        (&[("package.json", &engines("^18 || ^20.5"))], "node:20"),
        (&[("package.json", &engines(">=18"))], "node:24"),
        (&[("go.mod", "module m\n\ngo 1.22.1 // not 1.30\ntoolchain go1.24.0\n")], "golang:1.24"),
        (&[("go.mod", "module m\n\ngo 1.13\n")], "golang:1"),
        (&[("backend/go.mod", "module m\n\ngo 1.23\n")], "golang:1.23"),
        (&[("pom.xml", "<maven.compiler.source>1.8</maven.compiler.source>")], "maven:3-eclipse-temurin-17"),
        (
            &[("pom.xml", "<release>${java.version}</release><java.version>21</java.version>")],
            "maven:3-eclipse-temurin-21",
        ),
        (&[("pom.xml", ""), (".sdkmanrc", "java=11.0.2-tem\n")], "maven:3-eclipse-temurin-11"),
        (&[("build.gradle.kts", "languageVersion = JavaLanguageVersion.of(21)")], "gradle:jdk21"),
        (
            &[("build.gradle", ""), ("gradle/wrapper/gradle-wrapper.properties", "url=/gradle-6.9-bin.zip")],
            "gradle:jdk11",
        ),
    ] {
        let pipeline = pipeline_for(files);
        assert!(pipeline.contains(&format!("image: \"{image}\"\n")), "{files:?}: {pipeline}");
    }
}

#[test]
fn extras_are_found_in_any_spelling_of_toml_and_not_in_texts() {
    let pyproject = r#"
[ project ] # the package
description = """
[project.optional-dependencies]
testing = []
"""
[project.'optional-dependencies']
docs = [
    "dev==1",
]
'test' = ["pytest"]
"#;
    let pipeline = pipeline_for(&[("pyproject.toml", pyproject)]);
    assert!(pipeline.contains("pip install -e '.[test]'\n"), "{pipeline}");
}

#[test]
fn the_requirements_files_that_others_name_are_in_the_cache_key() {
    let pipeline = pipeline_for(&[
        ("pyproject.toml", "project.name = 'a'\ntool.setuptools.dynamic.dependencies.file = ['needs.in']"),
        ("tox.ini", "[testenv]\ndeps =\n  -r{toxinidir}/ci/tests.in\n"),
        ("needs.in", ""),
        ("ci/tests.in", "-c ../pins[1].in\n-r tests.in\n"),
        ("pins[1].in", ""),
    ]);
    for entry in ["needs.in", "ci/tests.in", "pins[[]1].in"] {
        assert!(pipeline.contains(&format!("- \"{entry}\"\n")), "{entry}: {pipeline}");
    }
}

#[test]
fn a_project_gets_the_commands_of_its_own_tools() {
    let package = |text| [("package.json", text)];
    let pyproject = |text| [("pyproject.toml", text)];
    for (files, part) in [
        (package(r#"{"packageManager": "pnpm@9.1.0"}"#), "npm install --global --force pnpm@9.1.0\n"),
        (package(r#"{"packageManager": "yarn@4.5.0"}"#), "yarn install --immutable"),
        (package(r#"{"packageManager": "yarn@2.4.3"}"#), "@yarnpkg/cli-dist@2\n"),
        ([("main.zig", "")], "exit 1\n"),
        ([("Makefile", "all: a\ncheck lint: all\n")], "make check\n"),
        (pyproject("project.name = 'a'\ntool.uv.sources.core.path = 'core'"), "uv sync --all-packages"),
        (pyproject("tool.poetry.group.test.optional = true"), "poetry install --with test"),
        ([("setup.py", "setup(setup_requires=['setuptools_scm'])")], "history: true"),
    ] {
        let pipeline = pipeline_for(&files);
        assert!(pipeline.contains(part), "{part}: {pipeline}");
    }
    // A stray setting of another tool decides nothing.
    let yarn = ("package.json", r#"{"packageManager": "yarn@1.22.22"}"#);
    assert!(pipeline_for(&[yarn, ("package-lock.json", "")]).contains("npm ci"));
    assert!(pipeline_for(&[("pom.xml", ""), ("mvnw", "")]).contains("MAVEN_CONFIG= bash mvnw"));
    let workspace = [("package.json", r#"{"workspaces": ["a"]}"#), ("a/package.json", PACKAGE_JSON.1)];
    assert!(pipeline_for(&workspace).contains("npm --workspaces --if-present run test\n"));
    let torch = ("pyproject.toml", "tool.uv.sources.torch.index = 'cpu'");
    assert!(pipeline_for(&[torch, ("requirements.txt", "")]).contains("pip install -r requirements.txt\n"));
}

#[test]
fn each_language_with_tests_gets_its_own_steps() {
    let formatter = ("pyproject.toml", "[tool.ruff]\n");
    let project = project(&[("Cargo.toml", ""), PACKAGE_JSON, formatter]);
    assert!(ends_with(2, init(&project, &["--image", "tools"])).contains("choose one with --language"));
    assert!(ends_with(0, init(&project, &[])).contains("left out: python, because"));
    let plan = ends_with(0, project.longshore(&["plan"]));
    assert!(plan.starts_with("ci: 6 steps") && plan.contains("test-node") && plan.contains("test-rust"), "{plan}");

    assert!(ends_with(2, init(&project, &[])).contains("replace it with --force"));
    let flags = ["--force", "--language", "rust", "--image", "tools", "--output", "json"];
    let written = &objects(&ends_with(0, init(&project, &flags)))[0];
    let expected = serde_json::json!({"type": "initialized", "files": [PIPELINE], "images": ["tools"], "left_out": []});
    assert_eq!(*written, expected);
}

#[test]
fn projects_in_subdirectories_get_steps_and_the_rest_is_named() {
    let project = project(&[
        ("package.json", r#"{"scripts": {"format": "x"}}"#),
        ("pyproject.toml", "[tool.ruff]\n"),
        ("backend/requirements.txt", ""),
        ("backend/test_api.py", ""),
        ("apps/web/package.json", r#"{"scripts": {"test": "x", "lint": "y"}}"#),
        ("apps/${{ it's {odd} }}/package.json", PACKAGE_JSON.1),
        ("apps/skeleton/package.json", "{{ name }}"),
        ("examples/demo/package.json", PACKAGE_JSON.1),
        (".github/workflows/ci.yml", "jobs: {lint: {name: \"Check\\nstyle\"}, audit: {}}"),
        (".gitlab-ci.yml", ""),
    ]);
    let said = ends_with(0, init(&project, &[]));
    let pipeline = read(&project, PIPELINE);
    for note in [
        "python, because no Python file has `test` in its path",
        "node, because package.json has no script `test`",
        "apps/skeleton/, because apps/skeleton/package.json is not valid JSON",
        "node in examples/demo/, taken for examples",
        "the scripts of apps/web/package.json: lint\n",
        "the jobs of .github/workflows/ci.yml: Check style, audit\n",
        "the checks in .gitlab-ci.yml\n",
    ] {
        assert!(said.contains(&format!("left out: {note}")) && pipeline.contains(note), "{note}: {said}");
    }
    let plan = ends_with(0, project.longshore(&["plan"]));
    let steps = ["test-backend", "test-apps-web", "test-apps-it-s-odd"];
    assert!(plan.starts_with("ci: 9 steps") && steps.iter().all(|step| plan.contains(step)), "{plan}");
}

#[test]
fn a_missing_language_and_a_home_directory_are_refused() {
    let project = project(&[("notes/Cargo.toml", "")]);
    assert!(ends_with(2, init(&project, &["--language", "go"])).contains("this directory has none of go.mod"));
    let mut command = init(&project, &[]);
    command.env("HOME", project.path("").canonicalize().unwrap());
    assert!(ends_with(2, command).contains("is not a project"));
}

#[test]
fn a_project_that_cannot_be_read_gets_no_files() {
    for (file, text, message) in [
        ("pyproject.toml", "[project]\nname = shop\n", "pyproject.toml is not valid TOML: line 2"),
        ("package.json", "{,}", "package.json is not valid JSON"),
    ] {
        let project = project(&[(file, text)]);
        let said = ends_with(2, init(&project, &[]));
        assert!(said.contains(message), "{said}");
        assert!(!project.path(".longshore").exists());
    }
}

#[test]
fn the_index_is_copied_from_the_shell_but_its_password_is_not() {
    let project = project(&[("requirements.txt", "")]);
    let mut command = init(&project, &[]);
    command.env("PIP_INDEX_URL", "https://me:hunter2@a.test/simple").env("PIP_EXTRA_INDEX_URL", "https://b.test");
    command.env("UV_DEFAULT_INDEX", "http://localhost:3141");
    assert!(ends_with(0, command).contains("UV_DEFAULT_INDEX is left out"));
    let pipeline = read(&project, PIPELINE);
    assert!(pipeline.contains("secrets: [PIP_INDEX_URL]") && pipeline.contains("https://b.test"), "{pipeline}");
    assert!(!pipeline.contains("hunter2") && !pipeline.contains("localhost"), "{pipeline}");
    ends_with(0, project.longshore(&["plan"]));
}

#[test]
fn a_file_that_git_tracks_despite_gitignore_counts_and_no_ignore_file_is_written() {
    let project = project(&[PACKAGE_JSON, (".gitignore", "*.lock\n"), ("yarn.lock", "")]);
    for args in [&["init", "--quiet"][..], &["add", "--force", "."]] {
        let mut git = Command::new("git");
        git.args(args).current_dir(project.path(""));
        ends_with(0, git);
    }
    ends_with(0, init(&project, &[]));
    let pipeline = read(&project, PIPELINE);
    assert!(pipeline.contains("yarn install") && pipeline.contains("files: git"), "{pipeline}");
    assert!(!project.path(".longshoreignore").exists());
}

#[test]
fn without_a_file_the_only_pipeline_or_ci_is_used() {
    let project = project(&[("src/main.c", "")]);
    let add = |name: &str| {
        let text = format!("{{name: {name}, steps: [{{name: a, image: i, run: x}}]}}");
        project.file(&format!(".longshore/{name}.yaml"), &text);
    };
    assert!(ends_with(2, project.longshore(&["run"])).contains("write one with `longshore init`"));
    add("nightly");
    assert!(ends_with(0, project.longshore(&["plan"])).starts_with("nightly:"));
    add("weekly");
    let said = ends_with(2, project.longshore(&["run"]));
    assert!(said.contains("name one: .longshore/nightly.yaml, .longshore/weekly.yaml"), "{said}");
    add("ci");
    assert!(ends_with(0, project.longshore(&["plan"])).starts_with("ci:"));

    let plan_in_src = || {
        let mut command = project.longshore(&["plan"]);
        command.current_dir(project.path("src"));
        command
    };
    ends_with(2, plan_in_src());
    project.file(".git/HEAD", "");
    assert!(ends_with(0, plan_in_src()).starts_with("ci:"));
}
