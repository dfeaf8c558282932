"""`longshore init && longshore run`, with each language's real tools."""

import json

import pytest

from . import projects

LANGUAGES = [
    pytest.param(projects.NPM, id="npm", marks=pytest.mark.short),
    pytest.param(projects.CARGO, id="cargo"),
    pytest.param(projects.GO, id="go"),
    pytest.param(projects.PIP, id="pip"),
    pytest.param(projects.MAVEN, id="maven"),
]

OTHER_TOOLS = [
    pytest.param(projects.PREPARE, id="npm-prepare"),
    pytest.param(projects.PNPM, id="pnpm"),
    pytest.param(projects.YARN_1, id="yarn-1"),
    pytest.param(projects.YARN_4, id="yarn-4"),
    pytest.param(projects.UV, id="uv"),
    pytest.param(projects.POETRY, id="poetry"),
    pytest.param(projects.REQUIREMENTS, id="requirements"),
    pytest.param(projects.SETUP_PY, id="setup-py"),
    pytest.param(projects.SETUP_CFG, id="setup-cfg"),
    pytest.param(projects.GRADLE, id="gradle"),
]


def pass_and_then_fail_without_downloading(user, project):
    user.check_out(project)
    user.init()
    first = user.run()
    assert (first.code, first.total) == (0, 121) and first.has_fetched("prices")

    user.set_fee(100)
    user.write(".", {"NEWS": "a new file\n"})
    broken = user.run()
    assert (broken.code, broken.total) == (1, 220) and broken.has_reused("prices")


@pytest.mark.parametrize("project", LANGUAGES)
def test_only_a_new_dependency_is_downloaded(user, project):
    pass_and_then_fail_without_downloading(user, project)

    user.set_fee(1)
    user.edit(project.manifest, r"(prices\D+)1\.0\.0", r"\g<1>1.1.0")
    user.lock()
    upgraded = user.run()
    assert (upgraded.code, upgraded.total, upgraded.is_cached) == (0, 126, False) and upgraded.has_fetched("prices")

    (user.home / project.source).unlink()
    deleted = user.run()
    assert (deleted.code, deleted.total) == (1, None) and deleted.has_reused("prices")


@pytest.mark.parametrize("project", OTHER_TOOLS)
def test_an_edit_downloads_nothing_with_other_tools(user, project):
    pass_and_then_fail_without_downloading(user, project)


def test_a_project_without_an_index_of_its_own_needs_only_the_internet(user):
    user.check_out(projects.NPM, private_index=False)
    user.init()
    run = user.run()
    assert (run.code, run.total) == (0, 121)
    assert run.ended.observed("install") == {"reached": ["packages.test:8080"]}


def test_cmake_builds_the_tests_that_an_option_switches_on(user):
    user.check_out(projects.CMAKE)
    user.init()
    assert user.run().code == 0
    user.set_fee(100)
    assert "1 tests failed out of 1" in user.run().test_log


def test_projects_in_subdirectories_each_get_their_steps(user):
    files = projects.CARGO.files_in("back end") | projects.NPM.files_in("frontend")
    user.check_out(projects.NPM.but(files, without=projects.NPM.files, lock="", leftovers={}))
    user.init("node", "rust")
    assert user.run().code == 0

    user.set_fee(100, "back end/src/fee.rs")
    run = user.run()
    assert (run.ended.outcome("test-back-end"), run.ended.outcome("test-frontend")) == ("failed", "passed")
    assert run.has_reused("prices")

    user.set_fee(1, "back end/src/fee.rs")
    (user.home / "frontend").rename(user.home / "web")
    assert user.run().code == 1


def test_the_pipeline_for_other_tools_fails_until_it_is_filled_in(user):
    user.check_out(projects.CMAKE.but({}, without=["CMakeLists.txt"]))
    user.init()
    assert "Replace this line" in user.run().test_log
    user.edit(".longshore/ci.yaml", r"echo 'Replace.*\n +exit 1", "cc sum.c && ./a.out")
    assert user.run().code == 0


def test_a_package_that_pip_has_copied_is_installed_again_after_an_edit(user):
    library = {name: text for name, text in projects.PIP.files_in("lib").items() if "tests/" not in name}
    without = [name.removeprefix("lib/") for name in library]
    user.check_out(projects.PIP.but(library | {"requirements.txt": "./lib\n"}, without))
    user.init()
    assert user.run().total == 121
    user.set_fee(100, "lib/src/shop/fee.py")
    broken = user.run()
    assert (broken.code, broken.total) == (1, 220)


def test_a_workspace_package_that_only_the_installation_builds_is_built_again_after_an_edit(user):
    root = projects.PACKAGE | {"workspaces": ["fees"]}
    member = {"name": "fees", "version": "1.0.0", "main": "built.js", "scripts": {"prepare": "cp fee.js built.js"}}
    files = {"package.json": json.dumps(root), "src/fee.js": 'module.exports = require("fees");\n'}
    files |= {"fees/package.json": json.dumps(member), "fees/fee.js": "exports.FEE = 1;\n"}
    user.check_out(projects.NPM.but(files, lock=""))
    user.init()
    assert user.run().total == 121
    user.set_fee(100, "fees/fee.js")
    broken = user.run()
    assert (broken.code, broken.total) == (1, 220) and broken.has_reused("prices")


@pytest.mark.parametrize("version", projects.MODERN_YARNS)
def test_a_yarn_workspace_without_scripts_of_its_own_builds_and_tests_its_members_in_order(user, version):
    fees = {"name": "fees", "version": "1.0.0", "main": "built.js", "scripts": {"build": "cp fee.js built.js"}}
    app = projects.PACKAGE | {"devDependencies": {"fees": "workspace:*"}}
    app["scripts"] = app["scripts"] | {"build": "node src/fee.js && mkdir -p dist && cp src/*.js dist/"}
    files = projects.NPM.files_in("app") | {"app/package.json": json.dumps(app)}
    files |= {"app/src/fee.js": 'module.exports = require("fees");\n', "fees/fee.js": "exports.FEE = 1;\n"}
    files |= {"fees/package.json": json.dumps(fees), "package.json": json.dumps({"workspaces": ["app", "fees"]})}
    # Yarn 2 does not know `node:test`.
    test = 'const { total } = require("./dist/shop");\nconsole.log("total", total);\nprocess.exit(+(total > 200));\n'
    files["app/shop.test.js"] = test
    lock = f"npm install --global @yarnpkg/cli-dist@{version} && yarn install"
    user.check_out(projects.YARN_4.but(files, without=["shop.test.js", "src/shop.js", "src/fee.js"], lock=lock))
    user.init()
    first = user.run()
    assert (first.code, first.total) == (0, 121)
    user.set_fee(100, "fees/fee.js")
    broken = user.run()
    assert (broken.code, broken.total) == (1, 220) and broken.has_reused("prices")


def test_a_failure_in_any_module_of_a_go_workspace_fails_the_run(user):
    files = projects.GO.files_in("a")
    files |= {"b/go.mod": "module packages.test/b\n", "b/b.go": "package b\n", "unused/go.mod": "module unused\n"}
    files |= {"tools/go.mod": "module tools\n", "tools/tools.go": "//go:build tools\n\npackage tools\n"}
    files |= {"go.work": "go 1.19\n\nuse (\n\t./tools\n\t./a\n\t./b // small\n\t// ./unused\n)\n"}
    files |= {"unused/unused.go": "package unused\n"}
    user.check_out(projects.GO.but(files, without=projects.GO.files, lock="cd a && go mod tidy"))
    user.init()
    assert user.run().code == 0
    user.set_fee(100, "a/fee.go")
    broken = user.run()
    assert (broken.code, broken.total) == (1, 220) and broken.has_reused("prices")


def test_vendored_go_packages_are_not_compiled_again(user):
    user.check_out(projects.GO.but({}, lock="go mod tidy && go mod vendor"))
    user.init()
    run = user.run()
    assert (run.code, run.downloads) == (0, []) and "packages.test/shop.test" in run.compiled
    assert "packages.test/prices" not in run.compiled
