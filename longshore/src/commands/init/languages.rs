//! How each language's projects are installed and tested.
//!
//! The installation is cached across edits of the sources, so the test's commands must rebuild what depends on those.

use serde_json::Value;

use super::project::{Project, section, version};
use crate::cli::Language;
use crate::failure::Failure;
use crate::render::format::in_shell;

/// The names of the extras, groups and requirement files that tests usually need.
const FOR_TESTS: [&str; 4] = ["dev", "test", "tests", "testing"];

/// The two steps for one language.
pub(super) struct Recipe {
    pub(super) name: &'static str,
    pub(super) image: String,
    /// The files whose change makes `install` run again.
    pub(super) manifests: Vec<String>,
    pub(super) install: Vec<String>,
    pub(super) test: Vec<String>,
    /// The variables by which the package manager is pointed at another index.
    pub(super) index_variables: &'static [&'static str],
    /// Whether the project's own files name another index.
    pub(super) has_own_index: bool,
}

impl Language {
    /// The files of which a project's root has at least one.
    pub(super) fn markers(self) -> &'static [&'static str] {
        match self {
            Self::Python => &["pyproject.toml", "setup.py", "requirements.txt"],
            Self::Node => &["package.json"],
            Self::Rust => &["Cargo.toml"],
            Self::Go => &["go.mod", "go.work"],
        }
    }

    pub(super) fn recipe(self, project: &Project) -> Result<Recipe, Failure> {
        match self {
            Self::Python => python(project),
            Self::Node => node(project),
            Self::Rust => rust(project),
            Self::Go => go(project),
        }
    }
}

fn python(project: &Project) -> Result<Recipe, Failure> {
    let pyproject = project.text("pyproject.toml")?;
    let requirements: Vec<_> = project.files().filter(|path| is_requirements(path)).collect();
    let required = requirements.iter().map(|path| project.text(path)).collect::<Result<String, _>>()? + &pyproject;
    let activate = ". /opt/venv/bin/activate".to_owned();
    let mut install = vec!["python -m venv /opt/venv".to_owned(), activate.clone()];
    install.extend(python_installation(project, &pyproject, &requirements)?);
    let test = if project.has("manage.py") && !required.contains("pytest") {
        "python manage.py test"
    } else {
        install.push("pip install pytest".to_owned());
        "python -m pytest --junitxml=/tmp/junit.xml"
    };
    // An editable installation sees edits of Python files, but does not compile its extensions again.
    let mut manifests = project.patterns(&[
        "pyproject.toml",
        "setup.py",
        "setup.cfg",
        "uv.lock",
        "poetry.lock",
        "constraints.txt",
        "*.pyx",
        "*.pxd",
        "*.c",
        "*.cc",
        "*.cpp",
        "*.h",
        "*.hpp",
        "*.rs",
    ]);
    manifests.extend(requirements.into_iter().map(str::to_owned));
    let range =
        section(&pyproject, "project").into_iter().find(|(key, _)| *key == "requires-python").map_or("", |it| it.1);
    let oldest = version(range, 2).filter(|oldest| {
        !range.contains("\"<") && (range.contains(['<', '~', '*']) || (oldest.len() > 3 && **oldest > *"3.13"))
    });
    Ok(Recipe {
        name: "python",
        image: format!(
            "python:{}",
            version(&project.text(".python-version")?, 2).or(oldest).as_deref().unwrap_or("3.13")
        ),
        manifests,
        install,
        test: vec![activate, test.to_owned()],
        index_variables: &[
            "PIP_INDEX_URL",
            "PIP_EXTRA_INDEX_URL",
            "PIP_TRUSTED_HOST",
            "UV_DEFAULT_INDEX",
            "UV_INDEX_URL",
        ],
        has_own_index: ["index-url", "tool.uv.index", "tool.poetry.source"].iter().any(|it| required.contains(it)),
    })
}

fn is_requirements(path: &str) -> bool {
    path.contains("requirements") && path.matches('/').count() < 2 && path.rsplit('.').next() == Some("txt")
}

fn python_installation(project: &Project, pyproject: &str, requirements: &[&str]) -> Result<Vec<String>, Failure> {
    let for_tests = |text: &str, name| {
        let keys = section(text, name);
        FOR_TESTS.into_iter().filter(|it| keys.iter().any(|(key, _)| key == it)).collect::<Vec<_>>()
    };
    let flags = |flag: &str, names: &[&str]| {
        names.iter().map(|it| format!(" {flag} {}", in_shell(it))).collect::<Vec<_>>().concat()
    };
    let setup = project.text("setup.py")?.replace('\'', "\"");
    let mut extras = [
        for_tests(pyproject, "project.optional-dependencies"),
        for_tests(&project.text("setup.cfg")?, "options.extras_require"),
    ]
    .concat();
    extras.extend(FOR_TESTS.into_iter().filter(|it| setup.contains(&format!("\"{it}\":"))));
    let groups = flags("--group", &for_tests(pyproject, "dependency-groups"));
    if project.has("uv.lock") {
        return Ok(vec![
            "pip install uv".to_owned(),
            format!("uv sync --locked --active --inexact --python /opt/venv{}{groups}", flags("--extra", &extras)),
        ]);
    }
    if project.has("poetry.lock") || pyproject.contains("[tool.poetry") {
        return Ok(vec![
            "python -m venv /opt/poetry && /opt/poetry/bin/pip install poetry".to_owned(),
            format!("/opt/poetry/bin/poetry install{}", flags("--extras", &extras)),
        ]);
    }
    let is_needed = |path: &&str| {
        path.split(['/', '-', '_', '.'])
            .all(|word| ["requirements", "txt", "base"].contains(&word) || FOR_TESTS.contains(&word))
    };
    let mut wanted = flags("-r", &requirements.iter().copied().filter(is_needed).collect::<Vec<_>>()) + &groups;
    if project.has("setup.py") || ["[project]", "[build-system]"].iter().any(|it| pyproject.contains(it)) {
        wanted += &flags("-e", &[&format!(".[{}]", extras.join(",")).replace("[]", "")]);
    }
    let upgrade = (!groups.is_empty()).then(|| "pip install 'pip>=25.1'".to_owned());
    Ok(upgrade.into_iter().chain((!wanted.is_empty()).then(|| format!("pip install{wanted}"))).collect())
}

fn node(project: &Project) -> Result<Recipe, Failure> {
    let package: Value = serde_json::from_str(&project.text("package.json")?)
        .map_err(|error| Failure::input(format!("package.json is not JSON: {error}")))?;
    let has_script =
        |name: &&str| package["scripts"][name].as_str().is_some_and(|it| !it.contains("no test specified"));
    if !has_script(&"test") {
        return Err(Failure::input("package.json has no script `test`")
            .hint("add one, as with `npm pkg set scripts.test='node --test'`"));
    }
    let (tool, install) = if project.has("pnpm-lock.yaml") {
        ("pnpm", "corepack enable && pnpm install --frozen-lockfile")
    } else if project.has("yarn.lock") {
        ("yarn", "corepack enable && yarn install --frozen-lockfile")
    } else if project.has("package-lock.json") || project.has("npm-shrinkwrap.json") {
        ("npm", "npm ci")
    } else {
        ("npm", "npm install")
    };
    let wanted = project.text(".nvmrc")? + "\n" + &project.text(".node-version")?;
    Ok(Recipe {
        name: "node",
        image: format!("node:{}", version(&wanted, 1).as_deref().unwrap_or("24")),
        manifests: project.patterns(&[
            "package.json",
            "package-lock.json",
            "npm-shrinkwrap.json",
            "pnpm-lock.yaml",
            "pnpm-workspace.yaml",
            "yarn.lock",
            ".npmrc",
            ".yarnrc.yml",
            "*.patch",
            "*.gyp",
            "*.c",
            "*.cc",
            "*.cpp",
            "*.h",
        ]),
        install: vec![install.to_owned()],
        test: ["postinstall", "prepare", "build", "test"]
            .into_iter()
            .filter(has_script)
            .map(|it| format!("{tool} run {it}"))
            .collect(),
        index_variables: &["NPM_CONFIG_REGISTRY", "npm_config_registry", "COREPACK_NPM_REGISTRY"],
        has_own_index: project.text(".npmrc")?.contains("registry"),
    })
}

fn rust(project: &Project) -> Result<Recipe, Failure> {
    let locked = if project.has("Cargo.lock") { " --locked" } else { "" };
    let config = project.text(".cargo/config.toml")?;
    Ok(Recipe {
        name: "rust",
        // The image's rustup installs another toolchain if the project names one.
        image: "rust:1".to_owned(),
        manifests: project.patterns(&[
            "Cargo.toml",
            "Cargo.lock",
            "rust-toolchain.toml",
            "rust-toolchain",
            ".cargo/config.toml",
        ]),
        install: vec![format!("cargo test --workspace --no-run{locked}")],
        test: vec!["cargo test --workspace --frozen --no-fail-fast".to_owned()],
        index_variables: &[],
        has_own_index: config.contains("[source") || config.contains("[registries"),
    })
}

fn go(project: &Project) -> Result<Recipe, Failure> {
    // `./...` stops at a nested module.
    let nested = project.files().filter_map(|path| path.strip_suffix("/go.mod"));
    let nested: Vec<_> = nested
        .filter(|dir| !dir.split('/').any(|it| it.starts_with(['_', '.']) || ["testdata", "vendor"].contains(&it)))
        .collect();
    let in_each = |command: &str| {
        let below = nested.iter().map(|dir| format!("(cd {} && {command})", in_shell(dir)));
        project.has("go.mod").then(|| command.to_owned()).into_iter().chain(below).collect()
    };
    let module = project.text("go.work")? + "\n" + &project.text("go.mod")?;
    let wanted = ["toolchain ", "go "]
        .iter()
        .find_map(|key| module.lines().find_map(|line| version(line.strip_prefix(key)?, 2)));
    Ok(Recipe {
        name: "go",
        image: format!("golang:{}", wanted.as_deref().unwrap_or("1")),
        manifests: project.patterns(&["go.mod", "go.sum", "go.work"]),
        install: [in_each("go mod download"), in_each("go test -exec true ./...")]
            .into_iter()
            .flat_map(Vec::into_iter)
            .collect(),
        test: in_each("go test ./..."),
        index_variables: &["GOPROXY", "GOSUMDB", "GONOSUMDB", "GOPRIVATE"],
        has_own_index: false,
    })
}
