//! Node projects, with npm, pnpm or Yarn. The test step repeats the scripts that build the project.

use serde_json::{Map, Value};

use super::{Project, Recipe, version_numbers};
use crate::failure::Failure;
use crate::render::format::in_shell;

/// The release with long-term support, for projects that name no version.
const DEFAULT_MAJOR: u32 = 24;

/// The names that `.nvmrc` may use for releases, as in `lts/iron`.
const CODE_NAMES: [(&str, u32); 5] = [("gallium", 16), ("hydrogen", 18), ("iron", 20), ("jod", 22), ("krypton", 24)];

/// The scripts that an installation runs, in their order. They often build the package.
const INSTALL_SCRIPTS: [&str; 4] = ["install", "postinstall", "prepublish", "prepare"];

const MANIFESTS: [&str; 10] = [
    "package.json",
    "package-lock.json",
    "npm-shrinkwrap.json",
    "pnpm-lock.yaml",
    "pnpm-workspace.yaml",
    "yarn.lock",
    ".npmrc",
    ".yarnrc",
    ".yarnrc.yml",
    "*.patch",
];

/// Only the installation compiles a native addon.
const ADDON_SOURCES: [&str; 5] = ["*.gyp", "*.c", "*.cc", "*.cpp", "*.h"];

/// A package manager, and the commands that install it and then the project's packages.
struct PackageManager {
    program: &'static str,
    install: Vec<String>,
}

pub(super) fn recipe(project: &Project) -> Result<Recipe, Failure> {
    let package = project.json("package.json")?;
    let PackageManager { program, install } = package_manager(project, &package)?;
    let builds = INSTALL_SCRIPTS.into_iter().chain(["build"]).filter(|script| has_script(&package, script));
    let run = |script| match script {
        // A plain `run` would also start `preinstall`, which may need the network, and `postinstall` a second time.
        "install" => Some("npm run --ignore-scripts install".to_owned()),
        "prepublish" if program == "pnpm" => None, // its installation does not run that script
        _ => Some(format!("{program} run {script}")),
    };
    let mut cache_files = project.patterns(&MANIFESTS);
    if project.has("binding.gyp") {
        cache_files.extend(project.patterns(&ADDON_SOURCES));
    }
    cache_files.extend(installed_sources(project, &package));
    let mut settings = Vec::new();
    for file in [".npmrc", ".yarnrc", ".yarnrc.yml"] {
        settings.extend(project.lines(file)?);
    }
    Ok(Recipe {
        name: "node",
        image: format!("node:{}", major_version(project, &package)?),
        cache_files,
        install,
        test: builds.chain(["test"]).filter_map(run).collect(),
        no_tests: (!has_script(&package, "test")).then_some("package.json has no script `test`"),
        index_variables: &["NPM_CONFIG_REGISTRY", "npm_config_registry", "YARN_NPM_REGISTRY_SERVER"],
        names_index: settings.iter().any(|line| !line.starts_with(';') && line.to_lowercase().contains("registry")),
        ..Recipe::default()
    })
}

/// The placeholder that `npm init` writes does not count.
fn has_script(package: &Value, name: &str) -> bool {
    package["scripts"][name].as_str().is_some_and(|script| !script.contains("no test specified"))
}

/// npm installs the other package managers, because Corepack ignores npm's registry and is not part of Node since 25.
fn package_manager(project: &Project, package: &Value) -> Result<PackageManager, Failure> {
    let is_npm_locked = project.has("package-lock.json") || project.has("npm-shrinkwrap.json");
    // A lock file decides, because Corepack adds `packageManager` to projects of any package manager.
    let is_unlocked = !(is_npm_locked || project.has("pnpm-lock.yaml") || project.has("yarn.lock"));
    // The field looks like `pnpm@9.1.0+sha512.…`.
    let field = package["packageManager"].as_str().unwrap_or_default();
    let pinned = |prefix: &str| field.strip_prefix(prefix)?.split('+').next();
    let through_npm = |program, release: String, install: &str| {
        // `--force` replaces the Yarn that Node's image has.
        let setup = format!("npm install --global --force {}", in_shell(&release));
        PackageManager { program, install: vec![setup, install.to_owned()] }
    };
    if project.has("pnpm-lock.yaml")
        || (is_unlocked && (project.has("pnpm-workspace.yaml") || pinned("pnpm@").is_some()))
    {
        let lock = project.lines("pnpm-lock.yaml")?;
        let format = lock.iter().find_map(|line| line.strip_prefix("lockfileVersion")).unwrap_or_default();
        let reader = match version_numbers(format)[..] {
            [5, ..] => "7",
            [6, ..] => "8",
            _ => "10",
        };
        let release = format!("pnpm@{}", pinned("pnpm@").unwrap_or(reader));
        let frozen = if project.has("pnpm-lock.yaml") { "--frozen-lockfile" } else { "--no-frozen-lockfile" };
        return Ok(through_npm("pnpm", release, &format!("pnpm install {frozen}")));
    }
    let has_lock = project.has("yarn.lock");
    if has_lock || (is_unlocked && pinned("yarn@").is_some()) {
        // Since version 2, Yarn has another lock format, another package and other flags.
        let pins_modern = pinned("yarn@").is_some_and(|version| version_numbers(version).first() > Some(&1));
        return Ok(if pins_modern || project.text("yarn.lock")?.contains("__metadata:") {
            let release = format!("@yarnpkg/cli-dist@{}", pinned("yarn@").unwrap_or("4"));
            through_npm(
                "yarn",
                release,
                if has_lock { "yarn install --immutable" } else { "yarn install --no-immutable" },
            )
        } else {
            let release = format!("yarn@{}", pinned("yarn@").unwrap_or("1"));
            through_npm("yarn", release, if has_lock { "yarn install --frozen-lockfile" } else { "yarn install" })
        });
    }
    let install = if is_npm_locked { "npm ci" } else { "npm install" };
    Ok(PackageManager { program: "npm", install: vec![install.to_owned()] })
}

/// The directories that only the installation copies or builds: `file:` dependencies, and the packages of a workspace
/// that have an install script.
fn installed_sources(project: &Project, package: &Value) -> Vec<String> {
    let mut dirs = file_dependencies(project, ".", package);
    if !package["workspaces"].is_null() || project.has("pnpm-workspace.yaml") {
        for dir in project.dirs_with("package.json") {
            // A package.json that is not valid may be a test's fixture.
            let member = project.json(&format!("{dir}/package.json")).unwrap_or_default();
            dirs.extend(file_dependencies(project, dir, &member));
            dirs.extend(INSTALL_SCRIPTS.iter().any(|script| has_script(&member, script)).then(|| dir.to_owned()));
        }
    }
    dirs
}

fn file_dependencies(project: &Project, dir: &str, package: &Value) -> Vec<String> {
    let tables = ["dependencies", "devDependencies"].into_iter().filter_map(|table| package[table].as_object());
    let paths = tables.flat_map(Map::values).filter_map(|version| version.as_str()?.strip_prefix("file:"));
    paths.filter(|path| !path.starts_with('/')).filter_map(|path| project.member(&format!("{dir}/{path}"))).collect()
}

fn major_version(project: &Project, package: &Value) -> Result<u32, Failure> {
    let major_of = |text: &str| version_numbers(text).first().copied();
    let named = [project.lines(".nvmrc")?, project.lines(".node-version")?].concat();
    let from_file = named.first().and_then(|name| {
        let code_name = CODE_NAMES.iter().find(|(code_name, _)| name.to_lowercase().ends_with(code_name));
        code_name.map(|(_, major)| *major).or_else(|| major_of(name))
    });
    // A range looks like `^18 || >=20`.
    let newest_allowed = |range: &str| {
        let is_open = range.contains('>') && !range.contains('<');
        major_of(range).map(|oldest| if is_open { oldest.max(DEFAULT_MAJOR) } else { oldest })
    };
    let ranges = package["engines"]["node"].as_str().unwrap_or_default().split("||");
    let from_engines = ranges.filter(|range| !range.trim().starts_with('<')).filter_map(newest_allowed).max();
    Ok(from_file.or(from_engines).unwrap_or(DEFAULT_MAJOR))
}
