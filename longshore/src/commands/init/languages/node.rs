//! Node projects, with npm, pnpm or Yarn.

use serde_json::{Map, Value};

use super::{Prefetch, Project, Recipe, version_numbers};
use crate::failure::Failure;
use crate::render::format::in_shell;

/// The release with long-term support, for projects that name no version.
const DEFAULT_MAJOR: u32 = 24;

/// The names that `.nvmrc` may use for releases, as in `lts/iron`.
const CODE_NAMES: [(&str, u32); 5] = [("gallium", 16), ("hydrogen", 18), ("iron", 20), ("jod", 22), ("krypton", 24)];

/// The scripts whose names begin like this are checks.
const CHECK_SCRIPTS: [&str; 6] = ["lint", "check", "typecheck", "type-check", "test:", "e2e"];

/// The project's own scripts must not run in the prefetch. Its dependencies' scripts must: with `--ignore-scripts`,
/// Yarn would cache a dependency from Git without building it, and no browser or binary would be cached.
const REMOVE_SCRIPTS: &str = r"find . -name package.json -exec node -e 'for (const file of process.argv.slice(1))
  try { fs.writeFileSync(file, JSON.stringify({ ...require(file), scripts: undefined })) } catch { }' {} +";

/// Runs a script in each member after the members that it depends on. Yarn 2 and 3 have `workspaces foreach` only with
/// a plugin, and that command either ignores `devDependencies` or fails if they form a cycle.
const IN_EACH_YARN_MEMBER: &str = r#"yarn workspaces list --json --verbose | node -e '
  const members = fs.readFileSync(0, "utf8").trim().split("\n").map(line => JSON.parse(line)), name = process.argv[1]
  function run(dir) {
    const member = members.find(it => it.location == dir)
    if (member.isVisited) return
    member.isVisited = true
    member.workspaceDependencies.forEach(run)
    const { scripts = {} } = require(path.resolve(dir, "package.json"))
    if (scripts[name] && !scripts[name].includes("no test specified"))
      child_process.execFileSync("yarn", ["run", name], { cwd: dir, stdio: "inherit" })
  }
  members.forEach(it => run(it.location))'"#;

struct PackageManager {
    program: &'static str,
    /// The npm package that has the program, unless the image has it.
    release: Option<String>,
    /// The files beside `package.json` that an installation reads.
    files: &'static str,
    install: String,
    prefetch: String,
    /// Runs a script, whose name follows, in each package of the workspace that has it.
    in_each_member: &'static str,
}

pub(super) fn recipe(project: &Project) -> Result<Recipe, Failure> {
    let package = project.json("package.json")?;
    let manager = package_manager(project, &package)?;
    let is_workspace = !package["workspaces"].is_null() || project.has("pnpm-workspace.yaml");
    let dirs = if is_workspace { project.dirs_with("package.json") } else { Vec::new() };
    // A package.json that is not valid may be a test's fixture.
    let members: Vec<Value> = dirs.iter().filter_map(|dir| project.json(&format!("{dir}package.json")).ok()).collect();
    let run = |script: &str| {
        if has_script(&package, script) {
            return Some(format!("{} run {script}", manager.program));
        }
        members.iter().any(|it| has_script(it, script)).then(|| format!("{} {script}", manager.in_each_member))
    };

    // The sources include the packages of the user's machine if Git does not ignore them.
    let remove = (!project.tracks("node_modules")).then(|| "rm -rf node_modules".to_owned());
    let tests = run("test").unwrap_or_else(|| format!("{} run test", manager.program));
    let has_parts = is_workspace || package.to_string().contains("\"file:");
    let manifests = if has_parts { "**/package.json" } else { "package.json" };
    let mut settings = Vec::new();
    for file in [".npmrc", ".yarnrc", ".yarnrc.yml"] {
        settings.extend(project.lines(file)?);
    }
    // `--force` replaces the Yarn that Node's image has.
    let setup = manager.release.iter().map(|release| format!("npm install --global --force {}", in_shell(release)));
    Ok(Recipe {
        image: format!("node:{}", major_version(project, &package)?),
        setup: setup.collect(),
        prefetch: Some(Prefetch {
            files: vec![project.pattern(manifests), project.pattern(manager.files)],
            commands: vec![manager.prefetch.clone()],
        }),
        test: [remove, Some(manager.install.clone()), run("build"), Some(tests)].into_iter().flatten().collect(),
        no_tests: run("test").is_none().then_some("package.json has no script `test`"),
        left_out: other_checks(project, &package).into_iter().collect(),
        covers_subdirs: is_workspace,
        index_variables: &["NPM_CONFIG_REGISTRY", "npm_config_registry", "YARN_NPM_REGISTRY_SERVER"],
        names_index: settings.iter().any(|line| !line.starts_with(';') && line.to_lowercase().contains("registry")),
        ..Recipe::default()
    })
}

/// The placeholder that `npm init` writes does not count.
fn has_script(package: &Value, name: &str) -> bool {
    package["scripts"][name].as_str().is_some_and(|script| !script.contains("no test specified"))
}

/// Names the scripts that look like checks, and that the script `test` does not mention.
fn other_checks(project: &Project, package: &Value) -> Option<String> {
    let scripts = &package["scripts"];
    let tests = ["pretest", "test", "posttest"].map(|name| scripts[name].as_str().unwrap_or_default()).join(" ");
    let names = scripts.as_object().into_iter().flat_map(Map::keys).map(String::as_str);
    let checks = names.filter(|name| CHECK_SCRIPTS.iter().any(|start| name.starts_with(start)));
    let others: Vec<&str> = checks.filter(|name| !tests.split(' ').any(|word| word == *name)).collect();
    let file = project.in_repository("package.json");
    (!others.is_empty()).then(|| format!("the scripts of {file}: {}", others.join(", ")))
}

/// npm installs the other package managers, because Corepack ignores npm's registry and is not part of Node since 25.
fn package_manager(project: &Project, package: &Value) -> Result<PackageManager, Failure> {
    let is_npm_locked = project.has("package-lock.json") || project.has("npm-shrinkwrap.json");
    // A lock file decides, because Corepack adds `packageManager` to projects of any package manager.
    let is_unlocked = !(is_npm_locked || project.has("pnpm-lock.yaml") || project.has("yarn.lock"));
    // The field looks like `pnpm@9.1.0+sha512.…`.
    let field = package["packageManager"].as_str().unwrap_or_default();
    let pinned = |prefix: &str| field.strip_prefix(prefix)?.split(|c: char| c == '+' || c.is_control()).next();
    if project.has("pnpm-lock.yaml")
        || (is_unlocked && (project.has("pnpm-workspace.yaml") || pinned("pnpm@").is_some()))
    {
        return pnpm(project, pinned("pnpm@"));
    }
    if project.has("yarn.lock") || (is_unlocked && pinned("yarn@").is_some()) {
        return yarn(project, pinned("yarn@"));
    }
    let lock = if project.has("npm-shrinkwrap.json") { "npm-shrinkwrap.json" } else { "package-lock.json" };
    let install = format!("if [ -f {lock} ]; then npm ci --no-audit; else npm install --no-audit; fi");
    Ok(PackageManager {
        program: "npm",
        release: None,
        files: "{package-lock.json,npm-shrinkwrap.json,.npmrc}",
        prefetch: format!("{REMOVE_SCRIPTS}\n{install}"),
        install,
        in_each_member: "npm --workspaces --if-present run",
    })
}

fn pnpm(project: &Project, pinned: Option<&str>) -> Result<PackageManager, Failure> {
    let lock = project.lines("pnpm-lock.yaml")?;
    let format = lock.iter().find_map(|line| line.strip_prefix("lockfileVersion")).unwrap_or_default();
    let reader = match version_numbers(format)[..] {
        [5, ..] => "7",
        [6, ..] => "8",
        _ => "10",
    };
    Ok(PackageManager {
        program: "pnpm",
        release: Some(format!("pnpm@{}", pinned.unwrap_or(reader))),
        files: "{pnpm-lock.yaml,pnpm-workspace.yaml,.pnpmfile.cjs,.npmrc,patches}",
        // Because a step has `CI=true`, pnpm insists on the lock file if there is one.
        install: "pnpm install".to_owned(),
        // pnpm would cache what a dependency's script has made of the incomplete project.
        prefetch: "pnpm install --ignore-scripts".to_owned(),
        in_each_member: "pnpm --recursive run",
    })
}

fn yarn(project: &Project, pinned: Option<&str>) -> Result<PackageManager, Failure> {
    // Since version 2, Yarn has another lock format, another package and other flags.
    let pins_modern = pinned.is_some_and(|version| version_numbers(version).first() > Some(&1));
    let lock = project.text("yarn.lock")?;
    if pins_modern || lock.contains("__metadata:") {
        return Ok(modern_yarn(pinned.filter(|_| pins_modern).unwrap_or_else(|| writer_of(&lock))));
    }
    let install = "yarn install --frozen-lockfile";
    Ok(PackageManager {
        program: "yarn",
        release: Some(format!("yarn@{}", pinned.unwrap_or("1"))),
        files: "{yarn.lock,.yarnrc,.npmrc}",
        install: install.to_owned(),
        prefetch: format!("{REMOVE_SCRIPTS}\n{install}"),
        // Yarn 1 fails for a package that lacks the script.
        in_each_member: "npm --workspaces --if-present run",
    })
}

fn modern_yarn(version: &str) -> PackageManager {
    // The package lacks the last release of Yarn 2.
    let (version, skip_builds) = if version_numbers(version).first() == Some(&2) {
        ("2", "--skip-builds")
    } else {
        (version, "--mode=skip-build")
    };
    PackageManager {
        program: "yarn",
        release: Some(format!("@yarnpkg/cli-dist@{version}")),
        files: "{yarn.lock,.yarnrc.yml,.yarn/releases,.yarn/plugins,.yarn/patches,patches}",
        install: "if [ -f yarn.lock ]; then yarn install --immutable; else yarn install --no-immutable; fi".to_owned(),
        // The cache also gets the project's own `file:` dependencies, of which the prefetch has only the manifests.
        prefetch: format!("yarn install --no-immutable {skip_builds} || true\nrm -f ~/.yarn/berry/cache/*-file-*"),
        in_each_member: IN_EACH_YARN_MEMBER,
    }
}

/// The releases of Yarn that write a lock file's format. Others would rewrite the file, which fails the installation.
fn writer_of(lock: &str) -> &'static str {
    let metadata = lock.split_once("__metadata:").unwrap_or_default().1.split("\n\n").next().unwrap_or_default();
    let number = |key: &str| version_numbers(metadata.split_once(key)?.1).first().copied();
    match (number("version:"), number("cacheKey:")) {
        (Some(4), Some(8)) => "3.0",
        (Some(4), _) => "2",
        (Some(5), _) => "3.1",
        (Some(6), _) => "3",
        (Some(8), _) => "4.0 - 4.13",
        (Some(9), _) => "4.14",
        _ => "4",
    }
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
