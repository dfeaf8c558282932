//! Python projects, with pip, tox, uv or Poetry. Each commit gets a new virtual environment. The prefetch fills the
//! package manager's cache, and discards its own environment.
//!
//! [`manifests`] finds out what the tests need, and [`version`] chooses the version of Python.

mod manifests;
mod version;

use std::fmt::Write as _;

use self::manifests::Manifests;
use super::super::project::as_pattern;
use super::{Prefetch, Project, Recipe};
use crate::failure::Failure;
use crate::render::format::in_shell;

const JUNIT_FILE: &str = "/tmp/junit.xml";

/// The tox environment of the image's Python, such as `py313`.
const CHOOSE_TOX_ENV: &str = r#"env=py$(python -c 'import sys; print(*sys.version_info[:2], sep="")')"#;

/// The build plugins that take the package's version from Git's tags.
const VERSION_PLUGINS: [&str; 5] =
    ["setuptools_scm", "setuptools-scm", "hatch-vcs", "versioningit", "dynamic-versioning"];

/// The prefetch cannot build the project without its sources. It installs a package that has only the project's
/// dependencies instead. These are that package's `setup.py`, for each place where a project can declare them. The
/// package has the project's name, so that an extra which requires another is not looked up in the index.
const STUB_OF_PYPROJECT: &str = r#"from setuptools import setup
from setuptools.config.pyprojecttoml import load_file
project = load_file("../pyproject.toml")["project"]
extras = project.get("optional-dependencies", {})
setup(name=project["name"], install_requires=project.get("dependencies"), extras_require=extras)"#;

const STUB_OF_SETUP_CFG: &str = r#"from setuptools import setup
from setuptools.config.setupcfg import read_configuration
file = read_configuration("../setup.cfg", ignore_option_errors=True)
keys = {**file["metadata"], **file["options"]}
setup(**{key: keys[key] for key in ["name", "install_requires", "extras_require"] if key in keys})"#;

const STUB_OF_SETUP_PY: &str = r#"import ast, contextlib, setuptools
nodes, literals = list(ast.walk(ast.parse(open("../setup.py", "rb").read()))), {}
variables = {getattr(it.targets[0], "id", ""): it.value for it in nodes if isinstance(it, ast.Assign)}
for it in nodes:
    if isinstance(it, ast.keyword) and it.arg in {"name", "install_requires", "extras_require"} - {*literals}:
        with contextlib.suppress(ValueError):
            literals[it.arg] = ast.literal_eval(variables.get(getattr(it.value, "id", None), it.value))
setuptools.setup(**literals)"#;

/// Deletes the lines of a requirements file that name a directory of the project.
const REMOVE_PATHS: &str = r"sed -i -E '/^(-e *|--editable[ =])?(\.|file:)|@ *file:/d'";

#[derive(Clone, Copy, PartialEq)]
enum Installer {
    Pip,
    Uv,
    Poetry,
}

/// The commands that fill an active environment.
#[derive(Default)]
struct Installation {
    /// For the tests: installs the project and all that its tests need.
    complete: Vec<String>,
    /// For the prefetch: installs only other people's packages.
    dependencies: Vec<String>,
}

pub(super) fn recipe(project: &Project) -> Result<Recipe, Failure> {
    let manifests = Manifests::read(project)?;
    let installer = installer(&manifests);
    let uses_django_runner = project.has("manage.py") && !manifests.require_pytest();
    let Installation { mut complete, mut dependencies } = match installer {
        Installer::Pip => with_pip(&manifests),
        Installer::Uv => with_uv(&manifests),
        Installer::Poetry => with_poetry(&manifests),
    };
    let pip = if installer == Installer::Uv { "uv pip" } else { "pip" };
    if !uses_django_runner && !manifests.require_pytest() {
        complete.push(format!("{pip} install pytest"));
        dependencies.push(format!("{pip} install pytest"));
    }
    let for_build = manifests.build_requirements();
    if manifests.is_package() && installer != Installer::Poetry && !for_build.is_empty() {
        // A build has an environment of its own, which gets the newest versions.
        dependencies.push(format!("{pip} install --target ./.build{}", words("", &for_build)));
    }
    // tox's own run also installs the project as tox is told to, and sets its variables.
    let runs_tox = manifests.has_tox_tests && installer == Installer::Pip;
    let has_report = !runs_tox && !uses_django_runner;
    let test = if runs_tox {
        vec![CHOOSE_TOX_ENV.to_owned(), "tox run -e $env --workdir ~/tox".to_owned()]
    } else {
        let pytest = format!("python -m pytest --junitxml={JUNIT_FILE}");
        complete.push(if uses_django_runner { "python manage.py test".to_owned() } else { pytest });
        [vec![environment(&manifests)], complete].concat()
    };

    let mut commands = Vec::new();
    if manifests.required_paths().next().is_some() && !manifests.requirements_read.is_empty() {
        commands.push(format!("{REMOVE_PATHS}{}", words("", &manifests.requirements_read)));
    }
    commands.push(scratch_environment(&manifests));
    commands.extend(dependencies);
    let plugins = for_build.concat() + &project.text_for_guess("setup.py") + &project.text_for_guess("setup.cfg");
    Ok(Recipe {
        image: format!("python:{}", version::choose(project, &manifests.pyproject)?),
        setup: tools(&manifests, installer),
        prefetch: Some(Prefetch { files: cache_files(&manifests, installer), commands }),
        test,
        junit_files: has_report.then_some(JUNIT_FILE),
        no_tests: (!manifests.has_tests()).then_some("no Python file has `test` in its path"),
        left_out: manifests.other_checks(),
        covers_subdirs: manifests.covers_subdirs(),
        needs_history: VERSION_PLUGINS.iter().any(|plugin| plugins.contains(plugin)),
        index_variables: &[
            "PIP_INDEX_URL",
            "PIP_EXTRA_INDEX_URL",
            "PIP_TRUSTED_HOST",
            "UV_DEFAULT_INDEX",
            "UV_INDEX_URL",
        ],
        names_index: manifests.name_index(),
        ..Recipe::default()
    })
}

fn installer(manifests: &Manifests) -> Installer {
    let (project, pyproject) = (manifests.project, &manifests.pyproject);
    // pip does not read these settings, and would take a member of the workspace from the index.
    let has = |key: &str| !pyproject["tool"]["uv"][key].is_null();
    let needs_uv =
        has("workspace") || (pyproject["project"].is_object() && (has("sources") || has("dev-dependencies")));
    let uses_poetry = project.has("poetry.lock") || pyproject["tool"]["poetry"].is_object();
    if project.has("uv.lock") || (needs_uv && !uses_poetry) {
        Installer::Uv
    } else if uses_poetry {
        Installer::Poetry
    } else {
        Installer::Pip
    }
}

/// Each tool gets its own environment, so that its dependencies are not available to the project.
fn tools(manifests: &Manifests, installer: Installer) -> Vec<String> {
    let used =
        [("uv", installer == Installer::Uv), ("poetry", installer == Installer::Poetry), ("tox", manifests.uses_tox)];
    let install = |name| {
        let venv = format!("/opt/{name}");
        format!("python -m venv {venv}\n{venv}/bin/pip install {name}\nln -sf {venv}/bin/{name} /usr/local/bin")
    };
    used.into_iter().filter(|(_, is_used)| *is_used).map(|(name, _)| install(name)).collect()
}

/// The commands that create and activate the environment of the tests. It is outside the sources, where it cannot
/// collide with an environment from the user's machine.
fn environment(manifests: &Manifests) -> String {
    let of_tox = format!("{CHOOSE_TOX_ENV}\ntox devenv -e $env --workdir ~/tox");
    let create = if manifests.uses_tox { &of_tox } else { "python -m venv" };
    format!("{create} ~/venv\n. ~/venv/bin/activate")
}

/// The same for the prefetch. It needs the same pip as the tests, because the format of pip's cache has changed.
fn scratch_environment(manifests: &Manifests) -> String {
    if manifests.uses_tox {
        let create = "tox run -e $env --workdir .tox --notest --skip-pkg-install || true";
        return format!("{CHOOSE_TOX_ENV}\n{create}\n. .tox/$env/bin/activate");
    }
    "python -m venv .venv\n. .venv/bin/activate".to_owned()
}

fn with_pip(manifests: &Manifests) -> Installation {
    let mut commands = Vec::new();
    if !manifests.groups.is_empty() {
        commands.push("pip install 'pip>=25.1'".to_owned()); // the first release with `--group`
    }
    let wanted = words("-r ", &manifests.requirements_files) + &words("--group ", &manifests.groups);
    // Without the project's other packages, pip could take a stranger's package of the same name. That must not run.
    let has_other_packages = manifests.required_paths().any(|path| path != "." && !path.starts_with(".["));
    let fetch = if has_other_packages { "pip download --only-binary :all:" } else { "pip install" };
    let mut installation = Installation { complete: commands.clone(), dependencies: commands };
    if !wanted.is_empty() {
        installation.complete.push(format!("pip install{wanted}"));
        installation.dependencies.push(format!("{fetch}{wanted}"));
    }
    if !manifests.is_package() {
        return installation;
    }
    let with_extras = |dir: &str| match manifests.extras.join(",") {
        extras if extras.is_empty() => dir.to_owned(),
        extras => in_shell(&format!("{dir}[{extras}]")),
    };
    // The project comes last, so that it replaces a copy of itself that a requirements file has installed.
    if !manifests.extras.is_empty() || !manifests.tox_installs_project() {
        installation.complete.push(format!("pip install -e {}", with_extras(".")));
    }
    let stub = if manifests.pyproject["project"].is_object() {
        STUB_OF_PYPROJECT
    } else if manifests.project.text_for_guess("setup.cfg").contains("_require") || !manifests.project.has("setup.py") {
        STUB_OF_SETUP_CFG
    } else {
        STUB_OF_SETUP_PY
    };
    installation.dependencies.extend([
        "# A package that has the project's dependencies, and none of its code.".to_owned(),
        format!("mkdir stub && touch stub/pyproject.toml\ncat >stub/setup.py <<'END'\n{stub}\nEND"),
        format!("{fetch} {}{} || true", with_extras("./stub"), words("-r ", &manifests.dynamic_files)),
    ]);
    installation
}

fn with_uv(manifests: &Manifests) -> Installation {
    let mut installation = Installation::default();
    if !manifests.project.has("uv.lock") && !manifests.requirements_files.is_empty() {
        installation.complete.push(format!("uv pip install{}", words("-r ", &manifests.requirements_files)));
        installation.dependencies.clone_from(&installation.complete);
    }
    let wanted = words("--extra ", &manifests.extras) + &words("--group ", &manifests.groups);
    // Without `--python`, uv would replace the environment if `.python-version` names another release.
    let sync = format!(r#"uv sync --all-packages --active --inexact --python "$VIRTUAL_ENV"{wanted}"#);
    installation.complete.push(format!("{sync} $([ ! -f uv.lock ] || echo --locked)"));
    installation.dependencies.push(format!("{sync} --no-install-local $([ ! -f uv.lock ] || echo --frozen)"));
    installation
}

fn with_poetry(manifests: &Manifests) -> Installation {
    let wanted = words("--extras ", &manifests.extras) + &words("--with ", &manifests.poetry_groups);
    Installation {
        complete: vec![format!("poetry install{wanted}")],
        dependencies: vec![format!("poetry install --no-root --no-directory{wanted}")],
    }
}

fn cache_files(manifests: &Manifests, installer: Installer) -> Vec<String> {
    let mut patterns = vec!["{pyproject.toml,setup.py,setup.cfg,tox.ini,tox.toml,*requirements*.txt}".to_owned()];
    match installer {
        Installer::Pip => {}
        Installer::Uv => patterns.push("**/{pyproject.toml,uv.toml,uv.lock}".to_owned()),
        Installer::Poetry => patterns.push("**/{pyproject.toml,poetry.toml,poetry.lock}".to_owned()),
    }
    patterns.extend(manifests.requirements_read.iter().map(|path| as_pattern(path)));
    patterns.iter().map(|pattern| manifests.project.pattern(pattern)).collect()
}

/// Quotes each value, with a space and `flag` in front: ` -r a.txt -r b.txt`.
fn words(flag: &str, values: &[impl AsRef<str>]) -> String {
    let mut text = String::new();
    for value in values {
        let _ = write!(text, " {flag}{}", in_shell(value.as_ref()));
    }
    text
}
