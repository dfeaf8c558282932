//! Python projects, with pip, uv or Poetry. The project is installed as editable, so its tests import the sources.

use std::fmt::Write as _;
use std::path::Path;

use serde_json::{Map, Value};

use super::{Project, Recipe, python_version};
use crate::failure::Failure;
use crate::render::format::in_shell;

/// The environment is outside `/src`, where it cannot collide with the sources.
const CREATE_VENV: &str = "python -m venv /opt/venv";
const ACTIVATE_VENV: &str = ". /opt/venv/bin/activate";
const VENV_PYTHON: &str = "/opt/venv/bin/python";
const JUNIT_FILE: &str = "/tmp/junit.xml";

/// The names of the extras, groups and requirements files that tests usually need.
const FOR_TESTS: [&str; 4] = ["dev", "test", "tests", "testing"];

const MANIFESTS: [&str; 6] = ["pyproject.toml", "setup.py", "setup.cfg", "uv.lock", "poetry.lock", "constraints.txt"];

/// An editable installation sees edits of Python files, but does not compile its extensions again.
const EXTENSION_SOURCES: [&str; 17] = [
    "*.pyx",
    "*.pxd",
    "*.pxi",
    "*.c",
    "*.cc",
    "*.cpp",
    "*.cxx",
    "*.cu",
    "*.h",
    "*.hh",
    "*.hpp",
    "*.f90",
    "*.rs",
    "Cargo.toml",
    "Cargo.lock",
    "CMakeLists.txt",
    "meson.build",
];

/// The build plugins that take the package's version from Git's tags.
const VERSION_PLUGINS: [&str; 5] =
    ["setuptools_scm", "setuptools-scm", "hatch-vcs", "versioningit", "dynamic-versioning"];

/// The files in which a project declares its dependencies.
struct Manifests<'a> {
    project: &'a Project,
    pyproject: Value,
    /// The paths of the requirements files.
    requirements_files: Vec<&'a str>,
    /// The lines of all requirements files.
    requirements: Vec<String>,
}

pub(super) fn recipe(project: &Project) -> Result<Recipe, Failure> {
    let manifests = Manifests::read(project)?;
    let mut install = vec![CREATE_VENV.to_owned(), ACTIVATE_VENV.to_owned()];
    install.extend(manifests.installation()?);
    let uses_django_runner = project.has("manage.py") && !manifests.mention("pytest");
    let test = if uses_django_runner {
        "python manage.py test".to_owned()
    } else {
        install.push("pip install pytest".to_owned());
        format!("python -m pytest --junitxml={JUNIT_FILE}")
    };
    let has_tests = project.files().any(|path| path.contains("test") && has_extension(path, "py"));
    let build_requirements = manifests.pyproject["build-system"]["requires"].to_string()
        + &project.text("setup.py")?
        + &project.text("setup.cfg")?;
    Ok(Recipe {
        name: "python",
        image: format!("python:{}", python_version::choose(project, &manifests.pyproject)?),
        cache_files: manifests.cache_files(),
        install,
        test: vec![ACTIVATE_VENV.to_owned(), test],
        junit_file: (!uses_django_runner).then_some(JUNIT_FILE),
        no_tests: (!has_tests).then_some("no Python file has `test` in its path"),
        needs_history: VERSION_PLUGINS.iter().any(|plugin| build_requirements.contains(plugin)),
        index_variables: &[
            "PIP_INDEX_URL",
            "PIP_EXTRA_INDEX_URL",
            "PIP_TRUSTED_HOST",
            "UV_DEFAULT_INDEX",
            "UV_INDEX_URL",
        ],
        names_index: manifests.name_index(),
    })
}

impl<'a> Manifests<'a> {
    fn read(project: &'a Project) -> Result<Self, Failure> {
        let is_near_root = |path: &str| path.matches('/').count() < 2;
        let is_requirements = |path: &&str| path.contains("requirements") && has_extension(path, "txt");
        let requirements_files: Vec<&str> =
            project.files().filter(is_requirements).filter(|path| is_near_root(path)).collect();
        let mut requirements = Vec::new();
        for file in &requirements_files {
            requirements.extend(project.lines(file)?);
        }
        Ok(Self { project, pyproject: project.toml("pyproject.toml")?, requirements_files, requirements })
    }

    /// The commands that install the project and the dependencies of its tests into the active environment.
    fn installation(&self) -> Result<Vec<String>, Failure> {
        let tool = &self.pyproject["tool"];
        let extras = self.extras()?;
        let groups = flags("--group", &keys_for_tests(&self.pyproject["dependency-groups"]));
        let files: Vec<&str> = self.requirements_files.iter().copied().filter(|path| is_for_tests(path)).collect();
        let uses_poetry = self.project.has("poetry.lock") || tool["poetry"].is_object();
        let has_lock = self.project.has("uv.lock");
        if has_lock || (self.needs_uv() && !uses_poetry) {
            let locked = if has_lock { " --locked" } else { "" };
            let extras = flags("--extra", &extras);
            // `--inexact` keeps pip and uv themselves in the environment. Without `--python`, uv would replace the
            // environment if `.python-version` names another release.
            let sync =
                format!("uv sync{locked} --all-packages --active --inexact --python {VENV_PYTHON}{extras}{groups}");
            let required = (!has_lock && !files.is_empty()).then(|| format!("pip install{}", flags("-r", &files)));
            return Ok(required.into_iter().chain(["pip install uv".to_owned(), sync]).collect());
        }
        if uses_poetry {
            let groups = flags("--with", &keys_for_tests(&tool["poetry"]["group"]));
            // Poetry has its own environment, so that its dependencies do not conflict with the project's.
            return Ok(vec![
                "python -m venv /opt/poetry".to_owned(),
                "/opt/poetry/bin/pip install poetry".to_owned(),
                format!("/opt/poetry/bin/poetry install{}{groups}", flags("--extras", &extras)),
            ]);
        }
        let mut commands = Vec::new();
        if !groups.is_empty() {
            commands.push("pip install 'pip>=25.1'".to_owned()); // the first release with `--group`
        }
        let dependencies = flags("-r", &files) + &groups;
        if !dependencies.is_empty() {
            commands.push(format!("pip install{dependencies}"));
        }
        // The project comes last, so that it replaces a copy of itself that a requirements file has installed.
        if self.is_package() {
            let target = if extras.is_empty() { ".".to_owned() } else { format!(".[{}]", extras.join(",")) };
            commands.push(format!("pip install -e {}", in_shell(&target)));
        }
        Ok(commands)
    }

    /// Whether the project has settings that pip does not read. pip would take a member of the workspace from the index.
    fn needs_uv(&self) -> bool {
        let has = |key: &str| !self.pyproject["tool"]["uv"][key].is_null();
        has("workspace") || (self.pyproject["project"].is_object() && (has("sources") || has("dev-dependencies")))
    }

    fn is_package(&self) -> bool {
        self.project.has("setup.py") || ["project", "build-system"].iter().any(|key| self.pyproject[key].is_object())
    }

    /// The project's extras that tests usually need.
    fn extras(&self) -> Result<Vec<&'static str>, Failure> {
        let setup_py = self.project.text("setup.py")?.replace('\'', "\"");
        let extras_of_setup_py = setup_py.split_once("extras_require").unwrap_or_default().1;
        let setup_cfg = self.project.lines("setup.cfg")?;
        let section = setup_cfg.iter().skip_while(|line| *line != "[options.extras_require]").skip(1);
        let section = section.take_while(|line| !line.starts_with('['));
        let keys_of_setup_cfg: Vec<&str> = section.filter_map(|line| Some(line.split_once('=')?.0.trim())).collect();
        let is_declared = |name: &&str| {
            self.pyproject["project"]["optional-dependencies"][name].is_array()
                || self.pyproject["tool"]["poetry"]["extras"][name].is_array()
                || keys_of_setup_cfg.contains(name)
                || extras_of_setup_py.contains(&format!("\"{name}\":"))
        };
        Ok(FOR_TESTS.into_iter().filter(is_declared).collect())
    }

    fn cache_files(&self) -> Vec<String> {
        let mut files = self.project.patterns(&MANIFESTS);
        let has_members = ["setup.py", "pyproject.toml"].iter().any(|name| !self.project.dirs_with(name).is_empty());
        if self.is_package() || has_members {
            files.extend(self.project.patterns(&EXTENSION_SOURCES));
        }
        files.extend(self.requirements_files.iter().copied().map(str::to_owned).chain(self.installed_paths()));
        files
    }

    /// The project's own files and directories that the installation reads or copies: included requirements files, and
    /// dependencies on a path that are not editable.
    fn installed_paths(&self) -> Vec<String> {
        let lines = self.requirements.iter().filter(|line| !line.starts_with("-e") && !line.starts_with("--editable"));
        let of_requirements = lines.filter_map(|line| {
            let is_include = ["-r", "-c", "--requirement", "--constraint"].iter().any(|flag| line.starts_with(flag));
            // A line looks like `./lib[extra] ; marker`, `lib @ file:lib` or `-r base.in`.
            let last_word = line.split(['[', ';']).next()?.trim_end().rsplit([' ', ':', '=']).next()?;
            (is_include || line.contains(['/', ':'])).then_some(last_word)
        });

        let poetry = &self.pyproject["tool"]["poetry"];
        let mut tables = vec![&self.pyproject["tool"]["uv"]["sources"], &poetry["dependencies"]];
        tables.extend(values(&poetry["group"]).map(|group| &group["dependencies"]));
        let copied = tables.into_iter().flat_map(values).filter(|it| it["editable"] != true && it["develop"] != true);
        let of_pyproject = copied.filter_map(|dependency| dependency["path"].as_str());

        of_requirements.chain(of_pyproject).filter_map(|path| self.project.member(path)).collect()
    }

    fn mention(&self, package: &str) -> bool {
        self.pyproject.to_string().contains(package) || self.requirements.iter().any(|line| line.contains(package))
    }

    fn name_index(&self) -> bool {
        let tool = &self.pyproject["tool"];
        let settings = [&tool["uv"]["index"], &tool["uv"]["index-url"], &tool["poetry"]["source"]];
        let is_index_option = |line: &String| line.starts_with("-i") || line.contains("index-url");
        settings.iter().any(|setting| !setting.is_null()) || self.requirements.iter().any(is_index_option)
    }
}

/// Whether a requirements file is for the program or its tests, unlike `requirements-docs.txt`.
fn is_for_tests(path: &str) -> bool {
    let mut words = path.split(['/', '-', '_', '.']);
    words.all(|word| matches!(word, "requirements" | "txt" | "base" | "local") || FOR_TESTS.contains(&word))
}

fn keys_for_tests(table: &Value) -> Vec<&'static str> {
    FOR_TESTS.into_iter().filter(|name| !table[name].is_null()).collect()
}

fn values(table: &Value) -> impl Iterator<Item = &Value> {
    table.as_object().into_iter().flat_map(Map::values)
}

fn has_extension(path: &str, extension: &str) -> bool {
    Path::new(path).extension().is_some_and(|found| found == extension)
}

/// Repeats a flag for each value, with a space in front: ` -r a.txt -r b.txt`.
fn flags(flag: &str, values: &[&str]) -> String {
    let mut text = String::new();
    for value in values {
        let _ = write!(text, " {flag} {}", in_shell(value));
    }
    text
}
