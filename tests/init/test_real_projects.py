"""Breaks real projects in many ways. Each verdict must equal that of the project's own commands in plain Docker."""

import re
import shutil
from functools import partial
from random import Random

import pytest

from tests.harness import SEED, some

from . import edits
from .indexes import REAL
from .releases import PROJECTS

# After a change to one of these files, dependencies may be downloaded again.
MANIFESTS = r"(pyproject|Cargo)\.toml|setup\.(py|cfg)|tox\.ini|requirements|package\.json"
MANIFESTS += r"|\.lock|toolchain|go\.(mod|sum)|pom\.xml"

# What must not be compiled again: the dependencies of the Rust and Go projects, and Go's standard library.
DEPENDENCIES = r"unicode-segmentation|pflag|md2man|blackfriday|yaml|errwrap|^[a-z]+/|^(testing|fmt)$"


class Comparison:
    """Commits edits on top of a project's first release, and compares their verdicts."""

    def __init__(self, user, project):
        self.user, self.project, self.verdicts, self.differences = user, project, [], []

    def commit(self, edit):
        self.user.git("reset", "--quiet", "--hard", "first")
        edit(self.user.home)
        self.user.git("add", "--all")
        self.user.git("commit", "--quiet", "--allow-empty", "--message=edit")
        return self.user.passes_in_plain_docker(self.project.language, self.project.commands, self.project.tools)

    def compare(self, what, passes, keeps_dependencies):
        run = self.user.run(prints=False)
        self.verdicts.append(passes)
        print(f"{self.project.name}: {what}: {'passes' if passes else 'fails'} in Docker, exit code {run.code}")
        compiled = [name for name in run.compiled if re.search(DEPENDENCIES, name)]
        if (run.code == 0) != passes:
            self.differences.append(f"{what}: another verdict")
        elif keeps_dependencies and (run.downloads or compiled or not run.is_cached):
            self.differences.append(f"{what}: downloaded {run.downloads}, compiled {compiled}, cached: {run.is_cached}")
        else:
            return
        print(self.user.docker_output[-2000:], run.ended.text[-4000:], sep="\n-----\n")

    def break_each(self, names):
        """Breaks all files at once. If that fails in Docker, one failure could hide others, so the list is halved."""
        passes = self.commit(partial(edits.break_files, names))
        if passes or len(names) == 1:
            self.compare(f"break {' '.join(names)}", passes, not re.search(MANIFESTS, " ".join(names)))
        else:
            self.break_each(names[: len(names) // 2])
            self.break_each(names[len(names) // 2 :])


@pytest.mark.sampled("project")
@pytest.mark.parametrize("project", PROJECTS, ids=lambda project: project.name)
def test_each_verdict_equals_that_of_plain_docker(user, project):
    random = Random(f"{SEED} {project.name}")
    first, second = (REAL / "sources" / project.name / release for release in project.releases)
    shutil.copytree(first, user.home)
    user.git("init", "--quiet")
    user.git("add", "--all", "--force")
    files = user.git("ls-files").splitlines()
    user.init(project.language)
    user.git("add", "--all")
    user.git("commit", "--quiet", "--message=first")
    user.git("tag", "first")

    comparison = Comparison(user, project)
    assert comparison.commit(lambda _: None), user.docker_output
    comparison.compare("as released", passes=True, keeps_dependencies=False)

    # The files that probably matter are broken one by one, which saves halving.
    chosen = some(edits.one_of_each_kind_and_directory(files, random), 3, project.name)
    likely = [name for name in chosen if name.endswith(edits.CODE[project.language]) or re.search(MANIFESTS, name)]
    rest = [name for name in chosen if name not in likely]
    for names in filter(None, [*([name] for name in likely), rest]):
        comparison.break_each(names)
    failing_test, *others = edits.others(project, files, second, random)
    for what, name, edit in [failing_test, *some(others, 2, project.name)]:
        comparison.compare(what, comparison.commit(edit), name and not re.search(MANIFESTS, name))

    assert not comparison.differences
    assert False in comparison.verdicts
