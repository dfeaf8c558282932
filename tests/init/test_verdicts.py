"""Cases in which a cached installation, or a guess of `init`, could change a verdict."""

import json

import pytest

from . import projects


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


# Each is the features that conflict or cannot be built, and their code. None shows that in the crate's root file.
OBSTACLES = {
    "none": ("", ""),
    "duplicates": ("a = []\nb = []\n", '#[cfg(feature = "a")]\nfn f() {}\n#[cfg(feature = "b")]\nfn f() {}\n'),
    "refusal": ("a = []\n", '#[cfg(feature = "a")]\ncompile_error!("only for Windows");\n'),
    "library": ("a = []\n", '#[cfg(feature = "a")]\n#[link(name = "missing")]\nextern "C" {}\n'),
}


def with_features(features, code, root=""):
    """A project whose test needs the feature `sum`."""
    files = projects.CARGO.files
    manifest = f'\n[features]\n{features}sum = []\n\n[[test]]\nname = "total"\nrequired-features = ["sum"]\n'
    sources = {"src/lib.rs": f"{root}mod more;\n{files['src/lib.rs']}", "src/more.rs": code}
    return projects.CARGO.but(sources | {"Cargo.toml": files["Cargo.toml"] + manifest})


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_the_tests_behind_a_cargo_feature_run(user, obstacle):
    start(user, with_features(*OBSTACLES[obstacle]))
    user.set_fee(100)
    broken = user.run()
    assert (broken.code, broken.total) == (1, 220) and broken.has_reused("prices")


def test_a_cargo_feature_that_is_added_later_must_compile_and_pass(user):
    start(user, with_features("nightly = []\n", "", root='#![cfg_attr(feature = "nightly", feature(test))]\n'))
    user.edit("Cargo.toml", "sum = ", "later = []\nsum = ")
    user.write(".", {"src/more.rs": '#[cfg(all(feature = "later", feature = "sum"))]\n#[test]\nfn t() { panic!() }\n'})
    assert "more::t ... FAILED" in user.run().test_log
    user.write(".", {"src/more.rs": '#[cfg(feature = "later")]\nfn f() { typo() }\n'})
    broken = user.run()
    assert broken.code == 1 and "The feature later does not compile" in broken.test_log
    user.edit(".longshore/ci.yaml", "skip=''", "skip='later'")
    assert user.run().code == 0


@pytest.mark.parametrize("resolver", ["1", "2"])
def test_a_members_feature_is_tested_without_the_default_that_it_conflicts_with(user, resolver):
    manifest = '[package]\nname = "part"\nversion = "0.1.0"\n[features]\ndefault = ["a"]\na = []\nb = []\n'
    code = OBSTACLES["duplicates"][1] + '#[cfg(feature = "b")]\n#[test]\nfn t() { assert!(true) }\n'
    project = with_features("", "")
    root = project.files["Cargo.toml"] + f'[workspace]\nmembers = ["part"]\nresolver = "{resolver}"\n'
    user.check_out(project.but({"Cargo.toml": root, "part/Cargo.toml": manifest, "part/src/lib.rs": code}))
    user.init()
    first = user.run()
    assert (first.code, first.total) == (0, 121)
    user.edit("part/src/lib.rs", "true", "false")
    assert "t ... FAILED" in user.run().test_log


def test_a_feature_that_only_its_doctests_cannot_link_is_left_out_and_a_failing_doctest_is_not(user):
    manifest = '[package]\nname = "part"\nversion = "0.1.0"\nedition = "2021"\n[features]\nnative = []\nother = []\n'
    code = """extern "C" { pub fn absent(); }
/// ```
/// #[cfg(feature = "native")] unsafe { part::absent() };
/// #[cfg(feature = "other")] assert!(true);
/// ```
pub fn documented() {}
"""
    project = with_features("", "")
    root = project.files["Cargo.toml"] + '[workspace]\nmembers = ["part"]\n'
    user.check_out(project.but({"Cargo.toml": root, "part/Cargo.toml": manifest, "part/src/lib.rs": code}))
    user.init()
    first = user.run()
    assert first.code == 0 and "The feature part/native is not tested" in first.test_log
    user.edit("part/src/lib.rs", "true", "false")
    assert user.run().code == 1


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
