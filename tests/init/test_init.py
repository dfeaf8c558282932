"""`longshore init && longshore run`, with each language's real tools."""

import json

import projects
import pytest

LANGUAGES = [
    pytest.param(projects.NPM, id="npm", marks=pytest.mark.short),
    pytest.param(projects.CARGO, id="cargo"),
    pytest.param(projects.GO, id="go"),
    pytest.param(projects.PIP, id="pip"),
]

OTHER_TOOLS = [
    pytest.param(projects.PREPARE, id="npm-prepare"),
    pytest.param(projects.PNPM, id="pnpm"),
    pytest.param(projects.YARN_1, id="yarn-1"),
    pytest.param(projects.YARN_4, id="yarn-4"),
    pytest.param(projects.UV, id="uv"),
    pytest.param(projects.POETRY, id="poetry"),
    pytest.param(projects.REQUIREMENTS, id="requirements"),
]


def pass_and_then_see_edits_without_installing(user, project):
    user.check_out(project)
    assert f"for {user.image}\n" in user.ok("init")
    first = user.run()
    assert (first.code, first.total) == (0, 121) and first.has_fetched("prices")

    user.set_fee(2)
    edited = user.run()
    assert (edited.code, edited.total, edited.is_cached, edited.requests) == (0, 122, True, [])

    user.set_fee(100)
    broken = user.run()
    assert (broken.code, broken.total, broken.is_cached, broken.requests) == (1, 220, True, [])


@pytest.mark.parametrize("project", LANGUAGES)
def test_an_edit_installs_nothing_and_a_new_dependency_or_a_deletion_does(user, project):
    pass_and_then_see_edits_without_installing(user, project)

    user.set_fee(1)
    user.edit(project.manifest, r"(prices\W+v?)1\.0\.0", r"\g<1>1.1.0")
    user.lock()
    upgraded = user.run()
    assert (upgraded.code, upgraded.total, upgraded.is_cached) == (0, 126, False) and upgraded.has_fetched("prices")

    (user.home / project.source).unlink()
    deleted = user.run()
    assert (deleted.code, deleted.total) == (1, None)


@pytest.mark.parametrize("project", OTHER_TOOLS)
def test_an_edit_installs_nothing_with_other_tools(user, project):
    pass_and_then_see_edits_without_installing(user, project)


@pytest.mark.parametrize(
    "project",
    [
        pytest.param(projects.PIP, id="pip"),
        pytest.param(projects.NPM, id="npm"),
        pytest.param(projects.CARGO.but({}, without=[".cargo/config.toml"]), id="cargo"),
    ],
)
def test_a_project_without_a_lock_file_or_an_index_of_its_own_needs_only_the_internet(user, project):
    user.check_out(project, private_index=False)
    user.ok("init")
    run = user.run()
    assert (run.code, run.total) == (0, 121)
    assert run.ended.observed("install") == {"reached": ["packages.test:80"]}


def test_a_package_that_pip_has_copied_is_installed_again_after_an_edit(user):
    library = {f"lib/{name}": text for name, text in projects.PIP.files.items() if not name.startswith("tests/")}
    without = [name.removeprefix("lib/") for name in library]
    user.check_out(projects.PIP.but(library | {"requirements.txt": "./lib\n", ".python-version": "3.11\n"}, without))
    user.ok("init")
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
    user.ok("init")
    assert user.run().total == 121
    user.set_fee(100, "fees/fee.js")
    broken = user.run()
    assert (broken.code, broken.total) == (1, 220)


def test_a_failure_in_any_module_of_a_go_workspace_fails_the_run(user):
    files = {f"a/{name}": text for name, text in projects.GO.files.items()}
    files |= {"b/go.mod": "module packages.test/b\n", "b/b.go": "package b\n", "unused/go.mod": "module unused\n"}
    files |= {"tools/go.mod": "module tools\n", "tools/tools.go": "//go:build tools\n\npackage tools\n"}
    files |= {"go.work": "go 1.19\n\nuse (\n\t./tools\n\t./a\n\t./b // small\n\t// ./unused\n)\n"}
    user.check_out(projects.GO.but(files, without=projects.GO.files, lock="cd a && go mod tidy"))
    user.ok("init")
    assert user.run().code == 0
    user.set_fee(100, "a/fee.go")
    broken = user.run()
    assert (broken.code, broken.total, broken.is_cached) == (1, 220, True)
