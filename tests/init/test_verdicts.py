"""Cases in which a cached installation, or a guess of `init`, could change a verdict."""

import json

import projects
import pytest


def start(user, project):
    user.check_out(project)
    user.init()
    assert user.run().code == 0


def test_a_header_that_is_added_later_is_compiled_after_each_edit(user):
    extension = """#include <Python.h>
#define FEE 1
static PyModuleDef about = {PyModuleDef_HEAD_INIT, "fee"};
PyObject *PyInit_fee(void) { PyObject *it = PyModule_Create(&about); PyModule_AddIntMacro(it, FEE); return it; }
"""
    setup = 'from setuptools import Extension, setup\n\nsetup(ext_modules=[Extension("shop.fee", ["fee.c"])])\n'
    user.check_out(projects.PIP.but({"fee.c": extension, "setup.py": setup}, without=["src/shop/fee.py"]))
    user.init()
    user.edit("fee.c", "#define FEE 1", '#include "fee.h"')
    user.write(".", {"fee.h": "#define FEE 2\n"})
    assert user.run().total == 122
    user.write(".", {"fee.h": "#define FEE 100\n"})
    broken = user.run()
    assert (broken.code, broken.total) == (1, 220) and broken.has_reused("prices")


def test_a_dynamic_version_and_dynamic_dependencies_follow_their_files(user):
    pyproject = """
project = {name = "shop", dynamic = ["version", "dependencies"]}
tool.setuptools.dynamic = {version.attr = "shop.about.VERSION", dependencies.file = ["needs.in"]}
"""
    test = "from importlib.metadata import version\nfrom shop.about import VERSION\n\n\n"
    test += 'def test_version():\n    assert version("shop") == VERSION\n'
    files = {"pyproject.toml": pyproject, "needs.in": "prices==1.0.0\n", "tests/test_version.py": test}
    start(user, projects.PIP.but(files | {"src/shop/about.py": 'VERSION = "1.1.0"\n'}))
    user.edit("src/shop/about.py", "1.1.0", "1.2.0")
    released = user.run()
    assert released.code == 0 and released.has_reused("prices")
    user.write(".", {"needs.in": ""})
    assert "No module named 'prices'" in user.run().test_log


@pytest.mark.parametrize("command", ["pytest", "other: pytest"], ids=["of-tox", "ours"])
def test_the_dependencies_in_tox_ini_are_installed_until_they_are_dropped(user, command):
    tox = f"[testenv]\ndeps =\n    pytest\n    prices==1.0.0\ncommands = {command}\n"
    start(user, projects.PIP.but({"pyproject.toml": 'project = {name = "shop", version = "1"}\n', "tox.ini": tox}))
    user.edit("tox.ini", " +prices.*\n", "")
    assert "No module named 'prices'" in user.run().test_log


def test_a_go_module_that_is_added_later_is_tested(user):
    start(user, projects.GO)
    test = 'package b\n\nimport "testing"\n\nfunc TestLater(t *testing.T) { t.Fail() }\n'
    user.write("services/b", {"go.mod": "module b\n", "b_test.go": test})
    assert "FAIL: TestLater" in user.run().test_log
    user.edit("services/b/b_test.go", r"t\.Fail\(\)", "")
    (user.home / "go.mod").unlink()
    assert user.run().code == 1


@pytest.mark.parametrize("others", ["", "nightly = []\n"], ids=["all", "some"])
def test_the_tests_behind_a_cargo_feature_run(user, others):
    files = projects.CARGO.files
    manifest = files["Cargo.toml"] + f'\n[features]\nsum = []\n{others}\n[[test]]\nname = "total"\n'
    library = '#![cfg_attr(feature = "nightly", feature(test))]\n' * bool(others) + files["src/lib.rs"]
    start(user, projects.CARGO.but({"Cargo.toml": manifest + 'required-features = ["sum"]\n', "src/lib.rs": library}))
    user.set_fee(100)
    broken = user.run()
    assert (broken.code, broken.total) == (1, 220) and broken.has_reused("prices")


def test_a_build_on_the_users_machine_does_not_count_even_if_git_does_not_ignore_it(user):
    user.check_out(projects.CARGO.but({}, lock="cargo test"))
    user.init()
    user.set_fee(100)
    broken = user.run()
    assert (broken.code, broken.total) == (1, 220)


@pytest.mark.short
def test_install_scripts_run_once_and_as_an_ordinary_user(user):
    scripts = {"postinstall": "ln -s src lib && mkdir ~/once", "test": '[ "$(id -un)" != root ] && ls lib/fee.js'}
    start(user, projects.NPM.but({"package.json": json.dumps(projects.PACKAGE | {"scripts": scripts})}, lock=""))


def test_the_packages_of_the_users_machine_do_not_count_even_if_git_does_not_ignore_them(user):
    user.check_out(projects.NPM.but({}, without=[".gitignore"], lock="npm install --no-package-lock --no-audit"))
    user.init()
    assert user.run().total == 121


def test_a_committed_file_is_tested_after_gitignore_has_been_narrowed(user):
    package = json.dumps(projects.PACKAGE | {"scripts": {"test": "node --test test"}})
    files = {"package.json": package, ".gitignore": "lib/\n", "test/a.test.js": ""}
    start(user, projects.NPM.but(files, lock="", leftovers={}))
    user.write(".", {".gitignore": "/lib/\n", "test/lib/b.test.js": "process.exit(1);\n"})
    user.git("add", ".")
    assert user.run().code == 1


def test_a_failed_prefetch_costs_only_time(user):
    user.check_out(projects.NPM)
    user.init()
    down = user.world.folder / "down"
    down.touch()
    try:
        assert user.run().ended.outcome("test") == "failed"
    finally:
        down.unlink()
    run = user.run()
    assert (run.code, run.total) == (0, 121) and run.has_fetched("prices")


def test_a_deleted_lock_file_or_manifest_has_the_verdict_of_npm(user):
    start(user, projects.NPM)
    (user.home / "package-lock.json").unlink()
    assert user.run().total == 121
    (user.home / "package.json").unlink()
    assert user.run().code == 1
