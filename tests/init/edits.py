"""Edits of a real project's work tree. Each is a function that changes the files below a folder."""

import re
import shutil
from collections import defaultdict
from functools import partial
from pathlib import PurePosixPath

# The extension of each language's sources.
CODE = {"python": ".py", "node": ".js", "rust": ".rs", "go": ".go", "maven": ".java", "cmake": ".c"}

# A new file with a failing test, where the language's tools look for one.
FAILING_TESTS = {
    "python": ("tests/test_new.py", "def test_new():\n    assert False\n"),
    "node": ("test/new.js", "process.exitCode = 1;\nthrow new Error();\n"),
    "rust": ("tests/new.rs", "#[test]\nfn new() {\n    panic!()\n}\n"),
    "go": ("added/new_test.go", 'package added\n\nimport "testing"\n\nfunc TestNew(t *testing.T) { t.Fail() }\n'),
    "maven": ("src/test/java/NewTest.java", "class NewTest { @org.junit.jupiter.api.Test void a() { assert false; } }"),
    "cmake": ("tests/math.h", "#error this header shadows that of the system\n"),
}


def one_of_each_kind_and_directory(files, random):
    """A file for each pair of an extension and a directory."""
    groups = defaultdict(list)
    for name in files:
        groups[PurePosixPath(name).suffix, PurePosixPath(name).parent].append(name)
    return [random.choice(names) for _, names in sorted(groups.items())]


def break_files(names, folder):
    for name in names:
        (folder / name).write_bytes(b"}{ <a broken file \"'\n" + (folder / name).read_bytes())


def add(name, text, folder):
    (folder / name).parent.mkdir(exist_ok=True)
    (folder / name).write_text(text)


def delete(name, folder):
    (folder / name).unlink()


def rename(name, folder):
    (folder / name).rename((folder / name).with_name(f"renamed_{PurePosixPath(name).name}"))


def link(name, folder):
    """Moves a file, and leaves a symbolic link to it."""
    moved = f"{PurePosixPath(name).name}.moved"
    (folder / name).rename((folder / name).with_name(moved))
    (folder / name).symlink_to(moved)


def substitute(name, pattern, replacement, folder):
    text, count = re.subn(pattern, replacement, (folder / name).read_text(), count=1)
    assert count == 1, f"{name} has no {pattern}"
    # JSON allows no comma after the last member.
    (folder / name).write_text(re.sub(r",(\s*})", r"\1", text) if name.endswith(".json") else text)


def replace_all(release, folder):
    for path in folder.iterdir():
        if path.name not in (".git", ".longshore", ".longshoreignore"):
            shutil.rmtree(path) if path.is_dir() else path.unlink()
    shutil.copytree(release, folder, dirs_exist_ok=True)


def others(project, files, next_release, random):
    """The edits other than breaking a file: a description, the file that is changed, and the edit."""
    code = [name for name in files if name.endswith(CODE[project.language]) and not re.search("example|doc", name)]
    new, text = FAILING_TESTS[project.language]
    yield f"add {new}", new, partial(add, new, text)
    for edit, name in [(delete, random.choice(code)), (rename, random.choice(code)), (link, random.choice(code))]:
        yield f"{edit.__name__} {name}", name, partial(edit, name)
    if project.version:
        yield "change the version", project.version[0], partial(substitute, *project.version, "9")
    if project.dependency:
        yield "drop a dependency", None, partial(substitute, *project.dependency, "")
    yield "go to the next release", None, partial(replace_all, next_release)
