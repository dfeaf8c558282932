//! Reads the files in which a Python project declares its dependencies, and selects those that its tests need.

use serde_json::{Map, Value};

use super::super::Project;
use crate::failure::Failure;

/// The names of the extras, groups and requirements files for tests.
const FOR_TESTS: [&str; 3] = ["test", "tests", "testing"];

/// The options with which a requirements file includes another.
const INCLUDE_OPTIONS: [&str; 4] = ["--requirement", "--constraint", "-r", "-c"];

/// Bounds the entries of `cache.files`, which takes at most 100.
const REQUIREMENTS_FILES_MAX: usize = 50;

pub(super) struct Manifests<'a> {
    pub(super) project: &'a Project,
    pub(super) pyproject: Value,
    /// Whether tox's settings name dependencies for the tests.
    pub(super) uses_tox: bool,
    /// Whether tox also has a command for the tests that runs in every environment.
    pub(super) has_tox_tests: bool,
    pub(super) extras: Vec<&'static str>,
    pub(super) groups: Vec<&'static str>,
    pub(super) poetry_groups: Vec<&'static str>,
    /// The requirements files to install.
    pub(super) requirements_files: Vec<&'a str>,
    /// The requirements files from which `pyproject.toml` or `setup.cfg` takes the package's dependencies.
    pub(super) dynamic_files: Vec<String>,
    /// All requirements files that an installation reads, also through tox or through another file.
    pub(super) requirements_read: Vec<String>,
    /// The lines of these files, and of tox's `deps`.
    requirements: Vec<String>,
}

impl<'a> Manifests<'a> {
    pub(super) fn read(project: &'a Project) -> Result<Self, Failure> {
        let pyproject = project.toml("pyproject.toml")?;
        let tox_deps = tox_setting(project, &pyproject, "deps")?;
        let uses_tox = !tox_deps.is_empty() || !tox_setting(project, &pyproject, "extras")?.is_empty();
        // A line such as `py39: pytest` has a condition.
        let is_test_command = |line: &String| line.contains("test") && !line.contains(": ");
        // What is named `dev` often adds linters and documentation tools, so it only counts if nothing is for tests.
        let select = |has: &dyn Fn(&str) -> bool| {
            let for_tests: Vec<&'static str> = FOR_TESTS.into_iter().filter(|name| has(name)).collect();
            if for_tests.is_empty() && !uses_tox && has("dev") { vec!["dev"] } else { for_tests }
        };
        let is_near_root = |path: &&str| path.contains("requirements") && path.matches('/').count() < 2;
        let candidates: Vec<&str> = project.files_with_extension("txt").into_iter().filter(is_near_root).collect();
        let names = select(&|name| candidates.iter().any(|path| path_words(path).any(|word| word == name)));
        let is_selected =
            |word: &str| matches!(word, "requirements" | "txt" | "base" | "local") || names.contains(&word);

        let mut manifests = Self {
            project,
            uses_tox,
            has_tox_tests: uses_tox && tox_setting(project, &pyproject, "commands")?.iter().any(is_test_command),
            extras: select(&|name| has_extra(project, &pyproject, name)),
            groups: select(&|name| !pyproject["dependency-groups"][name].is_null()),
            poetry_groups: select(&|name| !pyproject["tool"]["poetry"]["group"][name].is_null()),
            requirements_files: candidates.iter().copied().filter(|path| path_words(path).all(is_selected)).collect(),
            dynamic_files: Vec::new(),
            requirements_read: Vec::new(),
            requirements: tox_deps,
            pyproject,
        };
        // What tox installs must be gone once it is dropped from tox's settings.
        let of_tox: Vec<String> = manifests.requirements.iter().filter_map(|it| manifests.included("", it)).collect();
        manifests.requirements_files.retain(|path| !of_tox.iter().any(|included| included == path));
        manifests.dynamic_files = manifests.find_dynamic_files();
        manifests.read_requirements(of_tox)?;
        Ok(manifests)
    }

    fn find_dynamic_files(&self) -> Vec<String> {
        let dynamic = &self.pyproject["tool"]["setuptools"]["dynamic"];
        let of_hatch = &self.pyproject["tool"]["hatch"]["metadata"]["hooks"]["requirements_txt"];
        let mut paths = [strings(&dynamic["dependencies"]), strings(&of_hatch["files"])].concat();
        for name in &self.extras {
            paths.extend([dynamic, of_hatch].into_iter().flat_map(|it| strings(&it["optional-dependencies"][name])));
        }
        let of_setup_cfg = ini_setting(self.project, "setup.cfg", "options", "install_requires");
        paths.extend(of_setup_cfg.iter().filter_map(|line| line.strip_prefix("file:")).flat_map(|it| it.split(',')));
        paths.into_iter().filter_map(|path| self.project.file(path.trim())).collect()
    }

    fn read_requirements(&mut self, mut pending: Vec<String>) -> Result<(), Failure> {
        pending.extend(self.requirements_files.iter().copied().map(str::to_owned));
        pending.extend(self.dynamic_files.iter().cloned());
        while let Some(file) = pending.pop() {
            if self.requirements_read.contains(&file) || self.requirements_read.len() == REQUIREMENTS_FILES_MAX {
                continue;
            }
            let lines = self.project.lines(&file)?;
            let dir = file.rsplit_once('/').unwrap_or_default().0;
            pending.extend(lines.iter().filter_map(|line| self.included(dir, line)));
            self.requirements.extend(lines);
            self.requirements_read.push(file);
        }
        self.requirements_read.sort();
        Ok(())
    }

    /// The file that a line such as `-r base.in` includes. In tox's settings, `{toxinidir}` may come first.
    fn included(&self, dir: &str, line: &str) -> Option<String> {
        let path = INCLUDE_OPTIONS.iter().find_map(|option| line.strip_prefix(option))?;
        self.project.file(&format!("{dir}/{}", path.trim_start_matches([' ', '=']).rsplit('}').next()?))
    }

    pub(super) fn is_package(&self) -> bool {
        self.project.has("setup.py") || ["project", "build-system"].iter().any(|key| self.pyproject[key].is_object())
    }

    /// A `pyproject.toml` that only configures tools does not speak for the projects below it.
    pub(super) fn covers_subdirs(&self) -> bool {
        let tool = &self.pyproject["tool"];
        let has_dependencies = !self.requirements_files.is_empty() || tool["poetry"].is_object();
        self.is_package() || has_dependencies || tool["uv"]["workspace"].is_object()
    }

    pub(super) fn has_tests(&self) -> bool {
        let mut others =
            ["pyproject.toml", "setup.py", "requirements.txt"].map(|it| self.project.dirs_with(it)).concat();
        others.retain(|dir| !dir.is_empty() && !self.covers_subdirs());
        let is_own_test = |path: &str| path.contains("test") && !others.iter().any(|dir| path.starts_with(dir));
        self.project.files_with_extension("py").into_iter().any(is_own_test)
    }

    pub(super) fn tox_installs_project(&self) -> bool {
        let skips = |section, key| !ini_setting(self.project, "tox.ini", section, key).is_empty();
        let is_skipped = skips("tox", "skipsdist") || skips("tox", "no_package") || skips("testenv", "skip_install");
        self.uses_tox && self.project.has("tox.ini") && !is_skipped
    }

    /// What builds the project as editable.
    pub(super) fn build_requirements(&self) -> Vec<&str> {
        let build = &self.pyproject["build-system"];
        let mut names = if build.is_object() { strings(&build["requires"]) } else { vec!["setuptools", "wheel"] };
        names.retain(|name| !name.contains(char::is_control));
        names.extend((build["build-backend"] == "hatchling.build").then_some("editables"));
        names
    }

    /// Whether the selected dependencies include pytest or one of its plugins.
    pub(super) fn require_pytest(&self) -> bool {
        let (project, tool) = (&self.pyproject["project"], &self.pyproject["tool"]);
        let mut lists = vec![&project["dependencies"], &tool["uv"]["dev-dependencies"]];
        lists.extend(self.extras.iter().map(|name| &project["optional-dependencies"][name]));
        lists.extend(self.groups.iter().map(|name| &self.pyproject["dependency-groups"][name]));
        let mut tables = vec![&tool["poetry"]["dev-dependencies"]];
        tables.extend(self.poetry_groups.iter().map(|name| &tool["poetry"]["group"][name]["dependencies"]));
        let of_setup_cfg = |name: &&str| ini_setting(self.project, "setup.cfg", "options.extras_require", name);
        let lines: Vec<String> = self.extras.iter().flat_map(of_setup_cfg).chain(self.requirements.clone()).collect();

        let mut names: Vec<&str> = lists.into_iter().flat_map(strings).collect();
        names.extend(tables.into_iter().filter_map(Value::as_object).flat_map(Map::keys).map(String::as_str));
        names.extend(lines.iter().map(String::as_str));
        names.iter().any(|name| name.starts_with("pytest") && !name.starts_with("pytest-runner"))
    }

    /// The requirements that name a directory, as `-e .` does, without the option.
    pub(super) fn required_paths(&self) -> impl Iterator<Item = &str> {
        let lines = self.requirements.iter().map(|line| line.trim_start_matches("--editable").trim_start_matches("-e"));
        lines.map(|line| line.trim_start_matches([' ', '='])).filter(|it| it.starts_with('.') || it.contains("file:"))
    }

    pub(super) fn name_index(&self) -> bool {
        let tool = &self.pyproject["tool"];
        let settings = [&tool["uv"]["index"], &tool["uv"]["index-url"], &tool["poetry"]["source"]];
        let is_index_option = |line: &String| line.starts_with("-i") || line.contains("index-url");
        settings.iter().any(|setting| !setting.is_null()) || self.requirements.iter().any(is_index_option)
    }

    pub(super) fn other_checks(&self) -> Vec<String> {
        let mut files = vec!["tox.toml", "noxfile.py"];
        files.extend(self.project.text_for_guess("tox.ini").contains("[testenv").then_some("tox.ini"));
        files.extend(self.pyproject["tool"]["tox"].is_object().then_some("pyproject.toml"));
        files.retain(|file| self.project.has(file));
        let note = |file: &&str| {
            let tool = if *file == "noxfile.py" { "nox" } else { "tox" };
            format!("the other checks of {tool} in {}", self.project.in_repository(file))
        };
        files.iter().map(note).collect()
    }
}

fn has_extra(project: &Project, pyproject: &Value, name: &str) -> bool {
    let tool = &pyproject["tool"];
    let of_hatch = &tool["hatch"]["metadata"]["hooks"]["requirements_txt"];
    let setup_py = project.text_for_guess("setup.py").replace('\'', "\"");
    let tables = [&pyproject["project"], &tool["setuptools"]["dynamic"], of_hatch];
    tables.iter().any(|table| !table["optional-dependencies"][name].is_null())
        || tool["poetry"]["extras"][name].is_array()
        || !ini_setting(project, "setup.cfg", "options.extras_require", name).is_empty()
        || setup_py.split_once("extras_require").is_some_and(|(_, rest)| rest.contains(&format!("\"{name}\":")))
}

/// The entries of a setting that all of tox's test environments share, from whichever file has it.
fn tox_setting(project: &Project, pyproject: &Value, key: &str) -> Result<Vec<String>, Failure> {
    let tox_toml = project.toml("tox.toml")?;
    let of_toml = [&tox_toml, &pyproject["tool"]["tox"]].into_iter().flat_map(|it| strings(&it["env_run_base"][key]));
    let of_ini = ["tox.ini", "setup.cfg"].into_iter().flat_map(|file| ini_setting(project, file, "testenv", key));
    Ok(of_ini.chain(of_toml.map(str::to_owned)).collect())
}

/// The lines of a value in an INI file. An indented line continues the value.
fn ini_setting(project: &Project, file: &str, section: &str, key: &str) -> Vec<String> {
    let text = project.text_for_guess(file);
    let header = format!("[{section}]");
    let lines = text.lines().filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with(['#', ';']));
    let mut body = lines.skip_while(|line| !line.starts_with(&header)).skip(1).take_while(|it| !it.starts_with('['));
    let Some(first) = body.find_map(|line| line.strip_prefix(key)?.trim_start().strip_prefix(['=', ':'])) else {
        return Vec::new();
    };
    let rest = body.take_while(|line| line.starts_with([' ', '\t']));
    std::iter::once(first).chain(rest).map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

fn path_words(path: &str) -> impl Iterator<Item = &str> {
    path.split(['/', '-', '_', '.'])
}

/// All texts in a value, at any depth.
fn strings(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text],
        Value::Array(items) => items.iter().flat_map(strings).collect(),
        Value::Object(table) => table.values().flat_map(strings).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => Vec::new(),
    }
}
