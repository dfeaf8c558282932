"""An image that leaves the fleet holds nothing of another run. The oracles are a real registry and `docker save`."""

import io
import json
import random
import re
import subprocess
import tarfile
import uuid

import pytest

from tests.harness import ADMIN, SCALE, SEED, docker, services, shell

MARK = re.compile(rb"mark-[0-9a-f]{16}")
COMMIT = "git add --all; git -c user.name=t -c user.email=t@example.org commit --quiet --allow-empty --message change"
BUILD = "find code -type f | sort | xargs cat >/program"
BRANCHES = ["main", "feature", "fix"]
CACHES = [False, True, {"key": "build"}, {"files": ["repository/app/lock"]}, "dependencies"]


def marks_in(archive):
    """The marks in a tar's files, and in the tars among those files."""
    found = set()
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        for content in (tar.extractfile(entry).read() for entry in tar if entry.isfile()):
            is_tar = content.startswith(b"\x1f\x8b") or content[257:262] == b"ustar"
            found |= marks_in(content) if is_tar else set(MARK.findall(content))
    return found


class Team:
    """A repository of 5 MiB, which is enough for deltas and staged sources. Each version of a file has its own mark."""

    def __init__(self, user, host, dice):
        self.user, self.host, self.dice, self.name = user, host, dice, uuid.uuid4().hex
        self.app = user.write("repository/app", {f"data/{n}": dice.randbytes(1 << 18).hex() for n in range(10)})
        for name in ("lock", "code/a", "code/b", "code/c"):
            self.write(name)
        shell(f"git init --quiet --initial-branch main; {COMMIT}; git branch feature; git branch fix", self.app.parent)

    def write(self, name):
        self.user.write(self.app, {name: f"mark-{self.dice.randbytes(8).hex()}\n"})

    def change(self, branch):
        shell(f"git checkout --quiet {branch}", self.app)
        files = sorted(self.app.glob("code/*"))
        kind = self.dice.choice(["edit", "edit", "edit", "add", "delete", "none"])
        if kind == "delete" and len(files) > 1:
            self.dice.choice(files).unlink()
        elif kind != "none":
            self.write(f"code/{self.dice.randrange(1000)}" if kind == "add" else self.dice.choice(files))
        shell(COMMIT, self.app)

    def steps(self, cache):
        first = {"sources": [{"path": "repository/app", "target": "/src"}], "env": {"TEAM": self.name}}
        build = {"name": "build", "workdir": "/src", "run": BUILD}
        tests = [{"name": name, "from": "build", "run": "true"} for name in ("unit", "lint")]
        if cache != "dependencies":
            return [build | first | {"cache": cache}, *tests]
        only_lock = {"files": ["repository/app/lock"], "only_files": True}
        return [{"name": "deps", "run": "true", "cache": only_lock} | first, build | {"from": "deps"}, *tests]

    def run(self, cache, *last, flags=()):
        ended = self.user.run(*self.steps(cache), *last, flags=flags)
        assert {ended.outcome(step) for step in ended.steps} == {"passed"}, ended.text
        return ended

    def stored(self, digest):
        return next(self.user.home.glob(f"registry/**/{digest.removeprefix('sha256:')}/data")).read_bytes()

    def pushed(self, cache, flags):
        """Returns the marks in all layers of a pushed image, and the image's name."""
        ended = self.run(cache, {"from": "build", "push": {"to": f"{self.host}/app"}}, flags=flags)
        values = ended.steps["s"]["outputs"]["values"]
        layers = json.loads(self.stored(values["digest"]))["layers"]
        return set().union(*(marks_in(self.stored(layer["digest"])) for layer in layers)), values["image"]

    def saved(self, cache, flags):
        """The same for the image of a step with `snapshot: always`."""
        ended = self.run(cache, {"from": "build", "run": "true", "snapshot": "always"}, flags=flags)
        name = ended.steps["s"]["attempts"][-1]["snapshot"]
        archive = subprocess.run(
            ["docker", "--host", services.engine(), "save", name], check=True, capture_output=True
        ).stdout
        return marks_in(archive), name

    def check(self, export, cache, flags=()):
        marks, image = export(cache, flags)
        assert marks == set(MARK.findall(shell("cat lock code/*", self.app).encode()))
        program = docker("run", "--rm", "--network", "none", image, "cat", "/program")
        assert program.split() == shell("find code -type f | LC_ALL=C sort | xargs cat", self.app).split()


@pytest.fixture
def team(user, registry):
    host = "127.0.0.1:" + registry()
    user.env["LONGSHORE_TOKEN"] = ADMIN
    user.coordinator().worker(ADMIN, "--network-allow", host)
    return Team(user, host, random.Random(f"{SEED} {user.home.name}"))


@pytest.mark.parametrize("cache", [pytest.param({"key": "build"}, marks=pytest.mark.short), False])
def test_p36_a_push_has_nothing_of_the_branch_that_ran_before(team, cache):
    shell("git checkout --quiet feature", team.app)
    team.write("code/a")
    shell(COMMIT, team.app)
    team.check(team.pushed, cache)
    shell("git checkout --quiet main", team.app)
    team.check(team.pushed, cache)


def test_p36_no_layer_has_what_only_another_runs_sources_had(team):
    for number in range(8 * SCALE):
        cache = CACHES[number % len(CACHES)]
        # A run that exports nothing takes every shortcut, and leaves its snapshots to the next run.
        team.change(team.dice.choice(BRANCHES))
        team.run(cache)
        team.change(team.dice.choice(BRANCHES))
        export = team.dice.choice([team.pushed, team.pushed, team.saved])
        team.check(export, cache, ["--no-cache"] if team.dice.random() < 0.2 else [])
